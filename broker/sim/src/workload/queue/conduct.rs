//! Decides what a member does with the records of a fetch.

use crate::invariants::queues::Verdict;
use crate::invariants::queues::workers::Delivery;
use crate::scenario::is_before_recovery;
use ottla_types::Offset;
use rand::random_range;

#[derive(Debug, Clone, Copy)]
pub enum Conduct {
    /// The member drops its connection.
    Crash,
    /// It closes its session, with verdicts on some of its records.
    Close,
    /// It closes its session, and releases either all of its records or none, as clients do after an exception.
    Throw,
    /// It never acknowledges the records.
    Forget,
    /// It works for about as long as a lock lasts.
    Linger,
    /// It acknowledges after its locks have expired.
    AcknowledgeLate,
    Renew,
    Acknowledge,
    AcknowledgeInFetch,
}

impl Conduct {
    pub fn of_consumer(held: &[Delivery]) -> Self {
        match random_range(if is_before_recovery() { 0..100 } else { 20..100 }) {
            0..2 => Self::Crash,
            2..4 => Self::Close,
            _ if held.is_empty() => Self::AcknowledgeInFetch,
            4..6 => Self::Forget,
            6..8 => Self::Linger,
            8..10 => Self::Renew,
            10..60 => Self::Acknowledge,
            _ => Self::AcknowledgeInFetch,
        }
    }

    /// Some jobs end the session of every worker that gets them, also after the faults. A worker forgets no job,
    /// because the broker would take that job for running, and give the worker no other.
    pub fn of_worker(held: &[Delivery]) -> Self {
        let holds = |remainder| held.iter().any(|job| job.offset % 80 == remainder);
        match random_range(if is_before_recovery() { 0..100 } else { 20..100 }) {
            _ if held.is_empty() => Self::AcknowledgeInFetch,
            _ if holds(11) => Self::Crash,
            _ if holds(23) => Self::Throw,
            0 => Self::Crash,
            1 => Self::Close,
            2 => Self::Linger,
            3 => Self::Renew,
            4..7 => Self::AcknowledgeLate,
            7..40 => Self::Acknowledge,
            _ => Self::AcknowledgeInFetch,
        }
    }
}

/// Some records always fail, and so reach the delivery limit.
pub fn random_verdict(offset: Offset) -> Verdict {
    match random_range(0..100) {
        _ if offset % 50 == 7 => Verdict::Release,
        0..10 => Verdict::Release,
        10..16 => Verdict::Reject,
        _ => Verdict::Accept,
    }
}
