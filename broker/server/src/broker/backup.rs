//! The backup's part in the start and the stop of a node.

use crate::api::services::Services;
use ottla_metadata::Image;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
/// The operator leaves a pod 40 seconds for its whole stop.
const STOP_DEADLINE: Duration = Duration::from_secs(25);
/// The other nodes must learn of the last moment before the quorum ends.
const LINGER: Duration = Duration::from_millis(500);

/// A new cluster tells of another one's backup before it accepts records. The check of the bucket repeats a search that
/// fails here, and reports its failure.
pub(super) async fn before_start(services: &Services) {
    if let Some(tier) = services.tier.as_ref().filter(|_| services.metadata.image().is_unused()) {
        let _ = timeout(SEARCH_TIMEOUT, tier.look_for_other_backups()).await;
    }
}

/// Keeps the node running until the bucket has everything. `earlier` is the number of the moment that was published when
/// the node was told to stop. A dedicated controller only waits.
pub(super) async fn before_stop(services: &Services, earlier: u64, abort: impl Future<Output = ()>) {
    let metadata = &services.metadata;
    if !metadata.image().has_backups() {
        return;
    }
    tracing::info!("the whole cluster is stopping, so its last records are uploaded first");
    let is_done = |image: &Image| image.moments().is_final && image.moments().published > earlier;
    let back_up = async {
        match &services.tier {
            Some(tier) => Box::pin(tier.back_up_before_stop()).await,
            None => std::future::pending().await,
        }
    };
    let outcome = tokio::select! {
        biased;
        _ = metadata.wait_until(is_done) => Ok(()),
        outcome = back_up => outcome,
        () = sleep(STOP_DEADLINE) => Err(format!("{STOP_DEADLINE:?} have passed")),
        () = abort => Err("a second stop signal has arrived".to_owned()),
    };
    match outcome {
        Err(cause) if !is_done(&metadata.image()) => {
            tracing::warn!(cause, "stopping before the backup has the last records; keep the volumes");
        }
        _ => {
            tracing::info!("the backup has all records");
            services.tier.iter().for_each(|tier| tier.write_gate().close_for(STOP_DEADLINE));
            if metadata.image().brokers().len() > 1 {
                sleep(LINGER).await;
            }
        }
    }
}
