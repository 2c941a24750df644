//! The pages of a file that were just found in the page cache, for file systems on which each test needs a mapping.
//!
//! A lookup reads one page of an index several times, and TLS reads in small steps what a fetch has tested at once.

use parking_lot::Mutex;
use std::ops::Range;
use std::time::{Duration, Instant};

/// If pages are evicted within this time, the watchdog replaces the thread that reads them.
const TRUSTED_FOR: Duration = Duration::from_millis(50);
/// Enough for the records of one fetch, and the lookups at both their ends.
const KEPT_RANGES: usize = 4;
const SMALLEST_PAGE_BYTES: u64 = 4096;

#[derive(Debug)]
struct Found {
    range: Range<u64>,
    until: Instant,
}

/// The latest range comes first.
#[derive(Debug, Default)]
pub(super) struct CachedPages(Mutex<[Option<Found>; KEPT_RANGES]>);

impl CachedPages {
    pub fn insert(&self, range: &Range<u64>, now: Instant) {
        if range.is_empty() {
            return;
        }
        let start = range.start - range.start % SMALLEST_PAGE_BYTES;
        let end = range.end.next_multiple_of(SMALLEST_PAGE_BYTES);
        let mut kept = self.0.lock();
        kept.rotate_right(1);
        kept[0] = Some(Found { range: start..end, until: now + TRUSTED_FOR });
    }

    pub fn contains(&self, range: &Range<u64>, now: Instant) -> bool {
        let covers = |found: &Found| found.range.start <= range.start && range.end <= found.range.end;
        self.0.lock().iter().flatten().any(|found| covers(found) && now < found.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_pages_are_trusted_briefly() {
        let pages = CachedPages::default();
        let now = Instant::now();
        pages.insert(&(5_000..5_008), now);
        pages.insert(&(8..8), now);
        let found = [4_096..8_192, 4_095..4_100, 8_000..8_193, 0..8].map(|range| pages.contains(&range, now));
        assert_eq!(found, [true, false, false, false]);
        assert!(!pages.contains(&(5_000..5_008), now + TRUSTED_FOR));
    }
}
