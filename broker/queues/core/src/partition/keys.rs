//! The order per key: of the unfinished records of a key, only the first may be delivered. A lease can take its
//! followers along, and the first then waits until none of them is leased.
//!
//! Nothing is stored. A leader reads the keys from the log, from the first unfinished record up to a limit. Two keys
//! with the same hash wait for each other, which keeps the order of both.
//!
//! Invariant: a finished record holds back its key until that is stored. The next leader could otherwise deliver it
//! again after its successor.

use super::ranges::ALL;
use super::{Attempts, SharePartition, Wait};
use crate::{LeaseLimits, Log, Lookup, ReturnedJob};
use ottla_types::{Offset, fail_point};
use rangemap::RangeSet;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A run is a range of unfinished records with one key. No further keys are read at [`crate::Config::max_ranges`] runs,
/// nor once the group uses this percentage of the free memory, unless there are very few.
const MEMORY_PERCENT: usize = 100;
const GUARANTEED_RUNS: usize = 16;
const RUN_BYTES: usize = 80;

#[derive(Debug, Default)]
pub(super) struct Keys {
    /// The keys from this offset on have not been read, so those records cannot be delivered yet.
    pub end_offset: Offset,
    /// The end and the key of each run, by its start.
    runs: BTreeMap<Offset, (Offset, u64)>,
    starts_by_key: BTreeSet<(u64, Offset)>,
    /// The records that have finished since the last write began, and those in that write.
    pub unwritten: RangeSet<Offset>,
    pub unconfirmed: RangeSet<Offset>,
    /// The keys of which a record was locked when an earlier one returned, each with the locked offset.
    running: BTreeMap<u64, Offset>,
}

impl Keys {
    pub fn memory_bytes(&self) -> usize {
        self.runs.len() * RUN_BYTES
    }

    /// The only record of this key that may be delivered.
    fn first_of(&self, key: u64) -> Option<Offset> {
        self.running.get(&key).copied().or_else(|| Some(self.runs_of(key, 0).next()?.start))
    }

    fn runs_of(&self, key: u64, from: Offset) -> impl Iterator<Item = Range<Offset>> {
        self.starts_by_key
            .range((key, from)..=(key, Offset::MAX))
            .map(|(_, start)| *start..self.runs[start].0)
    }

    /// The next unfinished record with the same key, unless a returned job of that key waits for its turn.
    pub fn follower_of(&self, offset: Offset) -> Option<Offset> {
        let (run, key) = self.overlapping(&(offset..offset + 1)).pop()?;
        let next = if offset + 1 < run.end { offset + 1 } else { self.runs_of(key, run.end).next()?.start };
        (!self.running.contains_key(&key)).then_some(next)
    }

    /// Whether any of these records holds back its key, or may do so.
    pub fn has(&self, offsets: &Range<Offset>) -> bool {
        self.unwritten.overlaps(offsets)
            || self.unconfirmed.overlaps(offsets)
            || !self.overlapping(offsets).is_empty()
    }

    fn insert(&mut self, run: Range<Offset>, key: u64) {
        if !run.is_empty() {
            self.runs.insert(run.start, (run.end, key));
            self.starts_by_key.insert((key, run.start));
        }
    }

    fn push(&mut self, offset: Offset, key: u64) {
        match self.runs.values_mut().next_back() {
            Some((end, last_key)) if (*end, *last_key) == (offset, key) => *end += 1,
            _ => self.insert(offset..offset + 1, key),
        }
    }

    /// The whole runs that overlap `offsets`.
    fn overlapping(&self, offsets: &Range<Offset>) -> Vec<(Range<Offset>, u64)> {
        let earlier = self.runs.range(..offsets.end).rev().map(|(&start, &(end, key))| (start..end, key));
        earlier.take_while(|(run, _)| run.end > offsets.start).collect()
    }

    /// Returns the keys of these records.
    fn remove(&mut self, offsets: &Range<Offset>) -> Vec<u64> {
        let runs = self.overlapping(offsets);
        for (run, key) in &runs {
            self.runs.remove(&run.start);
            self.starts_by_key.remove(&(*key, run.start));
            self.insert(run.start..offsets.start, *key);
            self.insert(offsets.end..run.end, *key);
        }
        runs.into_iter().map(|(_, key)| key).collect()
    }
}

impl SharePartition {
    /// Makes records available, unless they are behind their keys.
    pub(super) fn offer(&mut self, offsets: Range<Offset>, attempts: Attempts) {
        self.available.insert(offsets.clone(), attempts);
        self.block_followers(&offsets);
    }

    pub(super) fn block_followers(&mut self, offsets: &Range<Offset>) {
        fail_point!("ignore-key-order", return);
        for (run, key) in self.keys.iter().flat_map(|keys| keys.overlapping(offsets)).collect::<Vec<_>>() {
            let is_first = self.give_turn(key) == Some(run.start);
            self.block(run.start + i64::from(is_first)..run.end);
        }
    }

    fn block(&mut self, offsets: Range<Offset>) {
        for (blocked, attempts) in self.available.take(offsets, |_| true) {
            self.behind_key.insert(blocked, attempts);
        }
    }

    /// Returns the first record of a key, and lets it be delivered unless a record of that key is leased.
    fn give_turn(&mut self, key: u64) -> Option<Offset> {
        let keys = self.keys.as_ref()?;
        let first = keys.first_of(key)?;
        let is_leased = |run| self.leased.within(run).next().is_some();
        // The leased records of a key stem from one grant, so they are in its first runs.
        if self.leased.records() > 0 && keys.runs_of(key, 0).take(LeaseLimits::MAX_RECORDS).any(is_leased) {
            self.block(first..first + 1);
        } else {
            for (offsets, attempts) in self.behind_key.take(first..first + 1, |_| true) {
                self.available.insert(offsets, attempts);
            }
        }
        Some(first)
    }

    /// Puts returned jobs in front of their keys, unless a job of the key is running. That one keeps its turn.
    pub(super) fn insert_keys(&mut self, jobs: &[ReturnedJob]) {
        let running = Vec::from_iter(self.running().take_while(|_| self.keys.is_some()));
        let Some(keys) = &mut self.keys else { return };
        for locked in running {
            for (run, key) in keys.overlapping(&locked) {
                keys.running.insert(key, run.start.max(locked.start));
            }
        }
        if jobs.iter().any(|job| !job.has_copy) {
            // The keys of these jobs are only in the log.
            let running = std::mem::take(&mut keys.running);
            self.forget_keys();
            self.keys.iter_mut().for_each(|keys| keys.running.clone_from(&running));
            return;
        }
        let mut overtaken = Vec::new();
        for job in jobs.iter().filter(|job| job.offset < keys.end_offset).collect::<Vec<_>>() {
            if let Some(key) = job.key_hash {
                overtaken.extend(keys.first_of(key));
                keys.insert(job.offset..job.offset + 1, key);
            }
        }
        overtaken.into_iter().for_each(|offset| self.block_followers(&(offset..offset + 1)));
    }

    /// Reports that records wait again. If they were locked in front of a returned job, that has its turn now.
    pub(super) fn stop_running(&mut self, offsets: &Range<Offset>) {
        let Some(keys) = self.keys.as_mut().filter(|keys| !keys.running.is_empty()) else { return };
        let freed: Vec<_> = keys.running.extract_if(.., |_, locked| offsets.contains(locked)).collect();
        freed.into_iter().for_each(|(key, _)| _ = self.give_turn(key));
    }

    /// Reports that the last [`Self::take_update`] is stored.
    pub fn handle_stored(&mut self) {
        let Some(keys) = &mut self.keys else { return };
        let mut changed = Vec::new();
        for finished in std::mem::take(&mut keys.unconfirmed) {
            changed.extend(keys.remove(&finished));
            changed.extend(
                keys.running.extract_if(.., |_, locked| finished.contains(locked)).map(|(key, _)| key),
            );
        }
        changed.into_iter().for_each(|key| _ = self.give_turn(key));
        self.changed();
    }

    /// The keys are read again, if the group still keeps their order.
    pub(super) fn forget_keys(&mut self) {
        for (offsets, attempts) in self.behind_key.take(ALL, |_| true) {
            self.available.insert(offsets, attempts);
        }
        let Keys { unwritten, unconfirmed, .. } = self.keys.take().unwrap_or_default();
        self.keys = self.config.is_ordered.then(|| Keys { unwritten, unconfirmed, ..Keys::default() });
    }

    /// No record from this offset on can be delivered yet.
    pub(super) fn deliverable_end(&self) -> Offset {
        self.keys.as_ref().map_or(self.end_offset, |keys| keys.end_offset)
    }

    pub(super) fn has_room_for_keys(&self) -> bool {
        let runs = self.keys.as_ref().map_or(0, |keys| keys.runs.len());
        runs < GUARANTEED_RUNS
            || runs < self.config.max_ranges && self.charge.account.may_grow(MEMORY_PERCENT)
    }

    /// The first offset from `offset` on that may hold back its key, apart from the schedule.
    fn next_unfinished(&self, offset: Offset) -> Option<Offset> {
        let keys = self.keys.as_ref()?;
        let rest = offset..Offset::MAX;
        let first_in =
            |set: &RangeSet<Offset>| set.overlapping(&rest).next().map(|own| own.start.max(offset));
        let firsts = [
            self.available.first_from(offset),
            self.first_running_from(offset),
            self.delayed.first_from(offset),
            first_in(&keys.unwritten),
            first_in(&keys.unconfirmed),
        ];
        firsts.into_iter().flatten().min()
    }

    /// Reads the keys of the next examined batch with unfinished records.
    pub(super) fn read_keys(&mut self, log: &mut impl Log) -> Result<(), Wait> {
        let unread = self.deliverable_end();
        let schedule = self.schedule.position();
        let firsts =
            [self.next_unfinished(unread), schedule.map(|position| position.first_offset.max(unread))];
        let start = firsts.into_iter().flatten().fold(self.end_offset, Offset::min);
        let mut found = Vec::new();
        let mut end = self.end_offset;
        if start < end {
            let (lookup, valid_end) = self.look_up(log, start)?;
            end = end.min(valid_end);
            if let Lookup::Batch(batch) = lookup {
                for record in batch.jobs(&(start..end)) {
                    if self.scheduled_at(record).is_some()
                        || self.next_unfinished(record.offset) == Some(record.offset)
                    {
                        found.extend(record.key_hash.map(|key| (record.offset, key)));
                    }
                }
            }
        }
        let Some(keys) = &mut self.keys else { return Ok(()) };
        if let Some(&(first_excess, _)) = found.get(self.config.max_ranges) {
            found.truncate(self.config.max_ranges);
            end = first_excess;
        }
        for (offset, key) in found {
            keys.push(offset, key);
        }
        keys.end_offset = end;
        self.block_followers(&(start..end));
        self.update_charge();
        Ok(())
    }
}
