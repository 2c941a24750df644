//! Follows the retention of the cluster that owns the bucket. An idle partition makes no request for that.

use super::Tier;
use super::leader::raise_log_start;
use super::remote_log::RemoteLog;
use ottla_bucket::TierError;
use ottla_bucket::manifest::Manifest;
use ottla_storage::{Log, TimestampOffset};
use ottla_types::LeaderEpoch;
use std::sync::Arc;
use std::time::Duration;

/// Readers of local records ask for the log start offset too, so an absent bucket must not hold up the answer.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Lets a leader give up the remote records that `view` no longer has.
pub(super) async fn adopt_start(log: &Arc<RemoteLog>, view: &Manifest) -> Result<(), TierError> {
    let (is_leader, local_start) =
        log.with_log(|state, local| (state.leader().is_ok(), local.local_start_offset()))?;
    if is_leader { raise_log_start(log, view.start_offset.min(local_start)).await } else { Ok(()) }
}

impl Tier {
    /// See [`RemoteTier::log_start`](ottla_replication::replicas::remote::RemoteTier::log_start).
    pub(super) async fn checked_start(&self, log: &Arc<RemoteLog>) -> Option<TimestampOffset> {
        let clock = self.broker.clock;
        let asked_ms = clock.now_ms();
        // The callers that arrive during a check wait for it here, and share its result.
        let mut next_check_ms = log.next_start_check_ms.lock().await;
        if asked_ms >= *next_check_ms {
            let pause_ms = match self.check_start(log).await {
                Ok(()) => 0,
                Err(error) => {
                    log.warn(&error);
                    self.settings.round_ms
                }
            };
            *next_check_ms = clock.now_ms() + pause_ms;
        }
        log.with_log(|_, local| start_of(local)).ok()
    }

    async fn check_start(&self, log: &Arc<RemoteLog>) -> Result<(), TierError> {
        let Ok(renewed) = tokio::time::timeout(CHECK_TIMEOUT, self.renew_view(log, log.view())).await else {
            return Err(TierError::Unavailable(format!("no manifest has arrived within {CHECK_TIMEOUT:?}")));
        };
        adopt_start(log, &*renewed?).await
    }
}

fn start_of(log: &Log) -> TimestampOffset {
    let offset = log.log_start_offset();
    TimestampOffset { timestamp: -1, offset, leader_epoch: log.epoch_at(offset).unwrap_or(LeaderEpoch::NONE) }
}
