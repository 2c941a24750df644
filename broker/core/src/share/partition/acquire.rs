//! Locks records for a member, lowest offset first. Records that must not be delivered are finished on the way.

use super::ranges::{ALL, len};
use super::{STEP_BYTES, SharePartition};
use crate::group::Timestamps;
use crate::share::log::RecordTimes;
use crate::share::{Cause, Log, LogBatch, Lookup};
use ottla_types::{Offset, TimestampMs};
use std::ops::Range;
use std::sync::Arc;

/// No new records are taken from the log or the schedule at this many unfinished ranges.
const MAX_RANGES: usize = 16_384;
/// The same holds from this percentage of the memory quota, except for a share-partition that uses almost none.
const GROWTH_PERCENT: usize = 85;
const GUARANTEED_BYTES: usize = 2 << 10;
/// As in Kafka, a first retry is never slowed down.
const MIN_THROTTLED_COUNT: i16 = 2;
/// The pause after an obstacle whose end is not reported.
const PAUSE_MS: i64 = 50;

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub max_records: i64,
    /// If false, `max_records` is exceeded to complete a batch.
    pub is_exact: bool,
    pub max_bytes: usize,
    /// The preferred length of an [`Acquired`] range.
    pub batch_size: i64,
    /// The response is still empty, so one batch may exceed `max_bytes`.
    pub is_first: bool,
    /// The members that fetch from this share-partition. Each gets at most its part of the locks at once.
    pub members: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquired {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
}

#[derive(Debug, Default)]
pub struct Grant {
    pub acquired: Vec<Acquired>,
    pub records: i64,
    /// The size of the batches before they are cut.
    pub bytes: usize,
    /// The response must contain nothing else, because this is the record's last delivery.
    pub is_alone: bool,
    batches: Vec<(Arc<LogBatch>, Range<Offset>)>,
}

impl Grant {
    /// The record batches for the response.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.batches.iter().for_each(|(batch, offsets)| batch.write_within(offsets, &mut out));
        out
    }

    fn has(&self, batch: &LogBatch) -> bool {
        self.batches.last().is_some_and(|(last, _)| last.offsets() == batch.offsets())
    }

    fn add(&mut self, batch: Arc<LogBatch>, new: Acquired, batch_size: i64) {
        self.records += len(&new.offsets);
        match (self.has(&batch), self.batches.last_mut()) {
            (true, Some((_, offsets))) => offsets.end = new.offsets.end,
            _ => {
                self.bytes += batch.batch.bytes.len();
                self.batches.push((batch, new.offsets.clone()));
            }
        }
        let continues = |last: &Acquired| {
            (last.offsets.end, last.delivery_count) == (new.offsets.start, new.delivery_count)
        };
        match self.acquired.last_mut() {
            Some(last) if continues(last) && len(&last.offsets) < batch_size => {
                last.offsets.end = new.offsets.end
            }
            _ => self.acquired.push(new),
        }
    }
}

impl SharePartition {
    /// The work of a call is bounded, so an empty grant is final only unless [`Self::may_have_records`].
    pub fn acquire(
        &mut self,
        member: &Arc<str>,
        limits: Limits,
        log: &mut impl Log,
        now: Timestamps,
    ) -> Grant {
        self.handle_timeout(now);
        self.admit_due(limits.max_records, now.wall_ms);
        let mut grant = Grant::default();
        let filled = self.fill(&mut grant, limits, log, now.wall_ms);
        for Acquired { offsets, delivery_count } in &grant.acquired {
            self.lock(offsets.clone(), member, *delivery_count, now);
        }
        self.counters.delivered += grant.records;
        self.changed();
        if let Err(until) = filled {
            self.idle_until = until;
        }
        grant
    }

    /// Fails with the time until which nothing is left for other members.
    fn fill(
        &mut self,
        grant: &mut Grant,
        limits: Limits,
        log: &mut impl Log,
        now: TimestampMs,
    ) -> Result<(), TimestampMs> {
        let part = (self.config.max_locks / limits.members.max(1) as i64).max(1);
        let mut room = part.min(self.config.max_locks - self.acquired.records());
        if room <= 0 {
            return Err(TimestampMs::MAX);
        }
        room = if limits.is_exact { room.min(limits.max_records) } else { room };
        let (mut examined_bytes, mut last_batch) = (0, None);
        while grant.records < room.min(limits.max_records)
            && !grant.is_alone
            && examined_bytes < STEP_BYTES + grant.bytes
        {
            let Some(batch) = self.next_batch(log, now)? else { continue };
            if last_batch.replace(batch.offsets()) != Some(batch.offsets()) {
                examined_bytes += batch.memory_bytes();
            }
            let Some((mut offsets, &count)) = self.available.within(batch.offsets()).next() else { continue };
            let is_empty = limits.is_first && grant.records == 0;
            let is_last = count >= MIN_THROTTLED_COUNT && count + 1 >= self.config.delivery_limit;
            let fits = grant.has(&batch) || grant.bytes + batch.batch.bytes.len() <= limits.max_bytes;
            room = room.min(if is_last { 1 } else { self.throttle(count, &batch).unwrap_or(room) });
            if grant.records >= room || !is_empty && (is_last || !fits) {
                break;
            }
            offsets.end = offsets.end.min(offsets.start + room - grant.records);
            if !self.retire(&batch, offsets.start, count, offsets.end, now) {
                self.available.remove(offsets.clone());
                if count > 0 && self.throttle(count, &batch).is_none() {
                    self.retry_records = grant.records + len(&offsets);
                }
                grant.add(batch, Acquired { offsets, delivery_count: count + 1 }, limits.batch_size);
                grant.is_alone = is_last;
            }
        }
        Ok(())
    }

    /// From half of the delivery limit, each attempt has half as many records, which singles out a poison record.
    fn throttle(&self, count: i16, batch: &LogBatch) -> Option<i64> {
        let excess = count - ((self.config.delivery_limit + 1) / 2).max(MIN_THROTTLED_COUNT);
        (excess >= 0).then(|| (self.retry_records.max(len(&batch.offsets())) >> (excess + 1).min(31)).max(1))
    }

    fn has_room(&self) -> bool {
        self.ranges() < MAX_RANGES
            && (self.charge.bytes() < GUARANTEED_BYTES || self.charge.quota.is_below(GROWTH_PERCENT))
    }

    /// The schedule shrinks only through this call, so it does not depend on the memory quota.
    fn admit_due(&mut self, wanted: i64, now: TimestampMs) {
        for _ in self.available.ranges().saturating_sub(1) as i64..wanted.min(self.config.max_locks) {
            let Some(offset) = (self.ranges() < MAX_RANGES).then(|| self.schedule.pop_due(now)).flatten()
            else {
                return;
            };
            self.available.insert(offset..offset + 1, 0);
            self.dirty.insert(offset..offset + 1);
        }
    }

    /// Finds the batch of the first available record, or examines a new one. Returns `None` after a gap.
    fn next_batch(
        &mut self,
        log: &mut impl Log,
        now: TimestampMs,
    ) -> Result<Option<Arc<LogBatch>>, TimestampMs> {
        let (offset, pause) = (self.next_offset(), now + PAUSE_MS);
        let is_new = offset == self.end_offset;
        let due = |this: &Self| {
            this.schedule
                .next_due()
                .filter(|_| is_new && this.ranges() < MAX_RANGES)
                .unwrap_or(TimestampMs::MAX)
        };
        // Acknowledgements can split the available ranges further, so at last only the oldest record is retried.
        let is_fragmented =
            self.ranges() >= 2 * MAX_RANGES && self.delayed.first_offset().is_some_and(|it| it < offset);
        if is_new && !self.has_room() || is_fragmented {
            return Err(due(self).min(pause));
        }
        let (end, batch) = match log.batch_at(offset) {
            Lookup::Pending => return Err(due(self)),
            Lookup::Failed => return Err(pause),
            Lookup::Gap { end } => (end, None),
            Lookup::Batch(batch) => (batch.offsets().end, Some(batch)),
        };
        if is_new {
            self.available.insert(offset..end, 0);
            self.end_offset = end;
        }
        match &batch {
            Some(batch) if batch.is_deliverable && is_new => self.defer(batch, offset..end, now),
            Some(batch) if batch.is_deliverable => {}
            _ => self.finish(offset..end.min(self.end_offset)),
        }
        Ok(batch)
    }

    /// Moves records that are not due to the schedule. Its cursor covers all records with a header, so these are
    /// read until it is empty, whatever the topic's setting.
    fn defer(&mut self, batch: &LogBatch, offsets: Range<Offset>, now: TimestampMs) {
        if !self.config.reads_delay_headers && self.schedule.is_empty() {
            return;
        }
        let mut deferred = 0..0;
        for &RecordTimes { offset, deliver_at, .. } in batch.times(&offsets).unwrap_or_default() {
            if deliver_at.is_some_and(|at| self.schedule.push((at, offset), now)) {
                if deferred.end != offset {
                    self.finish(std::mem::replace(&mut deferred, offset..offset));
                }
                deferred.end += 1;
            } else if deliver_at > Some(now) {
                // The cursor is ahead of the clock, which has been set back.
                self.available.remove(offset..offset + 1);
                self.delay(offset..offset + 1, 0, deliver_at);
            }
        }
        self.finish(deferred);
    }

    /// Finishes the compacted and the expired records of the available range at `start`, up to `end` and for as long
    /// as they continue after it. Returns whether there were any.
    fn retire(&mut self, batch: &LogBatch, start: Offset, count: i16, end: Offset, now: TimestampMs) -> bool {
        if !batch.is_compacted() && self.config.ttl_ms.is_none() && !self.config.reads_ttl_headers {
            return false;
        }
        let rest =
            start..self.available.within(ALL).next().map_or(end, |(own, _)| own.end.min(batch.offsets().end));
        let Some(records) = batch.times(&rest) else { return false };
        let (before, mut next) = (self.available.records(), start);
        for record in records {
            self.finish(next..record.offset);
            next = record.offset + 1;
            if self.has_expired(record, now) {
                self.available.remove(record.offset..next);
                self.give_up(record.offset..next, count, Cause::Expired);
                if record.is_letter_of_expiry {
                    // Dead-letter topics that form a cycle would pass it on forever, without any consumer seeing it.
                    self.archive(record.offset..next);
                }
            } else if next >= end {
                return self.available.records() < before;
            }
        }
        self.finish(next..rest.end);
        self.available.records() < before
    }

    fn has_expired(&self, record: &RecordTimes, now: TimestampMs) -> bool {
        let ttl_ms = record
            .ttl_ms
            .filter(|_| self.config.reads_ttl_headers)
            .into_iter()
            .chain(self.config.ttl_ms)
            .min();
        let due = record.timestamp.max(record.deliver_at.unwrap_or(-1));
        due >= 0 && ttl_ms.is_some_and(|ttl_ms| now > due.saturating_add(ttl_ms))
    }

    /// Finishes those of the records that are available.
    fn finish(&mut self, offsets: Range<Offset>) {
        if !offsets.is_empty() {
            self.available.remove(offsets.clone());
            self.dirty.insert(offsets);
        }
    }
}
