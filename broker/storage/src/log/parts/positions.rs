//! A cache of file positions for the offsets that are likely to be fetched next.

use super::recent::RecentBytes;
use super::segments::Segments;
use ottla_types::Offset;

/// The position at which `offset` starts in the segment with base offset `segment`.
#[derive(Debug, Clone, Copy, Default)]
struct Boundary {
    segment: Offset,
    offset: Offset,
    position: u64,
}

const CAPACITY: usize = 6;

/// Recent batch boundaries, at which reads ended and appends began. They let sequential consumers and
/// caught-up followers fetch without an index lookup. Must be cleared when a segment is truncated or
/// replaced.
#[derive(Debug, Default)]
pub(crate) struct PositionCache {
    appends: [Boundary; CAPACITY],
    reads: [Boundary; CAPACITY],
    next_append: u8,
    next_read: u8,
    /// Kept here because it becomes stale together with the positions.
    pub recent: RecentBytes,
}

impl PositionCache {
    pub fn record_append(&mut self, segment: Offset, offset: Offset, position: u64) {
        self.appends[usize::from(self.next_append)] = Boundary { segment, offset, position };
        self.next_append = (self.next_append + 1) % CAPACITY as u8;
    }

    pub fn record_read(&mut self, segment: Offset, offset: Offset, position: u64) {
        if self.get(segment, offset).is_none() {
            self.reads[usize::from(self.next_read)] = Boundary { segment, offset, position };
            self.next_read = (self.next_read + 1) % CAPACITY as u8;
        }
    }

    pub fn get(&self, segment: Offset, offset: Offset) -> Option<u64> {
        if offset == segment {
            return Some(0);
        }
        let matches =
            |cached: &&Boundary| cached.offset == offset && cached.segment == segment && cached.position > 0;
        self.appends.iter().chain(&self.reads).find(matches).map(|cached| cached.position)
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    pub fn check(&self, segments: &Segments) {
        for cached in self.appends.iter().chain(&self.reads) {
            let segment = segments.with_base_offset(cached.segment);
            assert!(segment.is_none_or(|segment| cached.position <= segment.size_bytes), "stale {cached:?}");
        }
    }
}
