//! Converts a share-partition from and to its stored state.

use super::ranges::Ranges;
use super::schedule::Schedule;
use super::{Counters, SharePartition};
use crate::fail_point;
use crate::share::{Config, MemoryQuota, RecordState, Update};
use ottla_types::{LeaderEpoch, Offset, TimestampMs};
use rangemap::RangeSet;
use std::ops::Range;
use std::sync::Arc;

impl SharePartition {
    /// Restores the state of a snapshot whose start offset is resolved. The log has lost the records from
    /// `valid_end` on, if there were any, so the records that reuse their offsets are new.
    #[must_use]
    pub fn restore(state: &Update, valid_end: Offset, config: Config, quota: &Arc<MemoryQuota>) -> Self {
        let mut this = Self {
            config: config.clone(),
            end_offset: state.start_offset.min(valid_end),
            available: Ranges::new(),
            acquired: Ranges::new(),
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
            charge: quota.charge(0),
            counters: Counters::default(),
        };
        for (offsets, stored) in &state.ranges {
            if offsets.end > valid_end {
                this.dirty.insert(valid_end..offsets.end);
            }
            let offsets = offsets.start.min(valid_end)..offsets.end.min(valid_end);
            this.available.insert(this.end_offset..offsets.start, 0);
            this.end_offset = offsets.end;
            match *stored {
                RecordState::Available { count, at_ms } => this.delayed.insert(offsets, (count, at_ms)),
                RecordState::Archiving { count, cause } => this.archiving.insert(offsets, (count, cause)),
                RecordState::Finished => {}
            }
        }
        let position = state.schedule;
        fail_point!("forget-share-schedule", let position = None);
        this.schedule = position.map(|it| Schedule::restore(it, this.end_offset)).unwrap_or_default();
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
        self.is_touched = false;
        Update { leader_epoch, start_offset, ranges, schedule: self.schedule.position(), dead: self.dead }
    }

    /// The unfinished records within `offsets` in ascending order, as they are stored.
    pub(super) fn tracked(&self, offsets: Range<Offset>) -> Vec<(Range<Offset>, RecordState)> {
        let available = |count, at_ms| RecordState::Available { count, at_ms };
        let mut all = Vec::new();
        all.extend(self.available.within(offsets.clone()).map(|(own, count)| (own, available(*count, 0))));
        all.extend(
            self.acquired.within(offsets.clone()).map(|(own, lock)| (own, available(lock.count - 1, 0))),
        );
        all.extend(
            self.delayed.within(offsets.clone()).map(|(own, (count, at))| (own, available(*count, *at))),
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
