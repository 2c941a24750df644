//! Asks the brokers how full their volumes are, if a decision depends on that.

use super::observe::Observation;
use ottla_operator_core::cluster::{Cluster, UpdateStrategy};
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Adds the answers to the brokers' view. The usage of the other brokers stays unknown.
pub(super) async fn read(cluster: &Cluster, observation: &mut Observation) {
    let (Some(admin), Ok(view)) = (&observation.admin, &mut observation.brokers) else { return };
    let spec = &cluster.spec;
    let is_draining = view.brokers.keys().any(|id| !spec.wants(*id));
    let may_grow = spec.pool_ids().any(|pool| spec.for_pool(pool).storage.auto_grow.is_some());
    if !is_draining && !may_grow && spec.storage.update_strategy != UpdateStrategy::Replace {
        return;
    }
    let active = view.brokers.iter_mut().filter(|(_, broker)| broker.is_active && !broker.is_controller_only);
    let requests = active.map(|(&id, broker)| async move {
        broker.usage =
            tokio::time::timeout(REQUEST_TIMEOUT, admin.volume_usage(id)).await.ok().and_then(Result::ok);
    });
    futures::future::join_all(requests).await;
}
