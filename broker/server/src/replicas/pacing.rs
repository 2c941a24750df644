//! Slows the catching up of mirrors while this broker serves producers, whose requests would queue behind it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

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

#[derive(Debug, Default)]
pub struct Pacing {
    /// The second from which producers count as idle. It rarely changes, so the threads share it cheaply.
    idle_from_s: AtomicU64,
}

impl Pacing {
    pub fn record_produce(&self, now_ms: u64) {
        let idle_from_s = now_ms / 1_000 + 2;
        if self.idle_from_s.load(Relaxed) < idle_from_s {
            self.idle_from_s.store(idle_from_s, Relaxed);
        }
    }

    pub fn has_producers(&self, now_ms: u64) -> bool {
        now_ms / 1_000 < self.idle_from_s.load(Relaxed)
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
    fn a_distant_source_is_asked_for_more_at_a_time() {
        let sizes = [1, 30, 60_000].map(|ms| paced_fetch_bytes(Duration::from_millis(ms)));
        assert_eq!(sizes, [MIN_FETCH_BYTES, 3_000_000, i32::MAX]);
    }
}
