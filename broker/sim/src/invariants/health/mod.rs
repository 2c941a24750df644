//! While a client keeps failing, the health check names the cause. After the faults it reports no problem.

mod failures;
mod naming;

pub use failures::{Failures, Work};

use crate::scenario::{Cause, SESSION_TIMEOUT_MS};

/// A check that begins this long after a client's first failure must name the cause.
pub const MAX_UNNAMED_MS: u64 = SESSION_TIMEOUT_MS + 2_000;
/// A check that begins this long after the cluster has recovered must find nothing. A slow follower is reported for
/// ten seconds.
pub const MAX_AFTERMATH_MS: u64 = 12_000;

/// One run of the health check.
#[derive(Debug)]
pub struct Check {
    pub began_ms: u64,
    pub ended_ms: u64,
    /// The summary and the detail of each problem.
    pub problems: Vec<String>,
}

/// A fault that has the cluster to itself, so that every failure of a client is its effect.
#[derive(Debug, Clone, Copy)]
pub struct KnownCause {
    pub cause: Cause,
    pub began_ms: u64,
    pub ends_ms: u64,
    /// A broker has exited, as it does without its metadata log. It can then report nothing but its absence.
    pub has_stopped_a_broker: bool,
}

#[derive(Debug, Default)]
pub struct Health {
    /// In the order of their end.
    checks: Vec<Check>,
    pub known_cause: Option<KnownCause>,
}

impl Health {
    pub fn record(&mut self, check: Check) {
        self.checks.push(check);
    }

    /// Whether a check has found nothing since the cluster recovered. Fails the run if that is overdue.
    pub fn is_healthy_since(&self, recovered_ms: u64) -> bool {
        let Some(check) = self.checks.last().filter(|check| check.began_ms >= recovered_ms) else {
            return false;
        };
        assert!(
            check.problems.is_empty() || check.began_ms < recovered_ms + MAX_AFTERMATH_MS,
            "the cluster recovered at {recovered_ms} ms, but the health check still fails: {check:?}"
        );
        check.problems.is_empty()
    }
}
