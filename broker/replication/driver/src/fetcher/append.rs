//! Applies one partition of a response: its records and its high watermark, under one lock of the replica.

use super::effects::warn_on_error;
use super::replica_fetcher::{FetchedPartition, ReplicaFetcher};
use crate::replicas::following::follower_log;
use crate::replicas::{Partition, Role};
use bytes::Bytes;
use ottla_node::network::LogLimit;
use ottla_replication_core::{FetchResult, Fetcher, FollowerLog};
use ottla_storage::{AppendError, Log};
use ottla_types::{Offset, TimestampMs, TopicIdPartition};

/// The records of one partition of a response.
struct Fetched {
    offset: Offset,
    bytes: Bytes,
    arrival_ms: Option<TimestampMs>,
}

enum Outcome {
    Appended(FollowerLog),
    /// The records were fetched for a log that has been replaced, and would leave a hole in this one.
    Replaced(FollowerLog),
    Failed,
}

impl Outcome {
    fn report(self, fetcher: &mut Fetcher, id: &TopicIdPartition, fetched: &FetchResult, now_ms: u64) {
        match self {
            Self::Appended(log) => fetcher.handle_appended(id, fetched, log.log_end_offset, log.latest_epoch),
            Self::Replaced(log) => fetcher.handle_log_reset(id, log),
            Self::Failed => fetcher.handle_log_failure(now_ms, id),
        }
    }
}

impl ReplicaFetcher {
    /// Takes the records out of `response`. Returns true if other effects may be pending.
    pub(super) fn apply_partition(&self, response: &mut FetchedPartition, now_ms: u64) -> bool {
        let has_effects = self.apply_records(response, now_ms);
        let was_reset = response
            .tiered
            .is_some_and(|tiered| self.apply_tiered(&response.replica, &response.fetched, tiered));
        has_effects || was_reset
    }

    fn apply_records(&self, response: &mut FetchedPartition, now_ms: u64) -> bool {
        let FetchedPartition { replica, fetched, records, replicated, arrival_ms, .. } = response;
        let id = &replica.id;
        let mut state = replica.lock();
        if let Some(replicated) = *replicated
            && matches!(state.role, Role::Follower { leader, .. } if leader == self.leader)
        {
            state.handle_replicated(replicated);
        }

        let mut fetcher = self.fetcher.lock();
        if fetcher.is_throttled(id) {
            self.context.replicas.quotas.follower.record(now_ms, records.len() as u64);
        }
        fetcher.handle_partition(now_ms, id, fetched);
        if !fetcher.has_effects() {
            return false;
        }
        let Some(follower) = fetcher.follower(id) else { return false };
        let leader_epoch = follower.leader_epoch();
        let fetch_offset = follower.log_end_offset();
        let appends = fetcher.take_append(id);
        let mut committed = fetcher.take_high_watermark(id);
        let mut has_effects = fetcher.has_effects();
        // The other partitions must be able to join and leave while this one waits for its disk.
        drop(fetcher);

        let mut is_stalled = false;
        let applied = self.with_locked_log(leader_epoch, &mut state, |log, high_watermark| {
            if appends {
                let records =
                    Fetched { offset: fetch_offset, bytes: std::mem::take(records), arrival_ms: *arrival_ms };
                let outcome = self.append(replica, log, records, &mut is_stalled);
                if let Some(fetcher) = self.fetcher.lock().in_epoch(id, leader_epoch) {
                    outcome.report(fetcher, id, fetched, now_ms);
                    committed = fetcher.take_high_watermark(id).or(committed);
                    has_effects = fetcher.has_effects();
                }
            }
            if let Some(offset) = committed {
                *high_watermark = offset.clamp(log.local_start_offset(), log.log_end_offset());
            }
        });
        if committed.is_some() {
            state.data.wake_all();
        }
        drop(state);

        if appends
            && applied.is_none()
            && let Some(fetcher) = self.fetcher.lock().in_epoch(id, leader_epoch)
        {
            fetcher.handle_log_failure(now_ms, id);
        }
        if is_stalled {
            replica.report_stall();
        }
        has_effects
    }

    /// Sets `is_stalled` if the directory lacks space or descriptors.
    fn append(&self, replica: &Partition, log: &mut Log, records: Fetched, is_stalled: &mut bool) -> Outcome {
        let Fetched { offset: fetch_offset, bytes, arrival_ms } = records;
        if fetch_offset != log.log_end_offset() {
            return Outcome::Replaced(follower_log(log));
        }
        let now = self.context.clock.recent().wall_ms;
        let recorded = arrival_ms.map_or(Ok(()), |time_ms| log.record_arrival(time_ms));
        let appended = match recorded.and_then(|()| log.append_as_follower(bytes, now)) {
            Err(error @ (AppendError::Batch(_) | AppendError::OutOfOrder { .. })) => {
                self.warn_of_invalid_records(replica, fetch_offset, &error);
                None
            }
            appended => {
                *is_stalled = matches!(appended, Err(AppendError::DiskFull { .. }))
                    || appended.is_err() && log.log_dir().is_starved();
                warn_on_error(replica, appended)
            }
        };
        // A partial append counts as progress; the remaining batches are fetched again.
        if appended.is_some() || log.log_end_offset() > fetch_offset {
            Outcome::Appended(follower_log(log))
        } else {
            Outcome::Failed
        }
    }

    fn warn_of_invalid_records(&self, replica: &Partition, offset: Offset, error: &AppendError) {
        static LIMIT: LogLimit = LogLimit::new();
        if let Some(suppressed) = LIMIT.pass() {
            tracing::warn!(
                target: super::LOG_TARGET, %replica, leader = %self.leader, offset, %error, suppressed,
                "the leader sent invalid records; fetching them again, which makes it verify its log"
            );
        }
    }
}
