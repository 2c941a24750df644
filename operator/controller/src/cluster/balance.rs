//! Asks the brokers' balancer for its suggestion, and lets it weigh the moves of a scale-up or a drain.

use super::observe::Observation;
use crate::brokers::Brokers;
use crate::context::{Context, ReconcileError};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::plan;
use ottla_types::move_plan::NewMovePlan;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn read(observation: &mut Observation) {
    let (Some(admin), Ok(view)) = (&observation.admin, &mut observation.brokers) else { return };
    view.balance =
        tokio::time::timeout(REQUEST_TIMEOUT, admin.balance_status()).await.ok().and_then(Result::ok);
}

pub(super) async fn submit(
    context: &Context,
    cluster: &Cluster,
    admin: &dyn Brokers,
    mut new: NewMovePlan,
) -> Result<(), ReconcileError> {
    if let Some(purpose) = plan::weighing(&new, cluster) {
        match admin.weigh_moves(new.moves.clone(), purpose).await? {
            Ok(weighed) => new.moves = weighed,
            Err(reason) => tracing::info!(plan = new.name, "the plan ignores the load, because {reason}"),
        }
    }
    context.write("submit moves", admin.submit_move_plan(new)).await
}
