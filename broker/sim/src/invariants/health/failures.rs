//! Follows the failures of one client, and holds the health checks of that time against them.

use super::naming::{Scope, names_cause};
use super::{Check, KnownCause, MAX_UNNAMED_MS};
use crate::coverage::Path;
use crate::history::History;
use crate::system::now_ms;
use ottla_types::{BrokerId, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};

/// A client that waits longer between two attempts may have missed a time in which it would have succeeded.
const MAX_RETRY_DELAY_MS: u64 = 1_000;

/// The purpose of a client's attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    Write(TopicIdPartition),
    Read(TopicIdPartition),
    /// Heartbeats and commits of the groups in this partition of `__consumer_offsets`.
    Group(TopicIdPartition),
    /// Any step of a transaction. It may wait for any partition and both coordinators.
    Transaction,
    /// A share fetch from this partition, which also needs the share coordinator.
    Queue(TopicIdPartition),
}

/// Consecutive attempts that have all failed.
#[derive(Debug)]
struct Streak {
    first_failure_ms: u64,
    last_failure_ms: u64,
    /// The first failure, or the end of the last check that named a cause.
    unnamed_since_ms: u64,
    /// The number of checks that ended before the streak, or were already held against it.
    judged_checks: usize,
    /// The brokers that the client has asked, and the replicas that the partition has had.
    brokers: BTreeSet<BrokerId>,
}

#[derive(Debug, Default)]
pub struct Failures {
    streaks: BTreeMap<Work, Streak>,
    /// The brokers that the present attempt has asked.
    asked: BTreeSet<BrokerId>,
}

impl Failures {
    pub fn ask(&mut self, broker: BrokerId) {
        self.asked.insert(broker);
    }

    /// Ends the attempt that began at `began_ms`.
    pub fn record(&mut self, history: &mut History, work: Work, began_ms: u64, has_succeeded: bool) {
        let asked = std::mem::take(&mut self.asked);
        let earlier = self.streaks.remove(&work);
        let partition = work.partition().map(|id| history.image.partition(id));
        let is_deleted = matches!(partition, Some(None));
        if has_succeeded || is_deleted {
            return;
        }
        let mut streak = earlier
            .filter(|streak| began_ms <= streak.last_failure_ms + MAX_RETRY_DELAY_MS)
            .unwrap_or_else(|| Streak::begin(history));
        streak.last_failure_ms = now_ms();
        streak.brokers.extend(asked);
        streak.brokers.extend(partition.flatten().iter().flat_map(|partition| &partition.replicas));
        streak.judge_checks_before(history, work, began_ms);
        self.streaks.insert(work, streak);
    }
}

impl Work {
    fn partition(self) -> Option<TopicIdPartition> {
        match self {
            Self::Write(id) | Self::Read(id) | Self::Group(id) | Self::Queue(id) => Some(id),
            Self::Transaction => None,
        }
    }

    fn path(self) -> Path {
        match self {
            Self::Write(_) => Path::HealthExplainedWrite,
            Self::Read(_) => Path::HealthExplainedRead,
            Self::Group(_) => Path::HealthExplainedGroup,
            Self::Transaction => Path::HealthExplainedTransaction,
            Self::Queue(_) => Path::QueueFailureExplained,
        }
    }
}

impl Streak {
    fn begin(history: &History) -> Self {
        Self {
            first_failure_ms: now_ms(),
            last_failure_ms: now_ms(),
            unnamed_since_ms: now_ms(),
            judged_checks: history.health.checks.len(),
            brokers: BTreeSet::new(),
        }
    }

    /// Only an attempt that began after the end of a check proves that the failure outlasted that check.
    fn judge_checks_before(&mut self, history: &mut History, work: Work, attempt_ms: u64) {
        let scope = match work {
            Work::Write(id) | Work::Read(id) | Work::Group(id) => {
                Scope::Partition { name: history.name(id), brokers: &self.brokers }
            }
            Work::Transaction | Work::Queue(_) => Scope::Cluster,
        };
        let unjudged = history.health.checks[self.judged_checks..].iter();
        for check in unjudged.take_while(|check| check.ended_ms <= attempt_ms) {
            self.judged_checks += 1;
            let failing_since_ms = self.first_failure_ms;
            if scope.is_named_in(&check.problems) {
                self.unnamed_since_ms = check.ended_ms;
            }
            assert!(
                check.began_ms < self.unnamed_since_ms + MAX_UNNAMED_MS,
                "{work:?} in {scope:?} has failed since {failing_since_ms} ms, and no health check since {} ms \
                 has named a cause: {check:?}",
                self.unnamed_since_ms
            );
            let Some(known) = history.health.known_cause.filter(|known| self.is_due(check, *known)) else {
                continue;
            };
            assert!(
                names_cause(&check.problems, known),
                "{work:?} in {scope:?} has failed since {failing_since_ms} ms, and the health check does not \
                 name {known:?}: {check:?}"
            );
            history.coverage.count(work.path());
        }
    }

    fn is_due(&self, check: &Check, known: KnownCause) -> bool {
        let effect_since_ms = self.first_failure_ms.max(known.began_ms);
        check.began_ms >= effect_since_ms + MAX_UNNAMED_MS && check.ended_ms <= known.ends_ms
    }
}
