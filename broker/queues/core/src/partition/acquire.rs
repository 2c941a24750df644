//! Locks records for a member, lowest offset first.

use super::locks::Lock;
use super::ranges::len;
use super::{Attempts, STEP_BYTES, SharePartition, Wait};
use crate::holder::LockKind;
use crate::log::Metered;
use crate::{Acquired, Grant, Holder, Log, LogBatch, Need};
use ottla_types::{Offset, TimestampMs, Timestamps};
use std::sync::Arc;

/// As in Kafka, a first retry after a release is not slowed down.
const MIN_THROTTLED_COUNT: i16 = 2;
/// However many attempts a record has, a poison record is singled out from this one on.
const MAX_UNTHROTTLED_COUNT: i16 = 5;
/// The pause after an obstacle whose end is not reported.
const PAUSE_MS: i64 = 50;

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub max_records: i64,
    /// `max_records` is exceeded up to this number to complete a batch. With 0, only an isolated record is delivered.
    pub hard_max_records: i64,
    /// The member holds no record on any broker, and gets none elsewhere.
    pub is_isolated: bool,
    pub max_bytes: usize,
    /// The preferred length of an [`Acquired`] range.
    pub batch_size: i64,
    /// The response is still empty, so one batch may exceed `max_bytes`.
    pub is_first: bool,
    /// The members that fetch from this share-partition. Each gets at most its part of the locks at once.
    pub members: usize,
    /// The other members that wait for records now. Each gets its part of the backlog.
    pub idle_members: usize,
}

impl SharePartition {
    /// The work of a call is bounded, so an empty grant is final only unless [`Self::may_have_records`].
    pub fn acquire(
        &mut self,
        holder: &Arc<Holder>,
        limits: Limits,
        log: &mut impl Log,
        now: Timestamps,
    ) -> Grant {
        self.handle_timeout(now);
        let mut grant = Grant::default();
        if self.config.is_paused || self.acquired.records() >= self.config.max_locks {
            self.idle_until = TimestampMs::MAX;
            return grant;
        }
        // The timeout may just have expired a lock of this member, whose job is then still running.
        if holder.has(LockKind::Overdue) {
            grant.need = Some(Need::Room);
            return grant;
        }
        self.admit_due(limits.max_records.clamp(1, self.config.max_locks) as usize, now.wall_ms);
        let filled = self.fill(&mut grant, holder, limits, &mut Metered::new(log), now);
        self.end_attempt(&grant, filled, now);
        grant
    }

    pub(super) fn end_attempt(&mut self, grant: &Grant, filled: Result<(), Wait>, now: Timestamps) {
        self.counters.delivered += grant.records;
        self.changed();
        if let Err(wait) = filled {
            let has_no_record = self.next_offset() >= self.deliverable_end();
            let due = self.next_due().filter(|_| has_no_record).map_or(TimestampMs::MAX, |(at, _)| at);
            self.idle_until = if wait == Wait::Pause { due.min(now.wall_ms + PAUSE_MS) } else { due };
        }
    }

    /// Fails if nothing is left for other members either.
    fn fill(
        &mut self,
        grant: &mut Grant,
        holder: &Arc<Holder>,
        limits: Limits,
        log: &mut Metered<'_, impl Log>,
        now: Timestamps,
    ) -> Result<(), Wait> {
        let mut room = limits.hard_max_records.max(1).min(self.config.max_locks - self.acquired.records());
        while grant.records < room.min(limits.max_records) {
            // A batch that is larger than a step is still delivered by the call that has examined it.
            if log.bytes >= STEP_BYTES + grant.bytes && !log.has_just_read(self.next_offset()) {
                break;
            }
            let Some((batch, end)) = self.next_batch(log, now.wall_ms)? else { continue };
            let Some((mut offsets, attempts)) = self.first_range_before(end) else { continue };
            if self.must_hold_back(offsets.start) {
                return Err(Wait::Pause);
            }
            let is_empty = limits.is_first && grant.records == 0;
            let is_last = self.is_delivered_alone(attempts);
            let throttle = self.throttle(attempts.count, &batch);
            let fits = grant.has(&batch) || grant.bytes + batch.batch.bytes.len() <= limits.max_bytes;
            if grant.records == 0 {
                room = room.min(self.fair_part(limits));
            }
            if grant.records + len(&offsets) > limits.hard_max_records {
                room = room.min(limits.max_records);
            }
            room = room.min(if is_last { 1 } else { throttle.unwrap_or(room) });
            if grant.records >= room || !is_empty && (is_last || !fits) || !grant.can_take(&batch) {
                break;
            }
            offsets.end = offsets.end.min(offsets.start + room - grant.records);
            if self.retire(&batch, offsets.clone(), 0, now.wall_ms) {
                continue;
            }
            let kind =
                if is_last && attempts.interruptions > 0 { LockKind::Isolated } else { LockKind::Ordinary };
            grant.need = match kind {
                LockKind::Isolated if !limits.is_isolated => Some(Need::Isolation),
                LockKind::Ordinary if limits.hard_max_records == 0 => Some(Need::Room),
                _ => None,
            };
            if grant.need.is_some() {
                break;
            }
            self.available.remove(offsets.clone());
            self.overdue.remove(offsets.clone());
            self.delivered_end = self.delivered_end.max(offsets.end);
            self.lock(
                offsets.clone(),
                Lock { holder: holder.clone(), kind, attempts, deadline_ms: 0, has_succeeded: false },
                now,
            );
            grant.add(batch, Acquired { offsets, delivery_count: attempts.count + 1 }, limits.batch_size);
            grant.is_alone = is_last;
            if attempts.count > 0 && throttle.is_none() {
                self.retry_records = grant.records;
            }
        }
        Ok(())
    }

    fn fair_part(&self, limits: Limits) -> i64 {
        let of_locks = (self.config.max_locks / limits.members.max(1) as i64).max(1);
        if limits.idle_members == 0 {
            return of_locks;
        }
        let unexamined = if self.keys.is_some() { 0 } else { (self.visible_end - self.end_offset).max(0) };
        let backlog = (self.available.records() + unexamined).unsigned_abs();
        of_locks.min(backlog.div_ceil(limits.idle_members as u64 + 1) as i64)
    }

    /// Bounds the memory. Acknowledgements can split the ranges further, so at last only the oldest record is retried.
    pub(super) fn must_hold_back(&self, offset: Offset) -> bool {
        let is_fragmented = self.ranges() >= self.max_split_ranges()
            && self.delayed.first_offset().is_some_and(|first| first < offset);
        is_fragmented || offset >= self.delivered_end && self.is_full()
    }

    fn is_delivered_alone(&self, attempts: Attempts) -> bool {
        let is_last = attempts.count + 1 >= self.config.delivery_limit;
        is_last
            && (attempts.count >= MIN_THROTTLED_COUNT
                || attempts.interruptions > 0
                || self.config.has_job_rules)
    }

    /// From half of the delivery limit, each attempt has half as many records, which singles out a poison record.
    fn throttle(&self, count: i16, batch: &LogBatch) -> Option<i64> {
        let half = self.config.delivery_limit.saturating_add(1) / 2;
        let excess = count - half.clamp(MIN_THROTTLED_COUNT, MAX_UNTHROTTLED_COUNT);
        (excess >= 0).then(|| (self.retry_records.max(len(&batch.offsets())) >> (excess + 1).min(31)).max(1))
    }
}
