//! Tells bulk work when to give way to producers, whose requests would queue behind it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// From this size on, moving work to another thread costs little beside the work itself.
pub const BULK_BYTES: usize = 128 << 10;

/// The source, the network and the followers spend several times as long on a batch as its append takes.
const PAUSE_PER_WORK: u32 = 16;
/// Pauses alone never take a fetcher below 25 MB/s, and small fetches alone never below 100 MB/s.
const MAX_PAUSE_NS_PER_BYTE: u64 = 40;
const FETCH_BYTES_PER_US: u128 = 100;
const MIN_FETCH_BYTES: i32 = 256 << 10;

/// The size of a fetch after a pause. A producer's request may wait behind all of it, here and at the followers,
/// so it is as small as the distance to the source allows.
pub fn paced_fetch_bytes(round_trip: Duration) -> i32 {
    i32::try_from(round_trip.as_micros() * FETCH_BYTES_PER_US).unwrap_or(i32::MAX).max(MIN_FETCH_BYTES)
}

/// The second from which some traffic counts as idle. It rarely changes, so the threads share it cheaply.
#[derive(Debug, Default)]
struct IdleFrom(AtomicU64);

impl IdleFrom {
    fn postpone(&self, now_ms: u64) {
        let idle_from_s = now_ms / 1_000 + 2;
        if self.0.load(Relaxed) < idle_from_s {
            self.0.store(idle_from_s, Relaxed);
        }
    }

    fn is_after(&self, now_ms: u64) -> bool {
        now_ms / 1_000 < self.0.load(Relaxed)
    }
}

#[derive(Debug, Default)]
pub struct Pacing {
    producers: IdleFrom,
    replication: IdleFrom,
}

impl Pacing {
    pub fn record_produce(&self, now_ms: u64) {
        self.producers.postpone(now_ms);
    }

    /// Notes that an in-sync follower on this broker has received records.
    pub fn record_replication(&self, now_ms: u64) {
        self.replication.postpone(now_ms);
    }

    pub fn has_producers(&self, now_ms: u64) -> bool {
        self.producers.is_after(now_ms)
    }

    /// True if producers have recently waited for this broker, as a leader or as a follower.
    pub fn has_live_records(&self, now_ms: u64) -> bool {
        self.has_producers(now_ms) || self.replication.is_after(now_ms)
    }

    /// True if live records would wait behind the work on so many bytes of a backlog.
    pub fn is_bulk(&self, backlog_bytes: usize, now_ms: u64) -> bool {
        backlog_bytes >= BULK_BYTES && self.has_live_records(now_ms)
    }

    /// The pause after an append that took `work`. A busier broker works longer, and so pauses longer.
    pub fn pause_after(&self, work: Duration, bytes: usize, now_ms: u64) -> Option<Duration> {
        let longest = Duration::from_nanos(bytes as u64 * MAX_PAUSE_NS_PER_BYTE);
        self.has_producers(now_ms).then(|| (work * PAUSE_PER_WORK).min(longest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_pauses_only_beside_producers_and_never_for_long() {
        let (pacing, work) = (Pacing::default(), Duration::from_millis(1));
        assert_eq!(pacing.pause_after(work, 1_000_000, 0), None);
        pacing.record_produce(5_900);
        assert_eq!(pacing.pause_after(work, 1_000_000, 6_900), Some(work * PAUSE_PER_WORK));
        assert_eq!(
            pacing.pause_after(Duration::from_secs(1), 1_000_000, 6_900),
            Some(Duration::from_millis(40))
        );
        assert_eq!(pacing.pause_after(work, 1_000_000, 7_000), None);
    }

    #[test]
    fn a_large_backlog_is_bulk_work_only_beside_live_records() {
        for record in [Pacing::record_produce, Pacing::record_replication] {
            let pacing = Pacing::default();
            record(&pacing, 5_900);
            assert!(pacing.is_bulk(BULK_BYTES, 6_900));
            assert!(!pacing.is_bulk(BULK_BYTES - 1, 6_900));
            assert!(!pacing.is_bulk(BULK_BYTES, 7_000));
        }
    }

    #[test]
    fn a_distant_source_is_asked_for_more_at_a_time() {
        let sizes = [1, 30, 60_000].map(|ms| paced_fetch_bytes(Duration::from_millis(ms)));
        assert_eq!(sizes, [MIN_FETCH_BYTES, 3_000_000, i32::MAX]);
    }
}
