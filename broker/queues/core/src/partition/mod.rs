//! The locks and delivery counts of one share-partition, at the partition's leader.
//!
//! Only unfinished records are tracked, as ranges, so a slow record costs one entry and holds up no other. A change
//! takes effect at once. The driver writes [`SharePartition::take_update`] with one request in flight, repeats it
//! until it succeeds, and only then confirms the acknowledgements in it.
//!
//! Invariants:
//! - An offset below `end_offset` is available, behind its key, delayed, acquired, leased, archiving, scheduled or
//!   finished, and only one of these. A finished one stays so, unless it [`returns`]. The first three are *waiting*.
//! - A job is finished only by an acknowledgement, by an administrator, or together with counting it as dead.
//! - The stored state differs only in `dirty`, in `new_leases`, in the locks and in the start offset.

mod acknowledge;
mod acquire;
mod census;
mod examine;
mod keys;
mod leases;
mod locks;
mod manage;
mod notes;
mod persist;
mod ranges;
mod removal;
mod retries;
mod returns;
mod schedule;
mod survey;

pub use acknowledge::{Acknowledgement, OVERDUE_MS, SessionEnd};
pub use acquire::Limits;
pub use leases::{LeaseAction, LeaseLimits, LeaseOutcome};
pub(crate) use notes::{Notes, reason_of};
pub use survey::SurveyStep;

use super::config::Config;
use super::log::{Log, Lookup};
use super::memory::{Charge, RANGE_BYTES};
use super::stored::{Cause, Details, Note, Origin, Removed};
use census::Census;
use keys::Keys;
use locks::{Lock, Locks};
use ottla_types::{Offset, TimestampMs, Timestamps};
use rangemap::RangeSet;
use ranges::{ALL, Ranges, len};
use retries::Retries;
use schedule::Schedule;
use std::ops::Range;
use std::sync::Arc;
use survey::Survey;

/// One call examines about this much of the log.
pub(crate) const STEP_BYTES: usize = if cfg!(test) { 4 << 10 } else { 1 << 20 };
/// The invariants are checked for share-partitions with at most this many ranges.
const MAX_CHECKED_RANGES: usize = 64;

/// The past deliveries of a record; see [`super::RecordState::Available`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Attempts {
    count: i16,
    interruptions: i8,
}

/// The reason why the share-partition cannot advance now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The driver reports when the log can be read further.
    Log,
    /// Nothing reports the end of the obstacle.
    Pause,
}

impl Wait {
    /// The offset after the batch or the gap.
    pub(crate) fn end_of(lookup: &Lookup) -> Result<Offset, Self> {
        match lookup {
            Lookup::Batch(batch) => Ok(batch.offsets().end),
            Lookup::Deleted { end } | Lookup::Gap { end } => Ok(*end),
            Lookup::Pending => Err(Self::Log),
            Lookup::Failed => Err(Self::Pause),
        }
    }
}

/// Records that wait for their dead letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetters {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
    pub cause: Cause,
    pub reason: Option<Arc<str>>,
}

/// Numbers of records since the driver last took them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counters {
    pub delivered: i64,
    pub accepted: i64,
    pub released: i64,
    pub lock_expired: i64,
    /// The index is a [`Cause`].
    pub given_up: [i64; 4],
}

#[derive(Debug)]
pub struct SharePartition {
    config: Config,
    origin: Origin,
    /// The records from this offset on have not been examined.
    end_offset: Offset,
    /// The group may read the log up to this offset.
    visible_end: Offset,
    /// No record from this offset on is known to have been delivered.
    delivered_end: Offset,
    available: Ranges<Attempts>,
    behind_key: Ranges<Attempts>,
    delayed: Retries,
    acquired: Locks,
    /// The attempts include the running delivery, and the time is the end of its lease.
    leased: Retries,
    /// The leases that no write has carried yet, and the monotonic time at which they need one of their own.
    new_leases: RangeSet<Offset>,
    store_leases_ms: u64,
    /// The expired locks of waiting records that nobody has taken since, and of records that have succeeded.
    overdue: Locks,
    /// The values have the number of deliveries.
    archiving: Ranges<(i16, Cause)>,
    removed: Vec<Removed>,
    schedule: Schedule,
    /// Present if the group keeps the order per key.
    keys: Option<Keys>,
    census: Census,
    survey: Survey,
    dirty: RangeSet<Offset>,
    /// Set if a field other than the ranges has to be written.
    is_touched: bool,
    dead: i64,
    filtered: i64,
    notes: Notes,
    dirty_notes: RangeSet<Offset>,
    details: Details,
    are_details_dirty: bool,
    /// Only returned jobs are unfinished before this offset.
    floor: Offset,
    /// The start offset of the last write. Only returned jobs have notes before it.
    passed: Offset,
    /// A lower bound of the deadlines in `acquired`.
    next_expiry_ms: u64,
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

    /// Removing the dead-letter topic archives the records that wait for it, unless they have attempts again.
    pub fn set_config(&mut self, config: Config) {
        let selection = |config: &Config| {
            let times = (config.reads_delay_headers, config.reads_ttl_headers, config.ttl_ms);
            (config.selector.clone(), config.is_read_committed, config.is_ordered, times)
        };
        let has_same_jobs = selection(&config) == selection(&self.config);
        self.config = config;
        if !has_same_jobs {
            self.read_again();
        }
        if self.config.dead_letter_topic.is_none() {
            self.revive();
            self.archive(ALL);
            self.archive_removed(&self.removed.clone());
        }
        self.changed();
    }

    /// Takes back the deaths by a delivery limit that has been raised since.
    fn revive(&mut self) {
        let dying = self.archiving.within(ALL).filter(|(_, (_, cause))| *cause == Cause::DeliveryLimit);
        let each = dying.map(|(offsets, &(count, _))| (offsets, Attempts { count, interruptions: 0 }));
        let revived: Vec<_> = each.filter(|(_, attempts)| !self.is_at_limit(*attempts)).collect();
        if !revived.is_empty() {
            self.forget_keys();
        }
        for (offsets, attempts) in revived {
            self.archiving.take(offsets.clone(), |_| true);
            if let Some(keys) = &mut self.keys {
                keys.unwritten.remove(offsets.clone());
                keys.unconfirmed.remove(offsets.clone());
            }
            self.delay(offsets, attempts, None);
        }
    }

    /// Forgets what was derived from the content of the unfinished records.
    fn read_again(&mut self) {
        self.forget_keys();
        self.schedule.reload(self.end_offset);
        self.doubt_records();
    }

    /// Whether a fetch would probably get a record. Unlike [`Self::may_have_records`], this needs no failed fetch.
    #[must_use]
    pub fn has_backlog(&self, now: Timestamps) -> bool {
        self.may_have_records(now) && self.has_due(now)
    }

    /// Like [`Self::has_backlog`], even if the records cannot be delivered at this moment.
    #[must_use]
    pub fn has_due(&self, now: Timestamps) -> bool {
        let has_unread = self.deliverable_end() < self.visible_end && self.has_room_for_keys();
        let has_due = self.next_due().is_some_and(|(at, _)| at <= now.wall_ms);
        let has_records = self.next_offset() < self.deliverable_end() || has_unread || has_due;
        has_records && !self.config.is_paused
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
        let mut at = self.delayed.next_at().min(self.leased.next_at());
        if !self.may_have_records(now) {
            at = at.min(self.idle_until);
        }
        self.next_expiry_ms
            .min(self.store_leases_ms)
            .min(now.now_ms.saturating_add_signed(at.saturating_sub(now.wall_ms)))
    }

    pub fn handle_timeout(&mut self, now: Timestamps) {
        if now.now_ms >= self.next_expiry_ms {
            self.expire_locks(now);
            self.changed();
        }
        if now.now_ms >= self.store_leases_ms {
            self.store_leases();
        }
        if now.wall_ms >= self.leased.next_at() {
            self.expire_leases(now.wall_ms);
            self.changed();
        }
        if now.wall_ms >= self.delayed.next_at() {
            for (offsets, (attempts, _)) in self.delayed.take_due(now.wall_ms) {
                self.offer(offsets, attempts);
            }
            self.changed();
        }
    }

    /// Shortens the retries that are more than their whole delay away, since the clock or the settings have changed.
    pub fn limit_retries(&mut self, now: Timestamps) {
        let latest = |attempts: Attempts| self.config.retry_at(attempts.count, now.wall_ms);
        let mut late = Vec::new();
        for (offsets, &(attempts, at)) in self.delayed.within(ALL) {
            if attempts.count > 0 && Some(at) > latest(attempts) {
                let parts = self.notes.covering(offsets).into_iter().filter(|(_, note)| !note.has_own_time);
                late.extend(parts.map(|(offsets, _)| (offsets, attempts, latest(attempts))));
            }
        }
        for (offsets, attempts, at) in late {
            self.delayed.take(offsets.clone(), |_| true);
            self.delay(offsets, attempts, at);
        }
        self.changed();
    }

    #[must_use]
    pub fn needs_refill(&self) -> bool {
        self.schedule.needs_refill()
    }

    /// Reads the times of further delayed records. Returns false if the log cannot be read now.
    pub fn refill(&mut self, log: &mut impl Log) -> bool {
        let has_read = self.schedule.refill(log, STEP_BYTES, &self.notes);
        self.is_touched |= self.schedule.is_empty();
        if let Some(lost) = self.schedule.lost.take() {
            self.record_removal(lost);
            self.forget_keys();
            self.recount();
        }
        self.changed();
        has_read
    }

    /// The records for which the driver must write dead letters, and then call [`Self::archive`].
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetters> {
        self.archiving.within(ALL).flat_map(|(offsets, &(delivery_count, cause))| {
            let parts = self.notes.covering(offsets).into_iter();
            parts.map(move |(offsets, note)| DeadLetters {
                offsets,
                delivery_count,
                cause,
                reason: note.reason,
            })
        })
    }

    pub fn archive(&mut self, offsets: Range<Offset>) {
        for (offsets, _) in self.archiving.take(offsets, |_| true) {
            self.dead += len(&offsets);
            self.end_notes(offsets.clone());
            self.dirty.insert(offsets);
        }
        self.changed();
    }

    #[must_use]
    pub const fn has_dead_letters(&self) -> bool {
        self.archiving.records() > 0 || !self.removed.is_empty()
    }

    /// True while records await their acknowledgements or their dead letters.
    #[must_use]
    pub fn has_pending(&self) -> bool {
        self.running_records() + self.overdue.records() > 0 || self.has_dead_letters()
    }

    fn running_records(&self) -> i64 {
        self.acquired.records() + self.leased.records()
    }

    /// The locked and the leased records.
    fn running(&self) -> impl Iterator<Item = Range<Offset>> {
        let locked = self.acquired.within(ALL).map(|(offsets, _)| offsets);
        locked.chain(self.leased.within(ALL).map(|(offsets, _)| offsets))
    }

    fn first_running_from(&self, offset: Offset) -> Option<Offset> {
        self.acquired.first_from(offset).into_iter().chain(self.leased.first_from(offset)).min()
    }

    fn waiting_records(&self) -> i64 {
        self.available.records() + self.behind_key.records() + self.delayed.records()
    }

    /// Removes the waiting records within `offsets`, and returns them in ascending order.
    fn take_waiting(&mut self, offsets: Range<Offset>) -> Vec<(Range<Offset>, Attempts)> {
        let mut taken = self.available.take(offsets.clone(), |_| true);
        taken.extend(self.behind_key.take(offsets.clone(), |_| true));
        taken.extend(
            self.delayed.take(offsets, |_| true).into_iter().map(|(own, (attempts, _))| (own, attempts)),
        );
        taken.sort_unstable_by_key(|(own, _)| own.start);
        taken
    }

    /// Follows the removal of records that will never be delivered again.
    fn settle(&mut self, offsets: Range<Offset>) {
        self.end_notes(offsets.clone());
        self.stop_delivering(offsets);
    }

    fn stop_delivering(&mut self, offsets: Range<Offset>) {
        self.overdue.take(offsets.clone(), |lock| !lock.has_succeeded);
        if let Some(keys) = &mut self.keys {
            keys.unwritten.insert(offsets.clone());
        }
        self.dirty.insert(offsets);
    }

    fn change_notes(&mut self, offsets: Range<Offset>, change: impl Fn(Note) -> Note) {
        for (own, note) in self.notes.covering(offsets) {
            let changed = change(note.clone());
            if changed != note {
                self.notes.set(own.clone(), changed);
                self.dirty_notes.insert(own);
            }
        }
    }

    /// The schedule would take a withdrawn record again, so that mark stays until the start offset has passed it.
    fn end_notes(&mut self, offsets: Range<Offset>) {
        if self.notes.ranges() > 0 {
            let is_needed = offsets.end > self.passed;
            self.change_notes(offsets, |note| Note {
                is_withdrawn: note.is_withdrawn && is_needed,
                ..Note::default()
            });
        }
    }

    const fn touch_details(&mut self) {
        self.are_details_dirty = true;
        self.is_touched = true;
    }

    fn delay(&mut self, offsets: Range<Offset>, attempts: Attempts, at: Option<TimestampMs>) {
        self.sweep_if_skipped(&offsets);
        self.dirty.insert(offsets.clone());
        self.stop_running(&offsets);
        match at {
            None => self.offer(offsets, attempts),
            Some(at) => self.delayed.insert(offsets, (attempts, at)),
        }
    }

    fn give_up(&mut self, offsets: Range<Offset>, count: i16, cause: Cause) {
        self.counters.given_up[cause as usize] += len(&offsets);
        if self.config.dead_letter_topic.is_some()
            && (cause != Cause::Expired || self.config.expires_to_dead_letters)
        {
            self.stop_delivering(offsets.clone());
            self.archiving.insert(offsets, (count, cause));
        } else {
            self.dead += len(&offsets);
            self.settle(offsets);
        }
    }

    /// Gives the lock a new deadline.
    fn lock(&mut self, offsets: Range<Offset>, lock: Lock, now: Timestamps) {
        // Rounding lets the locks of one moment expire in one pass.
        let deadline_ms =
            now.now_ms.saturating_add_signed(self.config.lock_duration_ms.into()).next_multiple_of(16);
        self.next_expiry_ms = self.next_expiry_ms.min(deadline_ms);
        self.acquired.insert(offsets, Lock { deadline_ms, ..lock });
    }

    /// The limit on keys bounds the ranges behind them, which are therefore left out.
    fn ranges(&self) -> usize {
        let running = self.acquired.ranges() + self.leased.ranges();
        self.available.ranges() + running + self.delayed.ranges() + self.archiving.ranges()
    }

    /// Ends every event, after which an acquisition may succeed again.
    fn changed(&mut self) {
        self.idle_until = TimestampMs::MIN;
        // The start offset then has to skip each returned job only once.
        self.floor = if self.notes.has_returned() { self.start_offset() } else { 0 };
        self.update_charge();
        if cfg!(debug_assertions) && self.ranges() + self.behind_key.ranges() <= MAX_CHECKED_RANGES {
            self.check();
        }
    }

    fn update_charge(&mut self) {
        let ranges = self.ranges() + self.behind_key.ranges() + self.overdue.ranges() + self.dirty.len();
        let key_bytes = self.keys.as_ref().map_or(0, Keys::memory_bytes);
        let time_bytes = self.schedule.memory_bytes()
            + self.delayed.memory_bytes()
            + self.leased.memory_bytes()
            + self.census.memory_bytes();
        self.charge.set(ranges * RANGE_BYTES + key_bytes + time_bytes + self.notes.memory_bytes());
    }

    fn check(&self) {
        let tracked = self.tracked(ALL);
        assert!(tracked.is_sorted_by(|a, b| a.0.end <= b.0.start), "a record has two states");
        assert!(
            tracked.last().is_none_or(|(last, _)| last.end <= self.end_offset),
            "a record is beyond the end"
        );
        assert!(self.deliverable_end() <= self.end_offset, "the keys are ahead of the records");
        assert!(
            self.overdue.within(ALL).all(|(offsets, _)| self.acquired.within(offsets).next().is_none()),
            "a record has two owners"
        );
        let counted = self.waiting_records() + self.running_records() + self.archiving.records();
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
            self.delayed.within(ALL).all(|(_, (_, at))| *at >= self.delayed.next_at()),
            "a retry has no timer"
        );
        assert!(
            self.leased.within(ALL).all(|(_, (_, until))| *until >= self.leased.next_at()),
            "a lease has no timer"
        );
        for (returned, _) in self.notes.returned(ALL) {
            let unfinished: i64 =
                self.tracked(returned.clone()).iter().map(|(offsets, _)| len(offsets)).sum();
            assert_eq!(unfinished, len(&returned), "a finished job keeps its letter");
        }
    }
}
