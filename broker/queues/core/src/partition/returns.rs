//! Takes back dead jobs, and the records that a subscription has skipped.
//!
//! A returned job is delivered at its own offset, with the content of its letter. It therefore needs neither the log
//! nor the start offset.

use super::ranges::ALL;
use super::{Attempts, SharePartition, Wait};
use crate::letter::job_of_record;
use crate::{Backlog, LetterRef, Log, Lookup, Note, OffsetReset, Receipt, Transfer, Vacancy};
use ottla_types::{Offset, TimestampMs, TopicIdPartition};
use std::ops::Range;

/// The receipts of dead-letter partitions that the group has used before these are forgotten.
const MAX_RECEIPTS: usize = 32;

impl SharePartition {
    /// Looks up the content of an examined record. Also returns the offset up to which the result holds.
    pub(crate) fn look_up(&self, log: &mut impl Log, offset: Offset) -> Result<(Lookup, Offset), Wait> {
        let Some(letter) = self.notes.letter_at(offset) else {
            let lookup = log.batch_at(offset);
            let end = Wait::end_of(&lookup)?;
            return Ok((lookup, self.notes.returned(offset..end).next().map_or(end, |(next, _)| next.start)));
        };
        let lookup = log.copy_of(offset, letter).unwrap_or_else(|| match log.batch_at(offset) {
            Lookup::Batch(batch) => job_of_record(&batch, offset, letter.at_ms)
                .map_or(Lookup::Gap { end: offset + 1 }, Lookup::Batch),
            other => other,
        });
        Wait::end_of(&lookup).map(|_| (lookup, offset + 1))
    }

    /// The returned jobs from `offset` on.
    pub fn returned_from(&self, offset: Offset) -> impl Iterator<Item = (Offset, LetterRef)> {
        let ranges = self.notes.returned(offset..Offset::MAX);
        ranges.flat_map(|(offsets, letter)| offsets.map(move |offset| (offset, letter)))
    }

    /// The first letter in this dead-letter partition from which a job may be read.
    #[must_use]
    pub fn first_letter_in(&self, id: TopicIdPartition) -> Option<Offset> {
        let own = self.notes.returned(ALL).filter(|(_, letter)| letter.id == id);
        own.map(|(offsets, letter)| offsets.start + letter.shift).min()
    }

    /// Lets the other jobs pass while the letters cannot be read.
    pub fn postpone_returned(&mut self, until: TimestampMs) {
        for (returned, _) in self.notes.returned(ALL) {
            for (offsets, attempts) in self.available.take(returned, |_| true) {
                self.delayed.insert(offsets, (attempts, until));
            }
        }
        self.changed();
    }

    fn is_finished(&self, offset: Offset) -> bool {
        let record = offset..offset + 1;
        offset < self.end_offset
            && self.tracked(record.clone()).is_empty()
            && !self.keys.as_ref().is_some_and(|keys| keys.has(&record))
    }

    /// Whether any of these jobs is about to be finished, since its letter may be written already.
    #[must_use]
    pub fn is_finishing(&self, offsets: &[Offset]) -> bool {
        offsets.iter().any(|offset| self.archiving.within(*offset..offset + 1).next().is_some())
    }

    #[must_use]
    pub fn vacancy(&self, offsets: &[Offset], log_start_offset: Offset) -> Vacancy {
        let mut unfinished: Vec<_> =
            offsets.iter().copied().filter(|offset| !self.is_finished(*offset)).collect();
        unfinished.sort_unstable();
        Vacancy { unfinished, log_start_offset }
    }

    /// Makes all jobs of a transfer due, or none. The result counts once the next write is stored.
    pub fn take_transfer(&mut self, transfer: &Transfer) -> bool {
        let Transfer { from, at_ms, jobs, .. } = transfer;
        let last = self.details.receipts.iter().find(|receipt| receipt.from == *from).copied();
        if let Some(last) = last.filter(|last| last.at_ms >= *at_ms) {
            return last.at_ms == *at_ms && last.is_taken;
        }
        let is_taken = jobs.is_sorted_by(|a, b| a.offset < b.offset)
            && jobs.iter().all(|job| self.is_finished(job.offset))
            && self.has_room()
            && self.has_room_for_keys();
        let receipts = &mut self.details.receipts;
        receipts.retain(|receipt| receipt.from != *from);
        receipts.insert(0, Receipt { from: *from, at_ms: *at_ms, is_taken });
        receipts.truncate(MAX_RECEIPTS);
        self.touch_details();
        if is_taken {
            self.take_back(transfer);
        }
        self.changed();
        is_taken
    }

    fn take_back(&mut self, transfer: &Transfer) {
        self.floor = self.start_offset();
        for job in &transfer.jobs {
            let offsets = job.offset..job.offset + 1;
            let letter =
                LetterRef { id: transfer.from, shift: job.letter_offset - job.offset, at_ms: transfer.at_ms };
            self.change_notes(offsets.clone(), |note| Note { letter: Some(letter), ..note });
            self.delivered_end = self.delivered_end.max(offsets.end);
        }
        self.insert_keys(&transfer.jobs);
        for job in &transfer.jobs {
            self.delay(job.offset..job.offset + 1, Attempts::default(), None);
        }
    }

    /// The first declaration decides whether the records before the subscription are jobs.
    pub(super) fn settle_backlog(&mut self, log_start_offset: Offset) {
        if self.details.backlog != Backlog::Skipped || !self.config.is_declared {
            return;
        }
        let skipped = log_start_offset..self.origin.start_offset.min(self.end_offset);
        self.details.backlog = Backlog::Settled;
        self.touch_details();
        if self.config.offset_reset != OffsetReset::Earliest || skipped.is_empty() {
            return;
        }
        self.details.backlog = Backlog::Reopened(skipped.end);
        self.origin.start_offset = skipped.start;
        // The coordinator has no ranges before the former start offset.
        self.dirty.insert(skipped.start..self.start_offset());
        self.floor = skipped.start;
        self.passed = skipped.start;
        for offsets in self.notes.not_returned(skipped) {
            self.available.insert(offsets, Attempts::default());
        }
        self.read_again();
    }

    /// The records that became jobs without being examined. Their gaps were never jobs, and their delays still count.
    pub(super) const fn reopened(&self) -> Range<Offset> {
        match self.details.backlog {
            Backlog::Reopened(end) => 0..end,
            Backlog::Settled | Backlog::Skipped => 0..0,
        }
    }
}
