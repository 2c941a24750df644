//! Reads the offsets of a partition that this broker leads, for its share-partitions.

use ottla_queues_core::{Config, OffsetReset};
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::partition::ReplicaState;
use ottla_replication::replicas::remote::TimeQuery;
use ottla_storage::cache_only;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TimestampMs};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const BUCKET_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(super) struct LogView {
    pub leader_epoch: LeaderEpoch,
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    last_stable_offset: Offset,
    high_watermark: Offset,
}

impl LogView {
    pub fn of(replica: &ReplicaState) -> Result<Self, ErrorCode> {
        let high_watermark = replica.leader()?.high_watermark();
        let mut log = replica.log()?;
        Ok(Self {
            leader_epoch: replica.leader_epoch(),
            log_start_offset: log.log_start_offset(),
            log_end_offset: log.log_end_offset(),
            last_stable_offset: log.last_stable_offset(high_watermark),
            high_watermark,
        })
    }

    /// The offsets that a group may read.
    pub const fn visible(self, config: &Config) -> Range<Offset> {
        self.log_start_offset..if config.is_read_committed {
            self.last_stable_offset
        } else {
            self.high_watermark
        }
    }
}

/// Like [`resolve_start`], and also searches the bucket.
pub(super) async fn find_start(
    replica: &Arc<Partition>,
    config: &Config,
    now: TimestampMs,
) -> Option<Offset> {
    let local = cache_only::retry(|| resolve_start(replica, config, now))?;
    let OffsetReset::ByDuration { ms } = config.offset_reset else { return Some(local) };
    let remote = {
        let state = replica.lock_unless_hung()?;
        state.remote_range(&*state.log().ok()?, 0)
    };
    let Some(range) = remote else { return Some(local) };
    let Ok(found) = replica.find_remote(range, TimeQuery::From((now - ms).max(0))).await else {
        tokio::time::sleep(BUCKET_BACKOFF).await;
        return None;
    };
    Some(found.map_or(local, |found| found.offset))
}

/// Applies `share.auto.offset.reset` to the local log. Returns `None` if the leader cannot tell yet.
pub(super) fn resolve_start(replica: &Partition, config: &Config, now: TimestampMs) -> Option<Offset> {
    let replica = replica.lock_unless_hung()?;
    let visible = LogView::of(&replica).ok()?.visible(config);
    match config.offset_reset {
        OffsetReset::Earliest => Some(visible.start),
        OffsetReset::Latest => replica.leader().ok()?.latest_offset().ok().map(|_| visible.end),
        OffsetReset::ByDuration { ms } => {
            let found = replica.log().ok()?.offset_for_timestamp((now - ms).max(0)).ok()?;
            Some(found.map_or(visible.end, |found| found.offset.min(visible.end)))
        }
    }
}

/// Whether the partition remembers a producer that has used transactions.
pub(super) fn has_markers(replica: &Partition) -> bool {
    let Some(replica) = replica.lock_unless_hung() else { return true };
    let Ok(log) = replica.log() else { return true };
    log.producers().any(|producer| producer.coordinator_epoch >= 0)
}
