//! The locks and delivery counts of one share-partition, at the partition's leader.
//!
//! Only unfinished records are tracked, as ranges, so a slow record costs one entry and holds up no other. A change
//! takes effect at once. The driver writes [`SharePartition::take_update`] with one request in flight, repeats it
//! until it succeeds, and only then confirms the acknowledgements in it.
//!
//! Invariants:
//! - An offset below `end_offset` is available, acquired, delayed, archiving, scheduled or finished, and only one
//!   of these. A finished one stays so.
//! - The stored state differs only in `dirty`, in the locks and in the start offset.

mod acknowledge;
mod acquire;
mod persist;
mod ranges;
mod schedule;

pub use acknowledge::Acknowledgement;
pub use acquire::{Acquired, Grant, Limits};

use super::config::Config;
use super::log::Log;
use super::memory::{Charge, RANGE_BYTES};
use super::stored::Cause;
use crate::group::Timestamps;
use ottla_types::share::RecordCounts;
use ottla_types::{Offset, TimestampMs};
use rangemap::RangeSet;
use ranges::{ALL, Ranges, len};
use schedule::Schedule;
use std::ops::Range;
use std::sync::Arc;

/// One call examines about this much of the log.
const STEP_BYTES: usize = if cfg!(test) { 4 << 10 } else { 1 << 20 };
/// The invariants are checked for share-partitions with at most this many ranges.
const MAX_CHECKED_RANGES: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Lock {
    member: Arc<str>,
    /// Includes the delivery that this lock is for.
    count: i16,
    deadline_ms: u64,
}

/// Records that wait for their dead letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetters {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
    pub cause: Cause,
}

/// Numbers of records since the driver last took them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counters {
    pub delivered: i64,
    pub accepted: i64,
    pub released: i64,
    pub lock_expired: i64,
    /// The index is a [`Cause`].
    pub given_up: [i64; 3],
}

#[derive(Debug)]
pub struct SharePartition {
    config: Config,
    /// No fetch has examined the records from this offset on.
    end_offset: Offset,
    /// The values here and below have the number of deliveries so far.
    available: Ranges<i16>,
    acquired: Ranges<Lock>,
    delayed: Ranges<(i16, TimestampMs)>,
    archiving: Ranges<(i16, Cause)>,
    schedule: Schedule,
    dirty: RangeSet<Offset>,
    /// Set if a field other than the ranges has to be written.
    is_touched: bool,
    dead: i64,
    /// A lower bound of the deadlines in `acquired`, and of the times in `delayed`.
    next_expiry_ms: u64,
    next_retry_at: TimestampMs,
    /// Nothing can be acquired before this time, unless something changes.
    idle_until: TimestampMs,
    /// The size of the last grant of retries that was not throttled.
    retry_records: i64,
    charge: Charge,
    pub counters: Counters,
}

impl SharePartition {
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Removing the dead-letter topic archives the records that wait for it.
    pub fn set_config(&mut self, config: Config) {
        self.config = config;
        if self.config.dead_letter_topic.is_none() {
            self.archive(ALL);
        }
        self.changed();
    }

    /// Reports that the log has further records to read, or a higher start offset.
    pub fn handle_log_change(&mut self, log_start_offset: Offset) {
        let before = (self.end_offset, self.available.records() + self.delayed.records());
        self.available.remove(0..log_start_offset);
        self.delayed.remove(0..log_start_offset);
        self.end_offset = self.end_offset.max(log_start_offset);
        if before != (self.end_offset, self.available.records() + self.delayed.records()) {
            self.dirty.insert(0..log_start_offset);
        }
        self.changed();
    }

    /// False if [`Self::acquire`] would find nothing for any member.
    #[must_use]
    pub const fn may_have_records(&self, now: Timestamps) -> bool {
        now.wall_ms >= self.idle_until
    }

    /// The offset at which the next acquisition begins to look.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.available.first_offset().unwrap_or(self.end_offset)
    }

    /// The monotonic time at which [`Self::handle_timeout`] is due, or records become so.
    #[must_use]
    pub fn poll_timeout(&self, now: Timestamps) -> u64 {
        let at = if self.may_have_records(now) {
            self.next_retry_at
        } else {
            self.next_retry_at.min(self.idle_until)
        };
        self.next_expiry_ms.min(now.now_ms.saturating_add_signed(at.saturating_sub(now.wall_ms)))
    }

    pub fn handle_timeout(&mut self, now: Timestamps) {
        if now.now_ms >= self.next_expiry_ms {
            for (offsets, lock) in self.acquired.take(ALL, |lock| lock.deadline_ms <= now.now_ms) {
                self.counters.lock_expired += len(&offsets);
                self.retry(offsets, lock.count, now);
            }
            self.next_expiry_ms =
                self.acquired.within(ALL).map(|(_, lock)| lock.deadline_ms).min().unwrap_or(u64::MAX);
            self.changed();
        }
        if now.wall_ms >= self.next_retry_at {
            for (offsets, (count, _)) in self.delayed.take(ALL, |(_, at)| *at <= now.wall_ms) {
                self.available.insert(offsets, count);
            }
            self.next_retry_at =
                self.delayed.within(ALL).map(|(_, (_, at))| *at).min().unwrap_or(TimestampMs::MAX);
            self.changed();
        }
    }

    /// Shortens the retries that are more than their whole delay away, since the clock or the settings have changed.
    pub fn limit_retries(&mut self, now: Timestamps) {
        let is_late = |&(count, at): &_| count > 0 && Some(at) > self.config.retry_at(count, now.wall_ms);
        for (offsets, (count, _)) in self.delayed.take(ALL, is_late) {
            self.delay(offsets, count, self.config.retry_at(count, now.wall_ms));
        }
        self.changed();
    }

    #[must_use]
    pub fn needs_refill(&self) -> bool {
        self.schedule.needs_refill()
    }

    /// Reads the times of further delayed records. Returns false if the log cannot be read now.
    pub fn refill(&mut self, log: &mut impl Log) -> bool {
        let has_read = self.schedule.refill(log, STEP_BYTES);
        self.is_touched |= self.schedule.is_empty();
        self.changed();
        has_read
    }

    /// The records for which the driver must write dead letters, and then call [`Self::archive`].
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetters> {
        self.archiving.within(ALL).map(|(offsets, &(delivery_count, cause))| DeadLetters {
            offsets,
            delivery_count,
            cause,
        })
    }

    pub fn archive(&mut self, offsets: Range<Offset>) {
        for (offsets, _) in self.archiving.take(offsets, |_| true) {
            self.dead += len(&offsets);
            self.dirty.insert(offsets);
        }
        self.changed();
    }

    /// True while records are locked or wait for their dead letters.
    #[must_use]
    pub const fn has_pending(&self) -> bool {
        self.acquired.records() + self.archiving.records() > 0
    }

    /// The counts for a log whose readable records end at `visible_end`.
    #[must_use]
    pub fn counts(&self, visible_end: Offset) -> RecordCounts {
        RecordCounts {
            available: self.available.records() + (visible_end - self.end_offset).max(0),
            in_flight: self.acquired.records(),
            delayed: self.delayed.records() + self.schedule.position().map_or(0, |it| it.waiting),
            archiving: self.archiving.records(),
            dead: self.dead,
        }
    }

    /// Follows a failed delivery, of which the records have had `count`.
    fn retry(&mut self, offsets: Range<Offset>, count: i16, now: Timestamps) {
        if count >= self.config.delivery_limit {
            return self.give_up(offsets, count, Cause::DeliveryLimit);
        }
        self.delay(offsets, count, self.config.retry_at(count, now.wall_ms));
    }

    fn delay(&mut self, offsets: Range<Offset>, count: i16, at: Option<TimestampMs>) {
        self.dirty.insert(offsets.clone());
        match at {
            None => self.available.insert(offsets, count),
            Some(at) => {
                self.delayed.insert(offsets, (count, at));
                self.next_retry_at = self.next_retry_at.min(at);
            }
        }
    }

    fn give_up(&mut self, offsets: Range<Offset>, count: i16, cause: Cause) {
        self.counters.given_up[cause as usize] += len(&offsets);
        self.dirty.insert(offsets.clone());
        if self.config.dead_letter_topic.is_some()
            && (cause != Cause::Expired || self.config.expires_to_dead_letters)
        {
            self.archiving.insert(offsets, (count, cause));
        } else {
            self.dead += len(&offsets);
        }
    }

    fn lock(&mut self, offsets: Range<Offset>, member: &Arc<str>, count: i16, now: Timestamps) {
        // Rounding lets the locks of one moment expire in one pass.
        let deadline_ms =
            now.now_ms.saturating_add_signed(self.config.lock_duration_ms.into()).next_multiple_of(16);
        self.next_expiry_ms = self.next_expiry_ms.min(deadline_ms);
        self.acquired.insert(offsets, Lock { member: member.clone(), count, deadline_ms });
    }

    fn ranges(&self) -> usize {
        self.available.ranges() + self.acquired.ranges() + self.delayed.ranges() + self.archiving.ranges()
    }

    /// Ends every event, after which an acquisition may succeed again.
    fn changed(&mut self) {
        self.idle_until = TimestampMs::MIN;
        self.charge.set((self.ranges() + self.dirty.len()) * RANGE_BYTES + self.schedule.memory_bytes());
        if cfg!(debug_assertions) && self.ranges() <= MAX_CHECKED_RANGES {
            self.check();
        }
    }

    fn check(&self) {
        let tracked = self.tracked(ALL);
        assert!(tracked.is_sorted_by(|a, b| a.0.end <= b.0.start), "a record has two states");
        assert!(
            tracked.last().is_none_or(|(last, _)| last.end <= self.end_offset),
            "a record is beyond the end"
        );
        let counted = self.available.records()
            + self.acquired.records()
            + self.delayed.records()
            + self.archiving.records();
        assert_eq!(
            counted,
            tracked.iter().map(|(offsets, _)| len(offsets)).sum::<i64>(),
            "a record is counted twice"
        );
        assert!(
            self.acquired.within(ALL).all(|(_, lock)| lock.deadline_ms >= self.next_expiry_ms),
            "a lock has no timer"
        );
        assert!(
            self.delayed.within(ALL).all(|(_, (_, at))| *at >= self.next_retry_at),
            "a retry has no timer"
        );
    }
}
