//! Gives up the unfinished records that retention, DeleteRecords or compaction has removed.
//!
//! A removed record cannot be read any more. If the leader had not read it, its offset counts as a job.

use super::ranges::len;
use super::{Attempts, SharePartition};
use crate::{Cause, Removed};
use ottla_types::{Offset, fail_point};
use std::ops::Range;

/// Every write carries the ranges that await their letters, so further ones extend the last.
const MAX_REMOVED_RANGES: usize = 64;

impl SharePartition {
    /// Reports the offsets that the group may read.
    pub fn handle_log_change(&mut self, visible: Range<Offset>) {
        self.visible_end = visible.end;
        self.follow_log_start(visible.start);
        self.settle_backlog(visible.start);
        self.changed();
    }

    /// Reports that compaction may have removed any record. The next survey finds out which.
    pub fn handle_compaction(&mut self) {
        self.survey.is_schedule_stale = true;
        self.doubt_records();
        self.changed();
    }

    /// A locked record stays with its member, who may still accept it.
    pub(super) fn follow_log_start(&mut self, log_start_offset: Offset) {
        if self.floor < log_start_offset {
            for offsets in self.notes.not_returned(self.floor..log_start_offset) {
                self.lose(offsets);
            }
        }
        for offset in self.schedule.remove_before(log_start_offset) {
            self.settle(offset..offset + 1);
            self.record_removal(Removed { offsets: offset..offset + 1, jobs: 1 });
        }
        let unexamined = self.end_offset..log_start_offset;
        if !unexamined.is_empty() {
            self.end_offset = log_start_offset;
            self.dirty.insert(unexamined.clone());
            self.record_removal(Removed {
                jobs: self.census.max_jobs_in(&unexamined, true),
                offsets: unexamined,
            });
            self.recount();
        } else if self.census.has_delayed_before(log_start_offset) {
            self.recount();
        }
    }

    /// Gives up the waiting records within `offsets`.
    pub(super) fn lose(&mut self, offsets: Range<Offset>) {
        for (offsets, attempts) in self.take_waiting(offsets) {
            if attempts != Attempts::default() || self.notes.letter_at(offsets.start).is_some() {
                self.give_up(offsets, attempts.count, Cause::Removed);
            } else {
                self.settle(offsets.clone());
                self.record_removal(Removed { jobs: len(&offsets), offsets });
            }
        }
    }

    pub(super) fn record_removal(&mut self, new: Removed) {
        fail_point!("forget-removed-jobs", return);
        self.is_touched = true;
        self.counters.given_up[Cause::Removed as usize] += new.jobs;
        if self.config.dead_letter_topic.is_none() || new.jobs == 0 {
            self.dead += new.jobs;
            return;
        }
        let is_full = self.removed.len() >= MAX_REMOVED_RANGES;
        match self.removed.last_mut() {
            Some(last) if is_full || last.offsets.end == new.offsets.start => {
                last.offsets =
                    last.offsets.start.min(new.offsets.start)..last.offsets.end.max(new.offsets.end);
                last.jobs += new.jobs;
            }
            _ => self.removed.push(new),
        }
    }

    /// The ranges for which the driver must write one letter each, and then call [`Self::archive_removed`].
    #[must_use]
    pub fn removed(&self) -> &[Removed] {
        &self.removed
    }

    /// `written` is the start of an earlier result of [`Self::removed`], whose last range may have grown since.
    pub fn archive_removed(&mut self, written: &[Removed]) {
        for (own, letter) in self.removed.iter_mut().zip(written) {
            if !own.offsets.contains(&letter.offsets.start) || own.jobs < letter.jobs {
                continue;
            }
            if own.jobs == len(&own.offsets) && own.offsets.start == letter.offsets.start {
                own.offsets.start += if letter.jobs == len(&letter.offsets) { letter.jobs } else { 0 };
            }
            own.jobs -= letter.jobs;
            self.dead += letter.jobs;
            self.is_touched = true;
        }
        self.removed.retain(|own| own.jobs > 0);
    }
}
