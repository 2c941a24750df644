//! Converts a share-partition from and to its stored state.

use super::census::Census;
use super::locks::Locks;
use super::notes::Notes;
use super::ranges::{ALL, Ranges};
use super::retries::Retries;
use super::schedule::Schedule;
use super::survey::Survey;
use super::{Attempts, Counters, SharePartition};
use crate::{Account, Config, Note, Origin, RecordState, Update};
use ottla_types::share::UNRESOLVED;
use ottla_types::{LeaderEpoch, Offset, TimestampMs, fail_point};
use rangemap::RangeSet;
use std::ops::Range;
use std::sync::Arc;

impl SharePartition {
    /// Restores the state of a snapshot whose start offset is resolved. The log has lost the records from
    /// `valid_end` on, if there were any, so the records that reuse their offsets are new.
    #[must_use]
    pub fn restore(state: &Update, valid_end: Offset, config: Config, account: &Arc<Account>) -> Self {
        let mut this = Self {
            config: config.clone(),
            end_offset: state.start_offset.min(valid_end),
            available: Ranges::new(),
            visible_end: 0,
            delivered_end: 0,
            origin: state.origin.unwrap_or(Origin { start_offset: UNRESOLVED, log_end_offset: 0 }),
            behind_key: Ranges::new(),
            acquired: Locks::new(),
            leased: Retries::new(),
            new_leases: RangeSet::new(),
            store_leases_ms: u64::MAX,
            overdue: Locks::new(),
            removed: state.removed.clone(),
            keys: None,
            census: Census::starting_at(0),
            survey: Survey::default(),
            delayed: Retries::new(),
            archiving: Ranges::new(),
            schedule: Schedule::default(),
            dirty: RangeSet::new(),
            is_touched: true,
            dead: state.dead,
            filtered: state.filtered,
            notes: Notes::new(),
            dirty_notes: RangeSet::new(),
            details: state.details.as_deref().cloned().unwrap_or_default(),
            are_details_dirty: false,
            floor: state.start_offset.min(valid_end),
            passed: state.start_offset.min(valid_end),
            next_expiry_ms: u64::MAX,
            idle_until: TimestampMs::MIN,
            retry_records: 0,
            charge: account.charge(0),
            counters: Counters::default(),
        };
        this.restore_ranges(state, valid_end);
        let position = state.schedule;
        fail_point!("forget-share-schedule", let position = None);
        this.schedule = position.map(|it| Schedule::restore(it, this.end_offset)).unwrap_or_default();
        this.read_again();
        this.set_config(config);
        this
    }

    fn restore_ranges(&mut self, state: &Update, valid_end: Offset) {
        let valid = |offsets: &Range<Offset>| offsets.start.min(valid_end)..offsets.end.min(valid_end);
        for (offsets, stored) in &state.ranges {
            if offsets.end > valid_end {
                self.dirty.insert(valid_end..offsets.end);
            }
            let offsets = valid(offsets);
            self.available.insert(self.end_offset..offsets.start, Attempts::default());
            self.end_offset = self.end_offset.max(offsets.end);
            match *stored {
                RecordState::Available { count, at_ms, interruptions } => {
                    self.delivered_end = offsets.end;
                    self.delayed.insert(offsets, (Attempts { count, interruptions }, at_ms));
                }
                RecordState::Leased { count, until_ms } => {
                    self.delivered_end = offsets.end;
                    self.leased.insert(offsets, (Attempts { count, interruptions: 0 }, until_ms));
                }
                RecordState::Archiving { count, cause } => self.archiving.insert(offsets, (count, cause)),
                RecordState::Finished => {}
            }
        }
        for (offsets, note) in &state.notes {
            if offsets.end > valid_end {
                self.dirty_notes.insert(offsets.start.max(valid_end)..offsets.end);
            }
            let offsets = valid(offsets);
            // A record with a note has been examined, even if no range covers it.
            self.available.insert(self.end_offset..offsets.end, Attempts::default());
            self.end_offset = self.end_offset.max(offsets.end);
            self.notes.set(offsets, note.clone());
        }
        // No range covers a returned job before its first failure.
        for (returned, _) in self.notes.returned(ALL).collect::<Vec<_>>() {
            self.delivered_end = self.delivered_end.max(returned.end);
            let mut next = returned.start;
            for (offsets, _) in self.tracked(returned.clone()) {
                self.available
                    .insert(std::mem::replace(&mut next, offsets.end)..offsets.start, Attempts::default());
            }
            self.available.insert(next..returned.end, Attempts::default());
        }
    }

    /// The first offset that may be unfinished, apart from returned jobs.
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        let scheduled = self.schedule.position().map(|position| position.first_offset);
        let end = scheduled.unwrap_or(self.end_offset);
        let mut from = self.floor;
        loop {
            let acquired = self.first_running_from(from);
            fail_point!("advance-share-start-over-locks", let acquired = None);
            let firsts = [
                self.available.first_from(from),
                self.behind_key.first_from(from),
                acquired,
                self.delayed.first_from(from),
                self.archiving.first_from(from),
            ];
            let first = firsts.into_iter().flatten().fold(end, Offset::min);
            match self.notes.letter_at(first).and_then(|_| self.notes.returned(first..end).next()) {
                Some((returned, _)) => from = returned.end,
                None => return first,
            }
        }
    }

    #[must_use]
    pub fn is_dirty(&self) -> bool {
        self.is_touched || !self.dirty.is_empty() || !self.dirty_notes.is_empty()
    }

    /// Merges all changes since the last call.
    pub fn take_update(&mut self, leader_epoch: LeaderEpoch) -> Update {
        self.store_leases();
        let (start_offset, mut ranges) = (self.start_offset(), Vec::new());
        for dirty in std::mem::take(&mut self.dirty) {
            let mut next = dirty.start.max(start_offset);
            for (offsets, state) in self.tracked(dirty.clone()) {
                ranges.push((next..offsets.start, RecordState::Finished));
                next = next.max(offsets.end);
                ranges.push((offsets, state));
            }
            ranges.push((next..dirty.end.min(self.end_offset), RecordState::Finished));
            ranges.push((self.end_offset..dirty.end, RecordState::NEW));
        }
        ranges.retain(|(offsets, _)| !offsets.is_empty());
        let notes = self.take_notes(start_offset);
        let had_returned = std::mem::replace(&mut self.details.has_returned, self.notes.has_returned());
        self.are_details_dirty |= had_returned != self.details.has_returned;
        let details = std::mem::take(&mut self.are_details_dirty).then(|| Box::new(self.details.clone()));
        // The first write after a load has the origin, and those of acknowledgements stay small.
        let origin = self.is_touched.then_some(self.origin);
        self.is_touched = false;
        if let Some(keys) = &mut self.keys {
            keys.unconfirmed.extend(std::mem::take(&mut keys.unwritten));
        }
        Update {
            leader_epoch,
            start_offset,
            ranges,
            schedule: self.schedule.position(),
            dead: self.dead,
            removed: self.removed.clone(),
            origin,
            filtered: self.filtered,
            notes,
            details,
        }
    }

    /// The coordinator forgets the same notes as the start offset passes them.
    fn take_notes(&mut self, start_offset: Offset) -> Vec<(Range<Offset>, Note)> {
        let passed = std::mem::replace(&mut self.passed, start_offset)..start_offset;
        if self.notes.ranges() > 0 {
            self.notes.forget_unless_returned(passed);
        }
        std::mem::take(&mut self.dirty_notes)
            .into_iter()
            .flat_map(|dirty| self.notes.covering(dirty))
            .collect()
    }

    /// The unfinished records within `offsets` in ascending order, as they are stored.
    pub(super) fn tracked(&self, offsets: Range<Offset>) -> Vec<(Range<Offset>, RecordState)> {
        let available =
            |Attempts { count, interruptions }, at_ms| RecordState::Available { count, at_ms, interruptions };
        let ready = self.available.within(offsets.clone()).chain(self.behind_key.within(offsets.clone()));
        let mut all: Vec<_> = ready.map(|(own, attempts)| (own, available(*attempts, 0))).collect();
        all.extend(
            self.acquired.within(offsets.clone()).map(|(own, lock)| (own, available(lock.attempts, 0))),
        );
        all.extend(
            self.delayed
                .within(offsets.clone())
                .map(|(own, (attempts, at))| (own, available(*attempts, *at))),
        );
        all.extend(self.leased.within(offsets.clone()).map(|(own, &(attempts, until_ms))| {
            (own, RecordState::Leased { count: attempts.count, until_ms })
        }));
        all.extend(
            self.archiving
                .within(offsets)
                .map(|(own, &(count, cause))| (own, RecordState::Archiving { count, cause })),
        );
        all.sort_unstable_by_key(|(own, _)| own.start);
        all
    }
}
