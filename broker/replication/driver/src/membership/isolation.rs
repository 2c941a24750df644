//! Detects that the controller may have fenced this broker without its knowledge.
//!
//! A leader that is partitioned from the other brokers but not from its clients would keep accepting records
//! that can never be replicated, long after it was replaced. So once no heartbeat has been acknowledged for
//! `broker.session.timeout.ms`, producers, and consumers that have read everything, get an error that makes them
//! refresh their metadata. The same holds as soon as the reply to a heartbeat reveals a fencing that the broker's
//! metadata lacks.

use crate::replicas::Partition;
use crate::replicas::read::Reader;
use ottla_types::{ErrorCode, Offset};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The broker's own view of its session with the controller.
#[derive(Debug)]
pub struct Isolation {
    /// The send time of the last acknowledged heartbeat. The controller's session timer started no earlier.
    renewed_at: Mutex<Instant>,
    isolated: AtomicBool,
    /// The last probe of the voters found that a majority of them may be running without this broker.
    may_have_quorum_elsewhere: AtomicBool,
}

impl Default for Isolation {
    fn default() -> Self {
        Self {
            renewed_at: Mutex::new(Instant::now()),
            isolated: AtomicBool::new(false),
            may_have_quorum_elsewhere: AtomicBool::new(false),
        }
    }
}

impl Isolation {
    /// Renews the session, because the heartbeat that was sent at `sent` has been acknowledged.
    pub fn renew(&self, sent: Instant) {
        let mut renewed_at = self.renewed_at.lock();
        *renewed_at = (*renewed_at).max(sent);
        if self.isolated.swap(false, Ordering::AcqRel) {
            tracing::info!("controller session restored");
        }
    }

    /// Unlike [`Self::is_isolated`], this is right at once when a paused process continues.
    pub fn has_session(&self, now: Instant, session: Duration) -> bool {
        self.silence(now) < session
    }

    fn silence(&self, now: Instant) -> Duration {
        now.saturating_duration_since(*self.renewed_at.lock())
    }

    /// Marks the broker as isolated and returns true if the session has expired.
    pub fn check(&self, now: Instant, session: Duration) -> bool {
        if self.has_session(now, session) {
            return false;
        }
        if !self.isolated.swap(true, Ordering::AcqRel) {
            tracing::warn!(
                ms = self.silence(now).as_millis() as u64,
                "controller session expired: rejecting writes to partitions that may have a new leader, \
                 and the requests of groups and transactions"
            );
        }
        true
    }

    /// Marks the broker as isolated, because it was fenced and has not received that change.
    pub fn isolate(&self) {
        if !self.isolated.swap(true, Ordering::AcqRel) {
            tracing::warn!(
                "the controller has fenced this broker, and its metadata is out of date: sending clients to other \
                 brokers. If this lasts, check that the controller can reach advertised.listeners"
            );
        }
    }

    /// True from the expiry of the session, or from [`isolate`](Self::isolate), until its renewal.
    pub fn is_isolated(&self) -> bool {
        self.isolated.load(Ordering::Acquire)
    }

    pub fn set_may_have_quorum_elsewhere(&self, is_possible: bool) {
        self.may_have_quorum_elsewhere.store(is_possible, Ordering::Release);
    }

    /// True if the cluster may be carrying on without this broker. If the quorum is known to be lost instead, no
    /// other broker could serve a client better.
    pub fn is_left_behind(&self) -> bool {
        self.is_isolated() && self.may_have_quorum_elsewhere.load(Ordering::Acquire)
    }

    /// Refuses a write to a partition that may have a new leader.
    pub fn check_append(&self, replica: &Partition) -> Result<(), ErrorCode> {
        if self.is_isolated() && replica.has_other_isr_members() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(())
    }

    /// Refuses to let a consumer wait for records that may be written to a new leader. Stored records stay readable.
    pub fn check_fetch(
        &self,
        replica: &Partition,
        reader: Reader,
        fetch_offset: Offset,
    ) -> Result<(), ErrorCode> {
        if !self.is_isolated() {
            return Ok(());
        }
        // The read itself reports a replica that is hung or offline.
        let Some(state) = replica.lock_unless_hung() else { return Ok(()) };
        if state.leader().is_ok_and(|leader| leader.isr().len() == 1) {
            return Ok(());
        }
        let high_watermark = state.high_watermark();
        let readable_end = match (reader, state.log()) {
            (Reader::CommittedConsumer, Ok(mut log)) => log.last_stable_offset(high_watermark),
            _ => high_watermark,
        };
        if fetch_offset >= readable_end { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: Duration = Duration::from_secs(9);

    #[test]
    fn the_session_starts_when_the_last_acknowledged_heartbeat_was_sent() {
        let isolation = Isolation::default();
        let start = Instant::now();
        isolation.renew(start + Duration::from_secs(10));
        assert!(!isolation.check(start + Duration::from_secs(18), SESSION));
        assert!(isolation.check(start + Duration::from_secs(19), SESSION));
        assert!(isolation.is_isolated());
    }

    #[test]
    fn a_renewal_ends_isolation_and_a_stale_one_does_not_shorten_the_session() {
        let isolation = Isolation::default();
        let start = Instant::now();
        assert!(isolation.check(start + Duration::from_secs(20), SESSION));
        isolation.renew(start + Duration::from_secs(19));
        isolation.renew(start + Duration::from_secs(5));
        assert!(!isolation.is_isolated());
        assert!(!isolation.check(start + Duration::from_secs(27), SESSION));
    }
}
