//! A map from offsets to values that merges equal neighbours and counts its offsets.

use ottla_types::Offset;
use rangemap::RangeMap;
use std::ops::Range;

pub(super) const ALL: Range<Offset> = 0..Offset::MAX;

pub(super) const fn len(offsets: &Range<Offset>) -> i64 {
    offsets.end - offsets.start
}

/// Every method accepts empty ranges.
#[derive(Debug)]
pub(super) struct Ranges<V> {
    map: RangeMap<Offset, V>,
    records: i64,
}

impl<V: Eq + Clone> Ranges<V> {
    pub fn new() -> Self {
        Self { map: RangeMap::new(), records: 0 }
    }

    pub const fn records(&self) -> i64 {
        self.records
    }

    pub fn ranges(&self) -> usize {
        self.map.len()
    }

    pub fn first_offset(&self) -> Option<Offset> {
        self.map.first_range_value().map(|(offsets, _)| offsets.start)
    }

    pub fn first_from(&self, offset: Offset) -> Option<Offset> {
        self.within(offset..Offset::MAX).next().map(|(own, _)| own.start)
    }

    /// The entries in ascending order, cut to `offsets`.
    pub fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = (Range<Offset>, &V)> {
        let Range { start, end } = offsets;
        let cut = self
            .map
            .overlapping(offsets)
            .map(move |(own, value)| (own.start.max(start)..own.end.min(end), value));
        cut.filter(|(own, _)| !own.is_empty())
    }

    /// The offsets must not be in the map.
    pub fn insert(&mut self, offsets: Range<Offset>, value: V) {
        if !offsets.is_empty() {
            self.records += len(&offsets);
            self.map.insert(offsets, value);
        }
    }

    pub fn remove(&mut self, offsets: Range<Offset>) {
        if !offsets.is_empty() {
            self.records -= self.within(offsets.clone()).map(|(own, _)| len(&own)).sum::<i64>();
            self.map.remove(offsets);
        }
    }

    /// Removes and returns the selected entries within `offsets`.
    pub fn take(
        &mut self,
        offsets: Range<Offset>,
        is_selected: impl Fn(&V) -> bool,
    ) -> Vec<(Range<Offset>, V)> {
        if self.records == 0 || offsets.is_empty() {
            return Vec::new();
        }
        let selected = self.within(offsets).filter(|(_, value)| is_selected(value));
        let taken: Vec<_> = selected.map(|(own, value)| (own, value.clone())).collect();
        taken.iter().for_each(|(own, _)| self.remove(own.clone()));
        taken
    }
}
