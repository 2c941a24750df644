//! Leases records to SQS workers (decision 0075).
//!
//! Such a worker has no session, and can answer hours later at another broker. A lease therefore has no holder, and is
//! stored with its end. No response waits for that write, so the next leader may lack a young lease. Every change
//! therefore also works on a job that looks as if it had not been delivered.

use super::locks::Lock;
use super::ranges::len;
use super::{Attempts, STEP_BYTES, SharePartition, Wait};
use crate::holder::LockKind;
use crate::log::Metered;
use crate::{Acquired, Cause, Grant, Log, LogBatch, Lookup};
use ottla_types::{Offset, TimestampMs, Timestamps};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;

/// A new lease waits this long for another write. A short job then needs only the write of its end.
const WRITE_DELAY_MS: u64 = 10;
/// Rounding lets the leases of one moment share a range.
const ROUNDING_MS: i64 = 16;
/// The followers of a record are found among this many waiting ones.
const LOOK_AHEAD_RECORDS: i64 = 1_000;
const TIMED_OUT: &str = "The visibility timeout has ended its last attempt.";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseLimits {
    pub max_records: i64,
    /// The first batch may be larger.
    pub max_bytes: usize,
    pub duration_ms: i64,
    /// A record is followed by the next ones of its key, as in a FIFO queue.
    pub takes_followers: bool,
}

impl LeaseLimits {
    pub const MAX_RECORDS: usize = 10;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseAction {
    /// Any delivery of a job can finish it.
    Finish,
    /// Ends the lease this many milliseconds from now.
    EndAfter(i64),
    /// Takes back a delivery that no worker has seen.
    Undo,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseOutcome {
    Done,
    /// The lease has ended, and the job waits or has another worker.
    Ended,
    /// The job is finished or dead.
    Gone,
    /// The job has not been found yet, so the change must be repeated.
    NotYet,
}

/// Records of one batch that could be leased next.
struct Candidate {
    batch: Arc<LogBatch>,
    offsets: Range<Offset>,
    attempts: Attempts,
}

impl SharePartition {
    #[must_use]
    pub fn leased_records(&self) -> i64 {
        self.leased.records()
    }

    /// The work of a call is bounded, so an empty grant is final only unless [`Self::has_due`].
    pub fn lease(&mut self, limits: LeaseLimits, log: &mut impl Log, now: Timestamps) -> Grant {
        self.handle_timeout(now);
        let mut grant = Grant::default();
        if self.config.is_paused {
            return grant;
        }
        self.admit_due(limits.max_records as usize, now.wall_ms);
        if limits.takes_followers {
            self.look_ahead(&mut Metered::new(log), now.wall_ms);
            if self.has_lease_of_unknown_key() {
                return grant;
            }
        }
        let filled = self.fill_leases(&mut grant, limits, &mut Metered::new(log), now);
        self.end_attempt(&grant, filled, now);
        grant
    }

    /// A new leader cannot tell yet which key such a lease holds back.
    fn has_lease_of_unknown_key(&self) -> bool {
        self.leased.first_from(self.deliverable_end()).is_some() && self.has_room_for_keys()
    }

    fn look_ahead(&mut self, log: &mut Metered<'_, impl Log>, now: TimestampMs) {
        while (self.available.records() + self.behind_key.records() < LOOK_AHEAD_RECORDS
            || self.has_lease_of_unknown_key())
            && log.bytes < STEP_BYTES
            && self.advance(log, now).is_ok()
        {}
    }

    fn fill_leases(
        &mut self,
        grant: &mut Grant,
        limits: LeaseLimits,
        log: &mut Metered<'_, impl Log>,
        now: Timestamps,
    ) -> Result<(), Wait> {
        let mut last = None;
        while grant.records < limits.max_records {
            if log.bytes >= STEP_BYTES + grant.bytes && !log.has_just_read(self.next_offset()) {
                break;
            }
            let Some(Candidate { batch, mut offsets, attempts }) = self.candidate(last.take(), log, now)?
            else {
                continue;
            };
            if self.must_hold_back(offsets.start) {
                return Err(Wait::Pause);
            }
            let fits = grant.has(&batch) || grant.bytes + batch.batch.bytes.len() <= limits.max_bytes;
            if grant.records > 0 && !(fits && grant.can_take(&batch)) {
                break;
            }
            let room = if limits.takes_followers { 1 } else { limits.max_records - grant.records };
            offsets.end = offsets.end.min(offsets.start + room);
            if self.retire(&batch, offsets.clone(), 0, now.wall_ms) {
                continue;
            }
            self.take_waiting(offsets.clone());
            self.begin_lease(offsets.clone(), attempts.count + 1, limits.duration_ms, now);
            last = limits.takes_followers.then_some(offsets.start);
            grant.add(batch, Acquired { offsets, delivery_count: attempts.count + 1 }, i64::MAX);
        }
        Ok(())
    }

    /// Prefers the follower of the `last` record. Returns `None` after one step towards a candidate.
    fn candidate(
        &mut self,
        last: Option<Offset>,
        log: &mut impl Log,
        now: Timestamps,
    ) -> Result<Option<Candidate>, Wait> {
        let follower = last.and_then(|last| self.keys.as_ref()?.follower_of(last));
        let waiting = follower.and_then(|offset| self.behind_key.within(offset..offset + 1).next());
        if let Some((offsets, &attempts)) = waiting
            && let (Lookup::Batch(batch), _) = self.look_up(log, offsets.start)?
        {
            return Ok(Some(Candidate { batch, offsets, attempts }));
        }
        let Some((batch, end)) = self.next_batch(log, now.wall_ms)? else { return Ok(None) };
        Ok(self.first_range_before(end).map(|(offsets, attempts)| Candidate { batch, offsets, attempts }))
    }

    fn begin_lease(&mut self, offsets: Range<Offset>, count: i16, duration_ms: i64, now: Timestamps) {
        let rounded = (now.wall_ms + duration_ms + ROUNDING_MS - 1) / ROUNDING_MS * ROUNDING_MS;
        let until = if duration_ms > 0 { rounded } else { now.wall_ms };
        self.overdue.remove(offsets.clone());
        self.delivered_end = self.delivered_end.max(offsets.end);
        self.leased.insert(offsets.clone(), (Attempts { count, interruptions: 0 }, until));
        self.new_leases.insert(offsets);
        self.store_leases_ms = self.store_leases_ms.min(now.now_ms + WRITE_DELAY_MS);
    }

    /// Makes the next write carry the new leases.
    pub(super) fn store_leases(&mut self) {
        self.dirty.extend(std::mem::take(&mut self.new_leases));
        self.store_leases_ms = u64::MAX;
    }

    pub(super) fn expire_leases(&mut self, now: TimestampMs) {
        for (offsets, (attempts, _)) in self.leased.take_due(now) {
            self.counters.lock_expired += len(&offsets);
            self.end_lease(offsets, attempts);
        }
    }

    /// The worker has chosen the time of the retry, so no backoff follows.
    fn end_lease(&mut self, offsets: Range<Offset>, attempts: Attempts) {
        let is_dead = self.is_at_limit(attempts);
        self.note_failure(&offsets, is_dead.then_some(TIMED_OUT), false, is_dead);
        if is_dead {
            return self.give_up(offsets, attempts.count, Cause::DeliveryLimit);
        }
        self.delay(offsets, Attempts { count: attempts.count.min(i16::MAX - 1), ..attempts }, None);
    }

    /// Applies a worker's change to delivery number `count` of a job. It counts once the next write is stored.
    pub fn change_lease(
        &mut self,
        offset: Offset,
        count: i16,
        action: LeaseAction,
        log: &mut impl Log,
        now: Timestamps,
    ) -> LeaseOutcome {
        self.handle_timeout(now);
        let record = offset..offset + 1;
        let outcome = match (self.track(offset, &mut Metered::new(log), now.wall_ms), action) {
            (Err(_), _) => LeaseOutcome::NotYet,
            (Ok(()), LeaseAction::Finish) => self.finish_leased(record),
            (Ok(()), LeaseAction::EndAfter(ms)) => self.move_lease(record, count, ms, now),
            (Ok(()), LeaseAction::Undo) => {
                for (own, (attempts, _)) in self.leased.take(record, |(own, _)| own.count == count) {
                    self.delay(own, Attempts { count: count - 1, ..attempts }, None);
                }
                LeaseOutcome::Done
            }
        };
        self.changed();
        outcome
    }

    /// Gives a job whose lease the previous leader has not stored an entry of its own.
    fn track(
        &mut self,
        offset: Offset,
        log: &mut Metered<'_, impl Log>,
        now: TimestampMs,
    ) -> Result<(), Wait> {
        while self.end_offset <= offset {
            if log.bytes >= STEP_BYTES {
                return Err(Wait::Pause);
            }
            self.advance(log, now)?;
        }
        let record = offset..offset + 1;
        if self.schedule.position().is_some_and(|position| position.first_offset <= offset)
            && self.tracked(record.clone()).is_empty()
            && let (Lookup::Batch(batch), _) = self.look_up(log, offset)?
            && let Some(info) = batch.jobs(&record).next()
        {
            self.unschedule(info)?;
        }
        Ok(())
    }

    fn finish_leased(&mut self, record: Range<Offset>) -> LeaseOutcome {
        let leased = self.leased.take(record.clone(), |_| true);
        let locked = self.acquired.take(record.clone(), |_| true);
        if leased.is_empty() && locked.is_empty() && self.take_waiting(record.clone()).is_empty() {
            return LeaseOutcome::Gone;
        }
        self.finish_succeeded(record);
        // A member that has taken the job meanwhile may still acknowledge it.
        for (own, lock) in locked {
            self.overdue.insert(own, Lock { kind: LockKind::Overdue, has_succeeded: true, ..lock });
        }
        LeaseOutcome::Done
    }

    fn move_lease(
        &mut self,
        record: Range<Offset>,
        count: i16,
        after_ms: i64,
        now: Timestamps,
    ) -> LeaseOutcome {
        if self.leased.take(record.clone(), |(own, _)| own.count == count).is_empty() {
            let ready = self.available.within(record.clone()).chain(self.behind_key.within(record.clone()));
            let retries = self.delayed.within(record.clone()).map(|(own, (attempts, _))| (own, attempts));
            let known_count = ready.chain(retries).next().map(|(_, attempts)| attempts.count);
            // A lower count means that the lease was lost with its leader.
            if known_count.is_none_or(|known| known >= count) {
                let is_running = self.first_running_from(record.start) == Some(record.start);
                return if is_running || known_count.is_some() {
                    LeaseOutcome::Ended
                } else {
                    LeaseOutcome::Gone
                };
            }
            self.take_waiting(record.clone());
        }
        if after_ms > 0 {
            self.begin_lease(record.clone(), count, after_ms, now);
            self.block_followers(&record);
            self.store_leases();
        } else {
            self.counters.released += 1;
            self.end_lease(record, Attempts { count, interruptions: 0 });
        }
        LeaseOutcome::Done
    }
}
