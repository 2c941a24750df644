//! Applies what a leader says about the bucket. A follower never waits for the bucket within its stream.

use super::effects::warn_on_error;
use super::replica_fetcher::ReplicaFetcher;
use crate::replicas::Partition;
use crate::replicas::following::follower_log;
use crate::replicas::partition::ReplicaState;
use crate::replicas::remote::Rebuild;
use ottla_protocol::fetch_response::Tiered;
use ottla_replication_core::FetchResult;
use ottla_storage::{Log, RemoteBase};
use ottla_types::{ErrorCode, LeaderEpoch};

impl ReplicaFetcher {
    /// Runs after the rest of the response has been applied. Returns true if the follower was reset.
    pub(super) fn apply_tiered(&self, replica: &Partition, fetched: &FetchResult, tiered: Tiered) -> bool {
        let mut state = replica.lock();
        if state.tier.id != Some(tiered.tier_id) {
            return false;
        }
        let epoch = state.leader_epoch();
        if fetched.error == ErrorCode::OffsetMovedToTieredStorage {
            return self.skip_remote_records(replica, &mut state, fetched, tiered);
        }
        state.tier.rebuild = None;
        let was_reset = self.with_locked_log(epoch, &mut state, |log, high_watermark| {
            let start = log.log_start_offset();
            if log.tier_id().is_none() && tiered.offset >= start {
                warn_on_error(replica, log.attach_tier(tiered.tier_id, fetched.log_start_offset));
            }
            if log.tier_id() == Some(tiered.tier_id) {
                log.set_tiered_end_offset(tiered.offset.min(*high_watermark));
            }
            log.log_start_offset() < start && self.reset(replica, epoch, log)
        });
        was_reset == Some(true)
    }

    fn skip_remote_records(
        &self,
        replica: &Partition,
        state: &mut ReplicaState,
        fetched: &FetchResult,
        tiered: Tiered,
    ) -> bool {
        let (base, stray) = match state.tier.rebuild.take().map(|rebuild| *rebuild) {
            Some(Rebuild::Ready(base, stray)) if base.local_start_offset >= fetched.log_start_offset => {
                (base, stray)
            }
            earlier => {
                let wanted =
                    Rebuild::Wanted { offset: tiered.offset, log_start_offset: fetched.log_start_offset };
                state.tier.rebuild = Some(Box::new(wanted));
                if earlier.is_none() {
                    replica.wake_tier();
                }
                return false;
            }
        };
        let epoch = state.leader_epoch();
        let was_reset = self.with_locked_log(epoch, state, |log, high_watermark| {
            let offset = base.local_start_offset;
            if log.log_end_offset() >= offset {
                return false;
            }
            tracing::debug!(target: super::LOG_TARGET, %replica, offset, "skipping the records that are in the bucket");
            let base = RemoteBase { log_start_offset: fetched.log_start_offset, ..base };
            let local_offsets = log.local_start_offset()..log.log_end_offset();
            let outcome = log.truncate_beside(stray, |log| log.restart_from(base, self.context.clock.wall_ms()));
            self.report_truncation(replica, outcome, local_offsets, "the bucket may lack them");
            *high_watermark = (*high_watermark).clamp(log.local_start_offset(), log.log_end_offset());
            self.reset(replica, epoch, log)
        });
        was_reset == Some(true)
    }

    fn reset(&self, replica: &Partition, epoch: LeaderEpoch, log: &Log) -> bool {
        let mut fetcher = self.fetcher.lock();
        let Some(fetcher) = fetcher.in_epoch(&replica.id, epoch) else { return false };
        fetcher.handle_log_reset(&replica.id, follower_log(log));
        true
    }
}
