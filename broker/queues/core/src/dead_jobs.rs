//! The dead jobs of one group in one partition of its dead-letter topic, at that partition's leader.
//!
//! A job is dead while its letter is not *handled*. Only the handled offsets are stored, so dead jobs take no memory.
//! A retry handles letters and stores [`Transfer`]s of their jobs in one write. The driver repeats each transfer until
//! its share-partition answers, and a refusal makes the jobs dead again.
//!
//! Invariant: the stored start offset, from which retention keeps the letters, passes no letter of a dead job, and none
//! from which a share-partition may still read a returned job.

use super::letter::Letter;
use super::log::{Metered, key_hash};
use super::memory::{Charge, GROWTH_PERCENT, RANGE_BYTES};
use super::partition::{STEP_BYTES, SurveyStep, Wait};
use super::{Account, Details, Log, Lookup, RecordState, ReturnedJob, Scan, Transfer, Update};
use ottla_types::jobs::{JobId, Tally, Verb};
use ottla_types::{
    ApiError, ErrorCode, LeaderEpoch, Offset, TimestampMs, TopicIdPartition, TopicPartition, fail_point,
};
use rangemap::RangeSet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

/// Whoever writes a letter chooses its headers, so the partitions that have a count are limited.
const MAX_COUNTED_PARTITIONS: usize = 10_000;
const COUNT_BYTES: usize = 320;

/// A share-partition's answer to the question which of some dead jobs it can take.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vacancy {
    /// The offsets that it has not finished, in ascending order.
    pub unfinished: Vec<Offset>,
    pub log_start_offset: Offset,
}

#[derive(Debug)]
struct Candidate {
    /// The letter's offset is the last of these. The others have no dead job of the group.
    offsets: Range<Offset>,
    job: Option<JobId>,
    removed_jobs: Option<u64>,
    key_hash: Option<u64>,
    /// The hash of the copy, because a recreated topic uses an offset again.
    copy: Option<u64>,
}

/// The letters that a request has selected for a change.
#[derive(Debug, Default)]
pub struct Candidates {
    list: Vec<Candidate>,
    /// The offset after the last dead job that was not selected.
    free_from: Option<Offset>,
}

impl Candidates {
    /// The offsets of the letters.
    #[must_use]
    pub fn letters(&self) -> Vec<Offset> {
        self.list.iter().map(|candidate| candidate.offsets.end - 1).collect()
    }

    /// The offsets for which a retry needs each partition's [`Vacancy`].
    #[must_use]
    pub fn by_partition(&self) -> BTreeMap<TopicPartition, Vec<Offset>> {
        let mut offsets = BTreeMap::<_, Vec<_>>::new();
        let single = self.list.iter().filter(|candidate| candidate.removed_jobs.is_none());
        for JobId { at, offset } in single.filter_map(|candidate| candidate.job.as_ref()) {
            offsets.entry(at.clone()).or_default().push(*offset);
        }
        offsets
    }
}

#[derive(Debug)]
pub struct DeadJobs {
    group: Arc<str>,
    id: TopicIdPartition,
    handled: RangeSet<Offset>,
    dirty: RangeSet<Offset>,
    details: Details,
    is_touched: bool,
    stored_start: Offset,
    visible_end: Offset,
    /// The dead jobs of each partition, among the letters before `counted_end`.
    counts: BTreeMap<TopicPartition, u64>,
    counted_end: Offset,
    max_ranges: usize,
    charge: Charge,
}

impl DeadJobs {
    /// The log has lost the letters from `valid_end` on, if there were any, so those that reuse their offsets are new.
    #[must_use]
    pub fn restore(
        key: &super::ShareKey,
        state: &Update,
        valid_end: Offset,
        max_ranges: usize,
        account: &Arc<Account>,
    ) -> Self {
        let mut this = Self {
            group: key.group.clone(),
            id: key.id,
            handled: RangeSet::new(),
            dirty: RangeSet::new(),
            details: state.details.as_deref().cloned().unwrap_or_default(),
            is_touched: false,
            stored_start: state.start_offset,
            visible_end: 0,
            counts: BTreeMap::new(),
            counted_end: 0,
            max_ranges,
            charge: account.charge(0),
        };
        let ranges = state.ranges.iter().map(|(offsets, _)| offsets.clone());
        for offsets in
            std::iter::once(0..state.start_offset).chain(ranges).filter(|offsets| !offsets.is_empty())
        {
            this.handled.insert(offsets.clone());
            this.set_handled(offsets.start.max(valid_end)..offsets.end, false);
        }
        this.update_charge();
        this
    }

    fn set_handled(&mut self, offsets: Range<Offset>, is_handled: bool) {
        if offsets.is_empty() {
            return;
        }
        self.dirty.insert(offsets.clone());
        if is_handled { self.handled.insert(offsets) } else { self.handled.remove(offsets) }
    }

    fn first_unhandled(&self, from: Offset) -> Offset {
        self.handled.get(&from).map_or(from, |handled| handled.end)
    }

    fn recount(&mut self) {
        self.counts.clear();
        self.counted_end = 0;
    }

    fn update_charge(&mut self) {
        self.charge.set(self.handled.len() * RANGE_BYTES + self.counts.len() * COUNT_BYTES);
    }

    /// Reports the offsets that may have dead jobs. Earlier letters are deleted, or were redriven by 0.5.0.
    pub fn handle_log_change(&mut self, visible: Range<Offset>) {
        self.visible_end = visible.end;
        if self.first_unhandled(0) < visible.start {
            self.set_handled(0..visible.start, true);
            self.recount();
        }
    }

    /// Handles the letters that the queue of a redrive policy has finished, according to its stored state.
    pub fn follow_queue(&mut self, state: &Update) {
        let finished = state.ranges.iter().filter(|(_, state)| *state == RecordState::Finished);
        // The queue has never had the letters before its origin.
        let passed = state.origin.map(|origin| origin.start_offset.max(0)..state.start_offset);
        for offsets in finished.map(|(offsets, _)| offsets.clone()).chain(passed) {
            let known = offsets.start..offsets.end.min(self.visible_end).max(offsets.start);
            for unhandled in Vec::from_iter(self.handled.gaps(&known)) {
                self.set_handled(unhandled, true);
                self.recount();
            }
        }
        self.update_charge();
    }

    #[must_use]
    pub fn is_handled(&self, letter: Offset) -> bool {
        self.handled.contains(&letter)
    }

    /// Visits the dead jobs within `rest` for one step, and removes from it the offsets that need no further visit.
    fn walk(
        &self,
        rest: &mut Range<Offset>,
        log: &mut impl Log,
        mut visit: impl FnMut(Letter<'_>) -> ControlFlow<()>,
    ) -> Result<SurveyStep, ApiError> {
        let log = &mut Metered::new(log);
        while log.bytes < STEP_BYTES {
            rest.start = self.first_unhandled(rest.start).min(rest.end);
            if rest.is_empty() {
                return Ok(SurveyStep::Done);
            }
            let lookup = log.batch_at(rest.start);
            let Ok(end) = Wait::end_of(&lookup) else { return Ok(SurveyStep::Waits) };
            if let Lookup::Batch(batch) = lookup
                && batch.may_have_had_jobs
            {
                let message = || format!("The dead letters at offset {} cannot be read.", rest.start);
                let records =
                    batch.records().ok_or_else(|| ApiError::new(ErrorCode::CorruptMessage, message()))?;
                for (offset, record) in batch.located(&records) {
                    let letter = Letter { offset, timestamp: record.timestamp(&batch.batch.header), record };
                    let is_dead = rest.contains(&offset)
                        && !self.handled.contains(&offset)
                        && letter.is_of(&self.group);
                    if is_dead && visit(letter).is_break() {
                        rest.start = offset;
                        return Ok(SurveyStep::Done);
                    }
                }
            }
            rest.start = end.min(rest.end);
        }
        Ok(SurveyStep::Continues)
    }

    /// Does a bounded part of counting the new letters, and of letting go of those before the first dead job.
    pub fn continue_survey(&mut self, log: &mut impl Log) -> Result<SurveyStep, ApiError> {
        let mut rest = 0..self.visible_end;
        let step = self.walk(&mut rest, log, |_| ControlFlow::Break(()))?;
        self.set_handled(self.first_unhandled(0)..rest.start, true);
        if step != SurveyStep::Done {
            return Ok(step);
        }
        let mut counts = std::mem::take(&mut self.counts);
        let mut rest = self.counted_end..self.visible_end;
        let step = self.walk(&mut rest, log, |letter| {
            if let Some(JobId { at, .. }) = letter.job()
                && (counts.len() < MAX_COUNTED_PARTITIONS || counts.contains_key(&at))
            {
                *counts.entry(at).or_default() += letter.removed_jobs().unwrap_or(1);
            }
            ControlFlow::Continue(())
        });
        self.counts = counts;
        self.counted_end = rest.start;
        self.update_charge();
        step
    }

    /// The dead jobs of each partition, once all letters are counted. The jobs of a transfer would be in no count.
    #[must_use]
    pub fn counts(&self) -> Option<&BTreeMap<TopicPartition, u64>> {
        (self.counted_end >= self.visible_end && self.details.transfers.is_empty()).then_some(&self.counts)
    }

    /// Does a bounded part of a request. A list is complete afterwards, and a change needs [`Self::apply`].
    pub fn select(
        &self,
        scan: &mut Scan,
        found: &mut Candidates,
        log: &mut impl Log,
    ) -> Result<SurveyStep, ApiError> {
        scan.end_at(self.visible_end);
        let mut rest = scan.page.rest.clone();
        let mut free_from = found.free_from.unwrap_or(rest.start);
        let step = self.walk(&mut rest, log, |letter| {
            if scan.is_full() {
                return ControlFlow::Break(());
            }
            let offsets = std::mem::replace(&mut free_from, letter.offset + 1)..letter.offset + 1;
            let place = || JobId { at: scan.request.at.clone(), offset: letter.offset };
            let job = letter.job();
            // A letter's own place also names its job, whose id may be malformed or be that of a former topic too.
            let id = job.clone().unwrap_or_else(place);
            if !scan.selects(&id, &letter.record) && !scan.selects(&place(), &letter.record) {
                return ControlFlow::Continue(());
            }
            if scan.request.verb == Verb::List {
                let place = place();
                scan.page.tally.count(&id.at, 1);
                let listed = scan.list(id, &letter.record, letter.timestamp);
                listed.letter = Some(place);
                listed.removed = letter.removed_jobs();
                listed.attempts = letter.attempts();
                listed.error = letter.error().map(|text| super::partition::reason_of(text).to_owned());
            } else {
                let content = (letter.record.key, letter.record.value);
                found.list.push(Candidate {
                    offsets,
                    job,
                    removed_jobs: letter.removed_jobs(),
                    key_hash: key_hash(&letter.record),
                    copy: letter
                        .has_copy()
                        .then(|| BuildHasherDefault::<DefaultHasher>::new().hash_one(content)),
                });
            }
            scan.take_room();
            ControlFlow::Continue(())
        });
        found.free_from = Some(free_from);
        scan.page.rest = rest;
        step
    }

    /// Retries or discards the candidates. `vacancies` lacks the partitions that the group does not have.
    pub fn apply(
        &mut self,
        scan: &mut Scan,
        found: Candidates,
        vacancies: &BTreeMap<TopicPartition, (TopicIdPartition, Vacancy)>,
        now: TimestampMs,
    ) -> Result<(), ApiError> {
        let mut plan = Plan::default();
        let mut handled = Vec::new();
        for candidate in found.list {
            let letter = JobId { at: scan.request.at.clone(), offset: candidate.offsets.end - 1 };
            if scan.request.verb == Verb::Discard {
                let id = candidate.job.as_ref().unwrap_or(&letter);
                scan.page.tally.count(&id.at, candidate.removed_jobs.unwrap_or(1));
            } else if !plan.add(&candidate, letter, vacancies, &mut scan.page.tally) {
                continue;
            }
            handled.push(candidate);
        }
        if scan.request.is_dry_run {
            return Ok(());
        }
        assert!(self.details.transfers.is_empty(), "a share-partition would get two transfers at once");
        self.check_room(&handled)?;
        for Candidate { offsets, job, removed_jobs, .. } in handled {
            if offsets.end <= self.counted_end
                && let Some(count) = job.and_then(|job| self.counts.get_mut(&job.at))
            {
                *count = count.saturating_sub(removed_jobs.unwrap_or(1));
            }
            self.set_handled(offsets, true);
        }
        self.begin_transfers(plan, now);
        self.update_charge();
        Ok(())
    }

    /// A change that only extends handled ranges is always possible, so the oldest jobs can make room.
    fn check_room(&self, handled: &[Candidate]) -> Result<(), ApiError> {
        let is_full = self.handled.len() >= self.max_ranges || !self.charge.account.may_grow(GROWTH_PERCENT);
        let is_contiguous = handled.windows(2).all(|pair| pair[0].offsets.end == pair[1].offsets.start)
            && handled.first().is_none_or(|first| {
                first.offsets.start <= self.first_unhandled(0)
                    || self.handled.contains(&(first.offsets.start - 1))
            });
        if is_full && self.handled.len() > 1 && !is_contiguous {
            let message =
                "Too many scattered dead jobs were dealt with. Retry or discard the oldest ones first.";
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        Ok(())
    }

    fn begin_transfers(&mut self, plan: Plan, now: TimestampMs) {
        let at_ms = now.max(self.details.last_transfer_ms + 1);
        for (to, jobs) in plan.jobs {
            let jobs: Vec<_> = jobs.into_values().map(|(job, _)| job).collect();
            let earlier = self.in_use().find(|(id, _)| *id == to).map(|(_, offset)| offset);
            self.set_in_use(to, jobs.iter().map(|job| job.letter_offset).chain(earlier).min());
            self.details.transfers.push(Transfer { from: self.id, to, at_ms, jobs });
            self.details.last_transfer_ms = at_ms;
            self.is_touched = true;
        }
    }

    /// The driver may send these once they are stored.
    #[must_use]
    pub fn transfers(&self) -> &[Transfer] {
        &self.details.transfers
    }

    /// Reports a share-partition's final answer to its transfer.
    pub fn end_transfer(&mut self, to: TopicIdPartition, is_taken: bool) {
        let ended: Vec<_> = self.details.transfers.extract_if(.., |transfer| transfer.to == to).collect();
        self.is_touched = true;
        if !is_taken {
            for job in ended.iter().flat_map(|transfer| &transfer.jobs) {
                self.set_handled(job.letter_offset..job.letter_offset + 1, false);
            }
            self.recount();
        }
    }

    /// The share-partitions with returned jobs, each with the first letter that it may read.
    pub fn in_use(&self) -> impl Iterator<Item = (TopicIdPartition, Offset)> {
        self.details.in_use.iter().copied()
    }

    /// Reports the first letter that the stored state of a share-partition needs. It must have no open transfer.
    pub fn set_in_use(&mut self, by: TopicIdPartition, first: Option<Offset>) {
        let mut in_use: BTreeMap<_, _> = self.in_use().collect();
        let before = match first {
            Some(first) => in_use.insert(by, first),
            None => in_use.remove(&by),
        };
        self.is_touched |= before != first;
        self.details.in_use = in_use.into_iter().collect();
    }

    #[must_use]
    pub fn start_offset(&self) -> Offset {
        let in_use = self.in_use().map(|(_, offset)| offset).min();
        fail_point!("release-letters-of-returned-jobs", let in_use = None::<Offset>);
        self.first_unhandled(0).min(in_use.unwrap_or(Offset::MAX))
    }

    #[must_use]
    pub fn is_dirty(&self) -> bool {
        self.is_touched || !self.dirty.is_empty()
    }

    /// Merges all changes since the last call.
    pub fn take_update(&mut self, leader_epoch: LeaderEpoch) -> Update {
        let start_offset = self.start_offset();
        // The coordinator has no ranges before its start offset.
        if start_offset < self.stored_start {
            self.dirty.insert(start_offset..self.stored_start);
        }
        self.stored_start = start_offset;
        let mut ranges = Vec::new();
        for dirty in std::mem::take(&mut self.dirty) {
            let dirty = dirty.start.max(start_offset)..dirty.end;
            if !dirty.is_empty() {
                ranges.push((dirty.clone(), RecordState::NEW));
                let handled = self.handled.overlapping(&dirty);
                ranges.extend(
                    handled.map(|own| {
                        (own.start.max(dirty.start)..own.end.min(dirty.end), RecordState::Finished)
                    }),
                );
            }
        }
        let details = std::mem::take(&mut self.is_touched).then(|| Box::new(self.details.clone()));
        Update { leader_epoch, ranges, details, ..Update::starting_at(start_offset) }
    }
}

/// The jobs that a retry returns to each share-partition, by their offsets and with the hashes of their copies.
#[derive(Default)]
struct Plan {
    jobs: BTreeMap<TopicIdPartition, BTreeMap<Offset, (ReturnedJob, Option<u64>)>>,
}

impl Plan {
    /// Returns false if the job stays dead.
    fn add(
        &mut self,
        candidate: &Candidate,
        letter: JobId,
        vacancies: &BTreeMap<TopicPartition, (TopicIdPartition, Vacancy)>,
        tally: &mut Tally,
    ) -> bool {
        let Some(job) = &candidate.job else {
            tally.malformed.push(letter);
            return true;
        };
        if let Some(jobs) = candidate.removed_jobs {
            tally.removed += jobs;
            return true;
        }
        let is_free = |(_, vacancy): &&(_, Vacancy)| vacancy.unfinished.binary_search(&job.offset).is_err();
        let Some((to, vacancy)) = vacancies.get(&job.at).filter(is_free) else {
            tally.blocked += 1;
            return false;
        };
        let has_copy = candidate.copy.is_some();
        if !has_copy && job.offset < vacancy.log_start_offset {
            tally.missing.push(job.clone());
            return true;
        }
        match self.jobs.entry(*to).or_default().entry(job.offset) {
            Entry::Occupied(earlier) if earlier.get().1 == candidate.copy => tally.duplicates += 1,
            Entry::Occupied(_) => {
                tally.blocked += 1;
                return false;
            }
            Entry::Vacant(entry) => {
                let key_hash = candidate.key_hash;
                let returned =
                    ReturnedJob { offset: job.offset, letter_offset: letter.offset, key_hash, has_copy };
                entry.insert((returned, candidate.copy));
                tally.count(&job.at, 1);
            }
        }
        true
    }
}
