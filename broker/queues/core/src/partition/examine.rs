//! Finds the next available record. On the way, it defers the records that are not due and ends those that must not be
//! delivered.

use super::census::Span;
use super::ranges::{ALL, len};
use super::{Attempts, SharePartition, Wait};
use crate::log::RecordInfo;
use crate::memory::GROWTH_PERCENT;
use crate::{Cause, Log, LogBatch, Lookup};
use ottla_types::{Offset, TimestampMs};
use std::ops::Range;
use std::sync::Arc;

/// Acknowledgements and administrators can split the ranges into this many more than [`crate::Config::max_ranges`].
const SPLIT_RANGES: usize = 16_384;
/// A share-partition may have this many ranges even if its group lacks memory.
const GUARANTEED_RANGES: usize = 32;

impl SharePartition {
    pub(super) fn has_room(&self) -> bool {
        let ranges = self.ranges() + self.schedule.blocks();
        self.ranges().max(self.notes.ranges()) < self.config.max_ranges
            && (ranges < GUARANTEED_RANGES || self.charge.account.may_grow(GROWTH_PERCENT))
    }

    pub(super) const fn max_split_ranges(&self) -> usize {
        self.config.max_ranges + SPLIT_RANGES
    }

    /// Whether the records that were never delivered have to wait until others have finished.
    #[must_use]
    pub fn is_full(&self) -> bool {
        let will_shrink = self.running_records() + self.delayed.records() + self.archiving.records() > 0;
        !self.has_room() && (will_shrink || self.available.records() == 0)
    }

    /// With an order per key, the schedule may have the record for which all others wait.
    pub(super) fn next_due(&self) -> Option<(TimestampMs, Offset)> {
        let next = self.schedule.next_due().filter(|(_, offset)| self.notes.letter_at(*offset).is_none());
        next.filter(|_| self.ranges() < self.config.max_ranges || self.keys.is_some())
    }

    /// The schedule's cursor covers all records with a header, so these are read until it is empty, whatever the
    /// topic's setting.
    pub(super) const fn reads_delays(&self) -> bool {
        self.config.reads_delay_headers || !self.schedule.is_empty()
    }

    /// The time for which an examined record waits in the schedule.
    pub(super) fn scheduled_at(&self, record: &RecordInfo) -> Option<TimestampMs> {
        let at = record.deliver_at.filter(|at| self.schedule.covers((*at, record.offset)))?;
        (!self.notes.is_withdrawn(record.offset)).then_some(at)
    }

    /// The schedule shrinks only through this call, so it does not depend on the memory quota.
    pub(super) fn admit_due(&mut self, wanted: usize, now: TimestampMs) {
        let Some((_, next)) = self.next_due() else { return };
        let ranges_ahead = self.available.within(0..next.min(self.deliverable_end())).take(wanted).count();
        for _ in ranges_ahead..wanted {
            if !self.admit_next(now) {
                return;
            }
        }
    }

    /// Returns false if no scheduled record is due.
    pub(super) fn admit_next(&mut self, now: TimestampMs) -> bool {
        // After an offset reset, a job can return while its offset is scheduled again. The one then waits for the other.
        if self.schedule.next_due().is_some_and(|(_, offset)| self.notes.letter_at(offset).is_some()) {
            return false;
        }
        let Some(offset) = self.schedule.pop_due(now) else { return false };
        self.delay(offset..offset + 1, Attempts::default(), None);
        true
    }

    /// Returns the batch of the first available record with the end of its use, or `None` after one step towards it.
    pub(super) fn next_batch(
        &mut self,
        log: &mut impl Log,
        now: TimestampMs,
    ) -> Result<Option<(Arc<LogBatch>, Offset)>, Wait> {
        let offset = self.next_offset();
        if offset >= self.deliverable_end() {
            return self.advance(log, now).map(|()| None);
        }
        match self.look_up(log, offset)? {
            (Lookup::Batch(batch), end) => Ok(Some((batch, end))),
            (missing, end) => {
                self.miss(&missing, offset..end);
                Ok(None)
            }
        }
    }

    /// Ends the waiting records that a lookup has not found.
    pub(super) fn miss(&mut self, lookup: &Lookup, offsets: Range<Offset>) {
        if matches!(lookup, Lookup::Gap { .. }) && self.notes.letter_at(offsets.start).is_none() {
            self.close_gap(offsets, 0);
        } else {
            self.lose(offsets);
        }
    }

    /// Moves [`Self::deliverable_end`] by at most one batch.
    pub(super) fn advance(&mut self, log: &mut impl Log, now: TimestampMs) -> Result<(), Wait> {
        if !self.has_room_for_keys() {
            return Err(Wait::Pause);
        }
        if self.deliverable_end() < self.end_offset {
            return self.read_keys(log);
        }
        if !self.has_room() {
            return Err(Wait::Pause);
        }
        let lookup = log.batch_at(self.end_offset);
        let offsets = self.end_offset..Wait::end_of(&lookup)?;
        if let Lookup::Deleted { end } = lookup {
            self.follow_log_start(end);
            return Ok(());
        }
        self.available.insert(offsets.clone(), Attempts::default());
        self.end_offset = offsets.end;
        // The gaps that the log had before the subscription were never jobs.
        let first_job = self.origin.log_end_offset;
        if offsets.start == self.census.end_offset {
            self.census.pass(&lookup, &offsets, self.config.reads_delay_headers, &self.notes, now);
        } else {
            self.census.subtract_examined(Span::of(&lookup, &offsets, &self.config, first_job));
        }
        if let Lookup::Batch(batch) = lookup {
            self.defer(&batch, &offsets, now);
            self.retire(&batch, offsets, first_job, now);
        } else {
            self.close_gap(offsets, first_job);
        }
        Ok(())
    }

    /// Moves records that are not due to the schedule.
    fn defer(&mut self, batch: &LogBatch, offsets: &Range<Offset>, now: TimestampMs) {
        if !self.reads_delays() {
            return;
        }
        let mut deferred: Vec<Range<Offset>> = Vec::new();
        for &RecordInfo { offset, deliver_at, .. } in batch.jobs(offsets) {
            if deliver_at.is_some_and(|at| self.schedule.push((at, offset), now)) {
                match deferred.last_mut() {
                    Some(last) if last.end == offset => last.end += 1,
                    _ => deferred.push(offset..offset + 1),
                }
            } else if deliver_at > Some(now) {
                // The cursor is ahead of the clock, which has been set back.
                self.available.remove(offset..offset + 1);
                self.delay(offset..offset + 1, Attempts::default(), deliver_at);
            }
        }
        for offsets in deferred {
            self.available.remove(offsets.clone());
            self.dirty.insert(offsets);
        }
    }

    /// Ends the waiting records within `offsets` that are no jobs, have expired or were compacted, and delays the
    /// reopened ones that are not due. Returns whether there were any.
    pub(super) fn retire(
        &mut self,
        batch: &LogBatch,
        offsets: Range<Offset>,
        first_job: Offset,
        now: TimestampMs,
    ) -> bool {
        let before = (self.waiting_records(), self.delayed.records());
        let may_be_early = self.config.reads_delay_headers && self.reopened().contains(&offsets.start);
        let reads_records = may_be_early || self.config.has_expiry() || !self.config.selector.selects_all();
        if !batch.may_have_had_jobs {
            self.skip(offsets);
        } else if (batch.is_compacted() || reads_records)
            && let Some(records) = batch.infos(&offsets)
        {
            let mut next = offsets.start;
            for record in records {
                self.close_gap(next..record.offset, first_job);
                next = record.offset + 1;
                match self.config.expires_at(record) {
                    _ if !record.is_selected => self.filter_out(record.offset),
                    Some(at) if now > at => self.expire(record),
                    Some(at) => self.survey.sweep_after(at),
                    None => {}
                }
                if may_be_early && record.deliver_at > Some(now) {
                    self.delay_reopened(record);
                }
            }
            self.close_gap(next..offsets.end, first_job);
        }
        (self.waiting_records(), self.delayed.records()) != before
    }

    fn filter_out(&mut self, offset: Offset) {
        let before = self.waiting_records();
        self.skip(offset..offset + 1);
        if self.config.has_notes {
            self.filtered += before - self.waiting_records();
        }
    }

    /// The schedule takes records only in the order of their offsets, so a reopened one waits like a retry.
    fn delay_reopened(&mut self, record: &RecordInfo) {
        let offsets = record.offset..record.offset + 1;
        if self.reopened().contains(&record.offset) && !self.notes.is_withdrawn(record.offset) {
            let mut early = self.available.take(offsets.clone(), |attempts| *attempts == Attempts::default());
            early.extend(self.behind_key.take(offsets, |attempts| *attempts == Attempts::default()));
            for (offsets, attempts) in early {
                self.delay(offsets, attempts, record.deliver_at);
            }
        }
    }

    fn close_gap(&mut self, offsets: Range<Offset>, first_job: Offset) {
        if !offsets.is_empty() {
            self.skip(offsets.start..offsets.end.min(first_job.max(self.reopened().end)));
            self.lose(offsets);
        }
    }

    fn skip(&mut self, offsets: Range<Offset>) {
        for (offsets, _) in self.take_waiting(offsets) {
            self.settle(offsets);
        }
    }

    fn expire(&mut self, record: &RecordInfo) {
        for (offsets, attempts) in self.take_waiting(record.offset..record.offset + 1) {
            self.give_up(offsets.clone(), attempts.count, Cause::Expired);
            if record.is_letter_of_expiry {
                // Dead-letter topics that form a cycle would pass it on forever, without any consumer seeing it.
                self.archive(offsets);
            }
        }
    }

    /// The first range of available records, as far as it can be delivered before `end`.
    pub(super) fn first_range_before(&self, end: Offset) -> Option<(Range<Offset>, Attempts)> {
        let (own, attempts) = self.available.within(ALL).next()?;
        let offsets = own.start..own.end.min(end).min(self.deliverable_end());
        (len(&offsets) > 0).then_some((offsets, *attempts))
    }
}
