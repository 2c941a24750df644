//! Counts the records of a share-partition at its leader, and loads it for that if it has unfinished ones.
//!
//! The group's coordinator asks every few seconds, which also keeps a queue without consumers moving.

use super::log_view::{LogView, resolve_start};
use super::{LedPartition, Queues};
use ottla_mirror_core::QueuePosition;
use ottla_queues_core::{
    Backlog, Config, Details, Kind, MemoryQuota, OffsetReset, Operation, ShareKey, SharePartition, Snapshot,
    Update,
};
use ottla_replication::replicas::Partition;
use ottla_types::share::{DueJobs, RecordCounts, UNRESOLVED};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TimestampMs};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// A longer survey continues, and its share-partition is estimated meanwhile.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(500);
/// From this percentage of the memory quota, only consumers and dead letters load a share-partition.
const SURVEY_PERCENT: usize = 85;
/// Longer than the time between two samples.
const WATCH_MS: u64 = 30_000;
/// A queue counts as having SQS workers for this long after a poll.
const POLLED_MS: u64 = 60_000;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Progress {
    pub start_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// `None` until the start offset is resolved.
    pub counts: Option<RecordCounts>,
    pub due: Option<DueJobs>,
    pub end_offset: Option<Offset>,
}

pub(super) fn view_of(replica: &Partition) -> Result<LogView, ErrorCode> {
    LogView::of(&*replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?)
}

impl Queues {
    pub async fn stored_position(&self, key: ShareKey) -> Result<Option<QueuePosition>, ErrorCode> {
        if key.kind == Kind::Letters && !self.manages_jobs() {
            return Ok(None);
        }
        let found = self.peek(&key).await?;
        Ok(found.map(|Snapshot { state, .. }| QueuePosition {
            start_offset: state.start_offset,
            written_in: state.leader_epoch,
        }))
    }

    /// The start offset of a group that subscribes now with `latest`. A mirror may still bring the source's.
    pub(super) fn start_of_subscription(&self, key: &ShareKey) -> Result<Offset, ErrorCode> {
        let replica = self.broker.replicas.get(key.id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let config = self.config_of(key, &replica);
        if config.offset_reset != OffsetReset::Latest || self.is_copy(key.id) {
            return Ok(UNRESOLVED);
        }
        resolve_start(&replica, &config, self.broker.clock.wall_ms()).ok_or(ErrorCode::OffsetNotAvailable)
    }

    /// A mirror takes a write for the work of consumers here, and may stop copying the source's position.
    pub(super) fn follows_source(&self, key: &ShareKey, stored: &Update, config: &Config) -> bool {
        let is_untouched = stored.leader_epoch.is_none();
        self.broker.metadata.image().mirrored(key.id).is_some_and(|copy| {
            let is_new_queue = config.is_declared && stored.start_offset == UNRESOLVED;
            let has_moved_here = copy.topic.has_left_source() && !copy.topic.is_in_drill();
            !copy.topic.has_ended() || is_untouched && !is_new_queue && !has_moved_here
        })
    }

    /// Whether the state may change although no consumer asks for records.
    fn may_advance(&self, key: &ShareKey, stored: &Update, config: &Config) -> bool {
        // The counts of a filter disclose headers, and a subscription alone needs no permission to read.
        let may_read = config.is_declared || config.selector.filter.is_empty();
        let has_lease = self.broker.registration.lease.check(&self.broker.metadata.image()).is_ok();
        !self.follows_source(key, stored, config) && may_read && has_lease
    }

    pub(super) async fn describe_led(
        self: &Arc<Self>,
        key: &ShareKey,
    ) -> Result<Option<Progress>, ErrorCode> {
        let Some(Snapshot { version, state }) = self.peek(key).await? else { return Ok(None) };
        let replica = self.broker.replicas.get(key.id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let config = self.config_of(key, &replica);
        let has_backlog = |details: &Details| {
            details.has_returned || config.is_declared && details.backlog == Backlog::Skipped
        };
        let has_work = state.leader_epoch.is_none()
            || state.start_offset < view_of(&replica)?.visible(&config).end
            || state.details.as_deref().is_some_and(has_backlog);
        let is_watched =
            has_work && self.may_advance(key, &state, &config) && self.quota.is_below(SURVEY_PERCENT);
        // The share-partition in memory may precede an offset reset, and then closes.
        for _ in 0..2 {
            let found = if is_watched { self.open(key, replica.clone())? } else { self.find(key) };
            let Some(partition) = found else { break };
            if !survey(&partition, version.created_ms, is_watched).await {
                continue;
            }
            let view = view_of(&replica)?;
            let live = partition.update(|live, now| {
                let machine = live.machine.as_mut().filter(|_| live.created_ms == version.created_ms)?;
                let mut progress = self.progress(machine, view);
                let has_polled = live.polled_ms.is_some_and(|polled_ms| now.now_ms < polled_ms + POLLED_MS);
                progress
                    .due
                    .iter_mut()
                    .for_each(|due| due.is_polled = has_polled || machine.leased_records() > 0);
                Some(progress)
            });
            if live.is_some() {
                return Ok(live);
            }
            break;
        }
        let state = if has_work && self.manages_jobs() {
            self.call_coordinator(key, Operation::Read).await?.map(|stored| stored.state)
        } else {
            Some(state)
        };
        state.map(|state| self.estimate(key, replica, state, config)).transpose()
    }

    /// Also resumes the dead letters of a former leader.
    fn estimate(
        self: &Arc<Self>,
        key: &ShareKey,
        replica: Arc<Partition>,
        mut state: Update,
        config: Config,
    ) -> Result<Progress, ErrorCode> {
        let view = view_of(&replica)?;
        if state.start_offset == UNRESOLVED {
            let leader_epoch = view.leader_epoch;
            return Ok(Progress {
                start_offset: UNRESOLVED,
                leader_epoch,
                counts: None,
                due: None,
                end_offset: None,
            });
        }
        state.begin_in(view.visible(&config));
        let valid_end = self.end_of_history(&replica, state.leader_epoch)?.unwrap_or(Offset::MAX);
        let mut machine = SharePartition::restore(
            &state,
            valid_end,
            config,
            &MemoryQuota::new(Default::default()).account(&key.group),
        );
        if machine.has_pending() {
            self.open(key, replica)?;
        }
        let mut progress = self.progress(&mut machine, view);
        if let Some(due) = &mut progress.due
            && due.due > 0
            && !self.has_memory_for(key)
        {
            due.obstacle = Some(super::OUT_OF_MEMORY.to_owned());
        }
        Ok(progress)
    }

    fn progress(&self, machine: &mut SharePartition, view: LogView) -> Progress {
        let now = self.broker.clock.now();
        let visible = view.visible(machine.config());
        machine.handle_log_change(visible.clone());
        machine.handle_timeout(now);
        Progress {
            start_offset: machine.start_offset(),
            leader_epoch: view.leader_epoch,
            counts: Some(machine.counts(now.wall_ms)),
            due: Some(machine.due_jobs(now.wall_ms)),
            end_offset: Some(visible.end),
        }
    }
}

/// Returns false if the share-partition has closed.
async fn survey(partition: &LedPartition, created_ms: TimestampMs, is_watched: bool) -> bool {
    let done = partition.update(|state, now| {
        state.watched_until_ms = if is_watched { now.now_ms + WATCH_MS } else { 0 };
        if state.machine.is_some() && state.created_ms != created_ms {
            return Some(state.until_stored());
        }
        (!state.is_closed && (is_watched || !state.members.is_empty())).then(|| state.until_surveyed())
    });
    let Some(done) = done else { return true };
    !matches!(tokio::time::timeout(SURVEY_TIMEOUT, done).await, Ok(Err(_)))
}
