//! Asks the brokers which of their limits are near.

use super::observe::Observation;
use std::time::Duration;

/// A broker that has just failed delays the reconciliation by this long at most.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Adds the answers to the brokers' view. The limits of the other brokers stay unknown.
pub(super) async fn read(observation: &mut Observation) {
    let (Some(admin), Ok(view)) = (&observation.admin, &mut observation.brokers) else { return };
    let active = view.data_brokers().filter(|(_, broker)| broker.is_active);
    let requests = active.map(|(&id, _)| async move {
        let limits = tokio::time::timeout(REQUEST_TIMEOUT, admin.near_limits(id)).await.ok()?.ok()?;
        Some((id, limits))
    });
    view.near_limits = futures::future::join_all(requests).await.into_iter().flatten().collect();
}
