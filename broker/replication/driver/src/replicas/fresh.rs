//! Decides which records are sent without being verified: those that were appended a moment ago.
//!
//! Their checksums were verified when they arrived, and the page cache still has the bytes that were written. Any
//! other cached page may have come from the disk, through read-ahead, another reader, the scrub or an earlier process.
//!
//! Appends do no work for this. Readers note the log end offset, and all records from there on were appended later.

use ottla_types::Offset;

/// No record that is older than this counts as fresh.
const FRESH_MS: u64 = 500;

/// The log end offset at a time.
#[derive(Debug, Clone, Copy)]
struct Sample {
    log_end_offset: Offset,
    at_ms: u64,
}

/// The last two samples of one replica, the older one first.
#[derive(Debug, Default)]
pub struct FreshRecords([Option<Sample>; 2]);

impl FreshRecords {
    pub fn observe(&mut self, log_end_offset: Offset, now_ms: u64) {
        let latest = self.0[1];
        if latest.is_none_or(|latest| now_ms >= latest.at_ms + FRESH_MS / 2) {
            self.0 = [latest, Some(Sample { log_end_offset, at_ms: now_ms })];
        }
    }

    /// True if the records from `offset` on are known to be fresh.
    pub fn contains(&self, offset: Offset, now_ms: u64) -> bool {
        let mut samples = self.0.iter().flatten();
        samples.any(|sample| sample.log_end_offset <= offset && now_ms < sample.at_ms + FRESH_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_records_that_the_first_reader_finds_are_not_fresh() {
        let mut fresh = FreshRecords::default();
        assert!(!fresh.contains(0, 0));
        fresh.observe(10, 0);
        assert_eq!([9, 10].map(|offset| fresh.contains(offset, 0)), [false, true]);
        assert!(!fresh.contains(10, FRESH_MS));
    }

    #[test]
    fn a_reader_that_keeps_up_gets_fresh_records_and_one_that_lags_does_not() {
        let mut fresh = FreshRecords::default();
        // One record is appended in each millisecond.
        for now_ms in 0..5_000 {
            let log_end_offset = now_ms as Offset;
            fresh.observe(log_end_offset, now_ms);
            assert!(fresh.contains((log_end_offset - 200).max(0), now_ms));
            assert!(!fresh.contains(log_end_offset - FRESH_MS as Offset, now_ms));
        }
    }
}
