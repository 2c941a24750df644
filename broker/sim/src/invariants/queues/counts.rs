//! On a calm cluster without workers, the described counts and the age of the oldest due job match the history.

use super::backlog::{self, Job};
use super::stable_end;
use crate::coverage::Path;
use crate::history::History;
use crate::system::now_ms;
use ottla_client::ShareOffset;
use ottla_types::share::DueJobs;
use ottla_types::{Offset, TimestampMs, TopicIdPartition};
use std::ops::RangeInclusive;

/// In a larger backlog, the leader may round the end of a delay up by [`ROUNDING_MS`].
const MAX_EXACT_JOBS: usize = 255;
const ROUNDING_MS: i64 = 1_000;

#[derive(Debug, PartialEq, Eq)]
struct Content {
    /// The unfinished jobs in the leader's log.
    jobs: Vec<Job>,
    /// The unfinished jobs before the start of that log.
    removed: i64,
    given_up: i64,
    dead: i64,
    stable_end: Offset,
}

/// A share-partition according to the history, just before a request describes it.
#[derive(Debug)]
pub struct Expectation {
    pub id: TopicIdPartition,
    is_ordered: bool,
    content: Content,
    /// The clock of the leader.
    wall_ms: TimestampMs,
}

impl Expectation {
    /// Returns `None` unless the cluster is calm and the workers are absent.
    pub fn of(history: &History, id: TopicIdPartition, is_ordered: bool) -> Option<Self> {
        if !history.workers.are_absent() || !history.calm.has_lasted_since(now_ms()) {
            return None;
        }
        let partition = history.partitions.get(&id)?;
        let leader = history.image.partition(id)?.leader;
        let log_start_offset = history.log(leader, id)?.lock().log_start_offset();
        let mut jobs = backlog::jobs(partition, is_ordered);
        let removed = jobs.extract_if(.., |job| job.offset < log_start_offset).count() as i64;
        let stored = &partition.queue.stored;
        let content = Content {
            jobs,
            removed,
            given_up: stored.given_up(),
            dead: stored.dead,
            stable_end: stable_end(partition),
        };
        Some(Self { id, is_ordered, content, wall_ms: history.clocks[&leader].wall_ms() })
    }

    /// Checks the response, unless the share-partition has changed during the request.
    pub fn check(&self, history: &mut History, described: Option<&ShareOffset>) {
        if Self::of(history, self.id, self.is_ordered).is_none_or(|after| after.content != self.content) {
            return;
        }
        let Some(ShareOffset { counts: Some(counts), due: Some(due), .. }) = described else {
            panic!("a calm cluster has no counts for {}: {described:?}", history.name(self.id));
        };
        let Content { jobs, removed, given_up, dead, .. } = &self.content;
        let times = self.possible_times(history);
        let ready_at = |wall_ms: &i64| jobs.iter().filter(|job| job.ready_at <= *wall_ms).count() as i64;
        let are_true = counts.in_flight == 0
            && counts.available + counts.delayed == jobs.len() as i64
            && (ready_at(times.start())..=ready_at(times.end())).contains(&counts.available)
            && counts.archiving + counts.dead == given_up + removed
            && counts.dead >= *dead;
        assert!(are_true, "the counts are wrong at {times:?}: {counts:?} for {self:?}");
        // A removed job holds back its key until the leader learns that its end is stored.
        if !due.is_estimate && counts.archiving == 0 && *removed == 0 {
            self.check_due(due, &times);
            if due.due > 0 {
                history.coverage.count(Path::QueueCountedWithoutWorkers);
            }
        }
    }

    /// A job that was due for one leader stays so for the next, whose clock may be behind.
    fn possible_times(&self, history: &History) -> RangeInclusive<TimestampMs> {
        let leaders = history.partitions[&self.id].leaders.values();
        let latest = leaders.map(|leader| history.clocks[leader].wall_ms()).fold(self.wall_ms, i64::max);
        let rounding_ms = if self.content.jobs.len() > MAX_EXACT_JOBS { ROUNDING_MS } else { 0 };
        self.wall_ms - rounding_ms..=latest
    }

    fn check_due(&self, described: &DueJobs, times: &RangeInclusive<TimestampMs>) {
        let due_at = |wall_ms| self.content.jobs.iter().filter(move |job| job.is_due(wall_ms));
        let certain = || due_at(*times.start());
        let possible = || due_at(*times.end());
        assert!(
            (certain().count()..=possible().count()).contains(&(described.due as usize)),
            "the due jobs are wrong at {times:?}: {described:?} for {self:?}"
        );
        let Some(first) = certain().next() else { return };
        // The leader takes a job for older than those after it, although their timestamps may be earlier.
        let leading = possible().take_while(|job| job.offset <= first.offset);
        let min_age_ms = leading.map(|job| times.start() - job.born_at).min();
        let max_age_ms = possible().map(|job| times.end() - job.born_at).max();
        assert!(
            (min_age_ms..=max_age_ms).contains(&described.oldest_age_ms),
            "the age of the oldest due job is wrong at {times:?}: {described:?} for {self:?}"
        );
    }
}
