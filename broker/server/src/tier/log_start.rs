//! Follows the retention of the cluster that owns the bucket. An idle partition makes no request for that.

use super::Tier;
use super::leader::raise_log_start;
use super::remote_log::RemoteLog;
use ottla_storage::{Log, TimestampOffset};
use ottla_tier::TierError;
use ottla_tier::manifest::Manifest;
use ottla_types::{LeaderEpoch, Offset};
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
    /// The log start offset, if it exceeds `known_offset`. The bucket is asked at most once in each round. If it fails,
    /// the known offset stands, and a read from there reports the failure.
    pub(super) async fn raised_start(
        &self,
        log: &Arc<RemoteLog>,
        known_offset: Offset,
    ) -> Option<TimestampOffset> {
        let now_ms = self.broker.clock.now_ms();
        if now_ms < log.status.lock().next_start_check_ms {
            return None;
        }
        let renewed = tokio::time::timeout(CHECK_TIMEOUT, self.renew_view(log, log.view())).await;
        // Concurrent callers have shared the request, and none of them may return before its result is applied.
        let adopted = match renewed {
            Ok(Ok(view)) => adopt_start(log, &view).await.is_ok(),
            Ok(Err(_)) | Err(_) => false,
        };
        log.status.lock().next_start_check_ms = now_ms + self.settings.round_ms;
        if !adopted {
            return None;
        }
        let start = log.with_log(|_, local| start_of(local)).ok()?;
        (start.offset > known_offset).then_some(start)
    }
}

fn start_of(log: &Log) -> TimestampOffset {
    let offset = log.log_start_offset();
    TimestampOffset { timestamp: -1, offset, leader_epoch: log.epoch_at(offset).unwrap_or(LeaderEpoch::NONE) }
}
