//! The interface through which replicas that follow a leader direct the fetchers.

use ottla_replication_core::{FollowerLog, InitialFetchState};
use ottla_storage::Log;
use ottla_types::{BrokerId, LeaderEpoch, TopicIdPartition};

pub trait Fetchers: std::fmt::Debug + Send + Sync {
    /// Starts fetching `partition` from `leader` and removes it from the previous leader's fetcher. No producer
    /// waits for a replica that `is_copy`.
    fn follow(&self, leader: BrokerId, partition: TopicIdPartition, follow: InitialFetchState, is_copy: bool);

    /// Applies `num.replica.fetchers`.
    fn set_stream_count(&self, count: u32);

    /// Sets whether the follower replication quota applies to a partition.
    fn throttle(&self, partition: TopicIdPartition, is_throttled: bool);

    /// Applies a change of `flush.messages` to a partition, if it is followed.
    fn set_flush_first(&self, partition: &TopicIdPartition, flush_first: bool);

    fn unfollow(&self, partition: &TopicIdPartition);
}

/// Captures the offsets and epoch that the follower state machine tracks. A fetch confirms `DeleteRecords` with
/// its log start offset, so only the durable one counts.
pub fn follower_log(log: &Log) -> FollowerLog {
    FollowerLog {
        log_start_offset: log.durable_start_offset(),
        log_end_offset: log.log_end_offset(),
        flushed_offset: log.flushed_offset(),
        latest_epoch: log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
        purged_offset: log.purged_offset(),
        is_short: log.is_short(),
    }
}
