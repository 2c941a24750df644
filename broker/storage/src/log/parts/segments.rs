//! The ordered segments of a log (Kafka's `LogSegments`).

use crate::segment::Segment;
use ottla_types::Offset;
use std::ops::{Deref, DerefMut, Range};

/// Segments by increasing base offset. The last one is active, and an opened log always has one.
#[derive(Debug, Default)]
pub(crate) struct Segments(Vec<Segment>);

impl Segments {
    pub fn new(mut segments: Vec<Segment>) -> Self {
        segments.sort_unstable_by_key(|segment| segment.base_offset);
        segments.shrink_to_fit();
        Self(segments)
    }

    pub fn active(&self) -> &Segment {
        self.0.last().expect("an opened log has an active segment")
    }

    /// The index of the segment that contains `offset`; `None` if `offset` is below all segments.
    pub fn index_of(&self, offset: Offset) -> Option<usize> {
        self.0.partition_point(|segment| segment.base_offset <= offset).checked_sub(1)
    }

    /// The indexes of the segments that can contain `offset` or later offsets.
    pub fn indexes_from(&self, offset: Offset) -> Range<usize> {
        self.index_of(offset).unwrap_or(0)..self.0.len()
    }

    pub fn with_base_offset(&self, offset: Offset) -> Option<&Segment> {
        Some(&self.0[self.index_of(offset)?]).filter(|segment| segment.base_offset == offset)
    }

    /// Makes `segment` the active one.
    pub fn push(&mut self, segment: Segment) {
        // Most logs have very few segments, for which a vector's own growth would waste more than it holds.
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(1 + self.0.len() / 8);
        }
        self.0.push(segment);
    }

    /// Like [`Self::push`], but removes and returns the previous active segment if it is empty.
    pub fn roll(&mut self, segment: Segment) -> Option<Segment> {
        let empty = self.0.pop_if(|active| active.size_bytes == 0);
        self.push(segment);
        empty
    }

    /// Removes the last segment, unless it is the one at `index`.
    pub fn pop_after(&mut self, index: usize) -> Option<Segment> {
        if self.0.len() > index + 1 { self.0.pop() } else { None }
    }

    /// Removes and returns a range of inactive segments, inserting `replacement` in their place.
    pub fn replace(&mut self, range: Range<usize>, replacement: Option<Segment>) -> Vec<Segment> {
        debug_assert!(range.end < self.0.len(), "the active segment cannot be replaced");
        self.0.splice(range, replacement).collect()
    }

    pub fn check(&self, log_end_offset: Offset) {
        assert!(self.0.is_sorted_by(|a, b| a.base_offset < b.base_offset), "segments are out of order");
        // A follower that rolls across an offset gap and then fails to write has an empty segment past the
        // end.
        let active = self.active();
        assert!(
            active.size_bytes == 0 || active.base_offset <= log_end_offset,
            "the active segment starts after log end offset {log_end_offset}"
        );
    }
}

impl Deref for Segments {
    type Target = [Segment];

    fn deref(&self) -> &[Segment] {
        &self.0
    }
}

impl DerefMut for Segments {
    fn deref_mut(&mut self) -> &mut [Segment] {
        &mut self.0
    }
}
