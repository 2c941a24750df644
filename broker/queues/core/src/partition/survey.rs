//! Advances a share-partition without any fetch, so that its counts are true and its expired jobs get their letters.
//!
//! A survey examines the backlog while that takes little memory, and leaves the rest to the [`Census`].

use super::census::{Census, Span};
use super::ranges::len;
use super::{STEP_BYTES, SharePartition, Wait};
use crate::log::Metered;
use crate::{Log, Lookup};
use ottla_types::share::{DueJobs, RecordCounts};
use ottla_types::{Offset, TimestampMs};
use rangemap::RangeSet;
use std::ops::Range;

/// A survey examines no further records at this many available ranges, or at this many keys with a due job.
const MAX_AVAILABLE_RANGES: usize = if cfg!(test) { 6 } else { 256 };
const MAX_DUE_KEYS: i64 = 2_048;
/// The same holds once the group uses this percentage of the free memory.
const MEMORY_PERCENT: usize = 25;
/// Taking a record from the schedule is about as much work as reading this much of the log.
const ADMISSION_BYTES: usize = 256;
/// A sweep reads all waiting records again. The pause after it keeps its average rate at this value.
const SWEEP_BYTES_PER_MS: usize = if cfg!(test) { usize::MAX } else { 1 << 10 };
/// The pause also lasts this many times as long as the sweep, during which the schedule may have been read again.
const SWEEP_PAUSE_FACTOR: i64 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SurveyStep {
    Done,
    Continues,
    /// The log cannot be read now.
    Waits,
}

#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The end of the log when the last survey began, if its offsets may differ from its due jobs.
    target: Offset,
    has_result: bool,
    oldest_due_at: Option<TimestampMs>,
    /// A waiting record may have expired or vanished after this time.
    sweep_due_at: Option<TimestampMs>,
    /// During a sweep, this is the time at which it began.
    sweep_allowed_at: TimestampMs,
    /// These records were locked when they may have vanished.
    unswept: RangeSet<Offset>,
    /// Compaction may have removed scheduled records.
    pub is_schedule_stale: bool,
    /// The next offset of the sweep in progress, and the bytes that it has read.
    sweep: Option<(Offset, usize)>,
}

impl Survey {
    pub fn sweep_after(&mut self, at: TimestampMs) {
        self.sweep_due_at = Some(self.sweep_due_at.map_or(at, |earlier| earlier.min(at)));
    }
}

impl SharePartition {
    /// `is_dense` says that the log has neither transaction markers nor gaps.
    pub fn begin_survey(&mut self, is_dense: bool, now: TimestampMs) {
        let is_plain = is_dense && !self.config.reads_records() && self.schedule.is_empty();
        let has_reopened = self.reopened().contains(&self.start_offset());
        let survey = &mut self.survey;
        survey.target = if is_plain { 0 } else { self.visible_end };
        let can_lose_records =
            !is_dense || has_reopened || self.config.has_expiry() || !self.config.selector.filter.is_empty();
        if can_lose_records
            && now >= survey.sweep_allowed_at
            && survey.sweep_due_at.take_if(|at| now >= *at).is_some()
        {
            survey.sweep = Some((0, 0));
            survey.sweep_allowed_at = now;
            if std::mem::take(&mut survey.is_schedule_stale) {
                self.schedule.reload(self.end_offset);
                self.recount();
            }
        }
        if self.census.is_outdated(now) {
            self.recount();
        }
    }

    /// Makes the next survey read all unfinished records again.
    pub(super) fn doubt_records(&mut self) {
        self.recount();
        self.survey.sweep_after(0);
        self.survey.unswept = self.running().collect();
    }

    /// A sweep skips the locked and the scheduled records. This reports that some of them are waiting now.
    pub(super) fn sweep_if_skipped(&mut self, offsets: &Range<Offset>) {
        if self.config.has_expiry() || self.survey.unswept.overlaps(offsets) {
            self.survey.unswept.remove(offsets.clone());
            self.survey.sweep_after(0);
        }
    }

    /// Does a bounded part of the survey.
    pub fn continue_survey(&mut self, log: &mut impl Log, now: TimestampMs) -> SurveyStep {
        let log = &mut Metered::new(log);
        let mut step = Ok(SurveyStep::Continues);
        while step == Ok(SurveyStep::Continues) && log.bytes < STEP_BYTES {
            step = self.survey_batch(log, now);
        }
        self.changed();
        step.unwrap_or(SurveyStep::Waits)
    }

    fn may_look_ahead(&self) -> bool {
        let is_small = match self.keys {
            Some(_) => self.available.records() < MAX_DUE_KEYS,
            None => self.available.ranges() < MAX_AVAILABLE_RANGES,
        };
        is_small && self.charge.account.may_grow(MEMORY_PERCENT)
    }

    fn survey_batch(
        &mut self,
        log: &mut Metered<'_, impl Log>,
        now: TimestampMs,
    ) -> Result<SurveyStep, Wait> {
        let end = self.deliverable_end();
        let has_record = self.next_offset() < end;
        let is_wanted = if has_record {
            end < self.survey.target && self.may_look_ahead()
        } else {
            end < self.visible_end
        };
        if self.needs_refill() {
            self.refill(log).then_some(()).ok_or(Wait::Pause)?;
        } else if let Some((offset, bytes)) = self.survey.sweep {
            self.sweep(offset, bytes, log, now)?;
        } else if self.may_look_ahead() && self.admit_next(now) {
            log.bytes += ADMISSION_BYTES;
        } else if is_wanted && self.has_room() && self.has_room_for_keys() {
            self.advance(log, now)?;
        } else if self.census.end_offset < self.survey.target.min(self.visible_end) {
            self.count(log, now)?;
        } else if !has_record || self.confirm_first(log, now)? {
            self.survey.oldest_due_at = self.oldest_due_at(log, now)?;
            self.survey.has_result = true;
            return Ok(SurveyStep::Done);
        }
        Ok(SurveyStep::Continues)
    }

    fn sweep(
        &mut self,
        offset: Offset,
        bytes: usize,
        log: &mut Metered<'_, impl Log>,
        now: TimestampMs,
    ) -> Result<(), Wait> {
        let firsts = [
            self.available.first_from(offset),
            self.behind_key.first_from(offset),
            self.delayed.first_from(offset),
        ];
        let Some(start) =
            firsts.into_iter().flatten().min().filter(|_| self.ranges() < self.max_split_ranges())
        else {
            self.survey.sweep = None;
            let duration_ms = now - self.survey.sweep_allowed_at;
            self.survey.sweep_allowed_at =
                now + ((bytes / SWEEP_BYTES_PER_MS) as i64).max(SWEEP_PAUSE_FACTOR * duration_ms);
            return Ok(());
        };
        let bytes_before = log.bytes;
        let (lookup, end) = self.look_up(log, start)?;
        match lookup {
            Lookup::Batch(batch) => _ = self.retire(&batch, start..end, 0, now),
            missing => self.miss(&missing, start..end),
        }
        self.survey.sweep = Some((end, bytes + log.bytes - bytes_before));
        Ok(())
    }

    /// Starts the census again, and spares it the examined records if the schedule knows all their times.
    pub(super) fn recount(&mut self) {
        self.census = Census::starting_at(self.end_offset);
        if self.schedule.is_fully_cached() {
            self.schedule.cached().for_each(|(at, offset)| self.census.add_delayed(at, offset));
        } else if let Some(position) = self.schedule.position() {
            self.census.end_offset = position.first_offset;
        }
    }

    fn count(&mut self, log: &mut impl Log, now: TimestampMs) -> Result<(), Wait> {
        let start = self.census.end_offset;
        let is_examined = start < self.end_offset;
        // The notes of withdrawn jobs before the schedule may be gone.
        let is_behind = self.schedule.position().is_some_and(|position| start < position.first_offset);
        if is_examined && (is_behind || self.schedule.is_fully_cached()) {
            self.recount();
            return Ok(());
        }
        let lookup = log.batch_at(start);
        let offsets =
            start..Wait::end_of(&lookup)?.min(if is_examined { self.end_offset } else { Offset::MAX });
        self.census.pass(&lookup, &offsets, self.config.reads_delay_headers || is_examined, &self.notes, now);
        if !is_examined {
            self.census.add_unexamined(Span::of(&lookup, &offsets, &self.config, self.origin.log_end_offset));
        }
        Ok(())
    }

    /// Returns false if some of the first available records had to be retired.
    fn confirm_first(&mut self, log: &mut impl Log, now: TimestampMs) -> Result<bool, Wait> {
        let Some((batch, end)) = self.next_batch(log, now)? else { return Ok(false) };
        Ok(!self.retire(&batch, self.next_offset()..end, 0, now))
    }

    /// Only a delay makes a later record due earlier. The search for such a record is bounded.
    fn oldest_due_at(&self, log: &mut impl Log, now: TimestampMs) -> Result<Option<TimestampMs>, Wait> {
        let log = &mut Metered::new(log);
        let mut oldest = self.schedule.next_due().map(|(at, _)| at).filter(|at| *at <= now);
        for (mut rest, _) in self.available.within(0..self.deliverable_end()) {
            while !rest.is_empty() && log.bytes < STEP_BYTES {
                let (lookup, end) = self.look_up(log, rest.start)?;
                if let Lookup::Batch(batch) = lookup {
                    for record in batch.jobs(&(rest.start..rest.end.min(end))) {
                        let delay_end = record
                            .deliver_at
                            .filter(|_| self.config.reads_delay_headers)
                            .map(|at| at.min(now));
                        let due_at = record.timestamp.max(delay_end.unwrap_or(-1));
                        oldest = oldest.into_iter().chain((due_at >= 0).then_some(due_at)).min();
                        if delay_end.is_none() {
                            return Ok(oldest);
                        }
                    }
                }
                rest.start = end;
            }
        }
        Ok(oldest)
    }

    /// The jobs in the schedule and the unexamined ones: those whose delay has ended, and the others.
    fn untracked(&self, now: TimestampMs) -> (i64, i64) {
        let scheduled = self.schedule.position().map_or(0, |position| position.waiting);
        let all = scheduled + self.census.max_jobs_in(&(self.end_offset..self.visible_end), false);
        let knows_all_times = self.schedule.is_fully_cached() && self.census.end_offset <= self.end_offset;
        let delayed = if knows_all_times || self.census.end_offset < self.end_offset {
            self.schedule.known_to_wait(now)
        } else {
            self.census.delayed(now).min(all)
        };
        (all - delayed, delayed)
    }

    #[must_use]
    pub fn counts(&self, now: TimestampMs) -> RecordCounts {
        let (ready, delayed) = self.untracked(now);
        RecordCounts {
            available: self.available.records() + self.behind_key.records() + ready,
            in_flight: self.running_records(),
            delayed: self.delayed.records() + delayed,
            archiving: self.archiving.records() + self.removed.iter().map(|range| range.jobs).sum::<i64>(),
            dead: self.dead,
        }
    }

    #[must_use]
    pub fn due_jobs(&self, now: TimestampMs) -> DueJobs {
        let counts = self.counts(now);
        let end = self.deliverable_end();
        let deliverable: i64 = self.available.within(0..end).map(|(offsets, _)| len(&offsets)).sum();
        let lacks_keys = self.keys.is_some() && counts.available > deliverable + self.behind_key.records();
        let is_unread = !self.survey.has_result || self.census.end_offset < self.survey.target;
        let mut jobs = DueJobs::default();
        // Records beyond the keys that fit into the memory cannot start either.
        jobs.behind_key =
            if self.has_room_for_keys() { self.behind_key.records() } else { counts.available - deliverable };
        jobs.due = if self.config.is_paused { 0 } else { counts.available - jobs.behind_key };
        jobs.is_estimate = counts.available > 0 && is_unread || lacks_keys && self.has_room_for_keys();
        jobs.oldest_age_ms =
            if jobs.due == 0 { Some(0) } else { self.survey.oldest_due_at.map(|at| (now - at).max(0)) };
        jobs.initial_offset = Some(self.origin.start_offset).filter(|offset| *offset >= 0);
        jobs.obstacle = self.obstacle();
        jobs.filtered = self.config.has_notes.then_some(self.filtered);
        jobs
    }

    /// The limit of the broker at which records wait that could be due.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        let has_unread = self.deliverable_end() < self.visible_end;
        let has_new = has_unread || self.available.first_from(self.delivered_end).is_some();
        let is_idle = self.running_records() == 0 && self.next_offset() >= self.deliverable_end();
        let awaits_time = self.delayed.records() > 0 || !self.schedule.is_empty();
        if has_new && self.is_full() {
            let waiting = if self.archiving.ranges() > self.delayed.ranges() {
                "dead letters"
            } else {
                "retries and delays"
            };
            let limit = if self.ranges().max(self.notes.ranges()) >= self.config.max_ranges {
                "the limit of a partition"
            } else {
                "its part of the broker's memory"
            };
            Some(format!("the group's waiting {waiting} have reached {limit}, so newer records wait"))
        } else if has_unread && is_idle && awaits_time && !self.has_room_for_keys() {
            Some(format!(
                "the first records (at most {}) are all delayed or behind their keys, so newer records wait",
                self.config.max_ranges
            ))
        } else {
            None
        }
    }
}
