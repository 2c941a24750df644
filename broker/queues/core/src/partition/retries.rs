//! The records that wait for a retry or for the end of their lease, with an index of their times.

use super::Attempts;
use super::ranges::{ALL, Ranges};
use ottla_types::{Offset, TimestampMs};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::{Deref, Range};

/// The index may have this many outdated entries, besides one for each range.
const SPARE_TIMERS: usize = 64;

type Retry = (Attempts, TimestampMs);

#[derive(Debug)]
pub(super) struct Retries {
    ranges: Ranges<Retry>,
    /// Covers every range with its time, start and end. An entry stays when its records leave early.
    timers: BinaryHeap<Reverse<(TimestampMs, Offset, Offset)>>,
}

impl Retries {
    pub fn new() -> Self {
        Self { ranges: Ranges::new(), timers: BinaryHeap::new() }
    }

    pub fn insert(&mut self, offsets: Range<Offset>, retry @ (_, at): Retry) {
        self.timers.push(Reverse((at, offsets.start, offsets.end)));
        self.ranges.insert(offsets, retry);
        if self.timers.len() > 2 * self.ranges.ranges() + SPARE_TIMERS {
            self.timers =
                self.ranges.within(ALL).map(|(own, (_, at))| Reverse((*at, own.start, own.end))).collect();
        }
    }

    pub fn take(
        &mut self,
        offsets: Range<Offset>,
        is_selected: impl Fn(&Retry) -> bool,
    ) -> Vec<(Range<Offset>, Retry)> {
        self.ranges.take(offsets, is_selected)
    }

    pub fn take_due(&mut self, now: TimestampMs) -> Vec<(Range<Offset>, Retry)> {
        let mut due = Vec::new();
        while self.next_at() <= now
            && let Some(Reverse((_, start, end))) = self.timers.pop()
        {
            due.extend(self.ranges.take(start..end, |(_, at)| *at <= now));
        }
        if self.timers.capacity() > 4 * self.timers.len() + SPARE_TIMERS {
            self.timers.shrink_to_fit();
        }
        due
    }

    /// A lower bound of all times.
    pub fn next_at(&self) -> TimestampMs {
        self.timers.peek().map_or(TimestampMs::MAX, |Reverse((at, ..))| *at)
    }

    pub fn memory_bytes(&self) -> usize {
        self.timers.len() * size_of::<(TimestampMs, Offset, Offset)>()
    }
}

impl Deref for Retries {
    type Target = Ranges<Retry>;

    fn deref(&self) -> &Self::Target {
        &self.ranges
    }
}
