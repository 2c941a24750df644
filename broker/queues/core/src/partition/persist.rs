//! Converts a share-partition from and to its stored state.

use super::census::Census;
use super::locks::Locks;
use super::ranges::Ranges;
use super::schedule::Schedule;
use super::survey::Survey;
use super::{Attempts, Counters, SharePartition};
use crate::{Account, Config, Origin, RecordState, Update};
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
            overdue: Locks::new(),
            removed: state.removed.clone(),
            keys: None,
            census: Census::starting_at(0),
            survey: Survey::default(),
            delayed: Ranges::new(),
            archiving: Ranges::new(),
            schedule: Schedule::default(),
            dirty: RangeSet::new(),
            is_touched: true,
            dead: state.dead,
            next_expiry_ms: u64::MAX,
            next_retry_at: TimestampMs::MIN,
            idle_until: TimestampMs::MIN,
            retry_records: 0,
            charge: account.charge(0),
            counters: Counters::default(),
        };
        for (offsets, stored) in &state.ranges {
            if offsets.end > valid_end {
                this.dirty.insert(valid_end..offsets.end);
            }
            let offsets = offsets.start.min(valid_end)..offsets.end.min(valid_end);
            this.available.insert(this.end_offset..offsets.start, Attempts::default());
            this.end_offset = offsets.end;
            match *stored {
                RecordState::Available { count, at_ms, interruptions } => {
                    this.delivered_end = offsets.end;
                    this.delayed.insert(offsets, (Attempts { count, interruptions }, at_ms));
                }
                RecordState::Archiving { count, cause } => this.archiving.insert(offsets, (count, cause)),
                RecordState::Finished => {}
            }
        }
        let position = state.schedule;
        fail_point!("forget-share-schedule", let position = None);
        this.schedule = position.map(|it| Schedule::restore(it, this.end_offset)).unwrap_or_default();
        this.read_again();
        this.set_config(config);
        this
    }

    /// The first offset that may be unfinished.
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        let acquired = self.acquired.first_offset();
        fail_point!("advance-share-start-over-locks", let acquired = None);
        let scheduled = self.schedule.position().map(|it| it.first_offset);
        let firsts = [
            self.available.first_offset(),
            self.behind_key.first_offset(),
            acquired,
            self.delayed.first_offset(),
            self.archiving.first_offset(),
            scheduled,
        ];
        firsts.into_iter().flatten().min().unwrap_or(self.end_offset)
    }

    #[must_use]
    pub fn is_dirty(&self) -> bool {
        self.is_touched || !self.dirty.is_empty()
    }

    /// Merges all changes since the last call.
    pub fn take_update(&mut self, leader_epoch: LeaderEpoch) -> Update {
        let (start_offset, mut ranges) = (self.start_offset(), Vec::new());
        for dirty in std::mem::take(&mut self.dirty) {
            let mut next = dirty.start.max(start_offset);
            for (offsets, state) in self.tracked(dirty.clone()) {
                ranges.push((next..offsets.start, RecordState::Finished));
                next = offsets.end;
                ranges.push((offsets, state));
            }
            ranges.push((next..dirty.end.min(self.end_offset), RecordState::Finished));
            ranges.push((self.end_offset..dirty.end, RecordState::NEW));
        }
        ranges.retain(|(offsets, _)| !offsets.is_empty());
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
        }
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
        all.extend(
            self.archiving
                .within(offsets)
                .map(|(own, &(count, cause))| (own, RecordState::Archiving { count, cause })),
        );
        all.sort_unstable_by_key(|(own, _)| own.start);
        all
    }
}
