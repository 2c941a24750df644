//! Slows the catching up of mirrors while this broker serves producers, whose requests would queue behind it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The source, the network and the followers spend several times as long on a batch as its append takes.
const PAUSE_PER_WORK: u32 = 16;
/// A fetcher appends about 1 MiB at a time, so pauses never take it below 20 MB/s.
const MAX_PAUSE: Duration = Duration::from_millis(50);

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
    pub fn pause_after(&self, work: Duration, now_ms: u64) -> Option<Duration> {
        self.has_producers(now_ms).then(|| (work * PAUSE_PER_WORK).min(MAX_PAUSE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_pauses_only_beside_producers_and_never_for_long() {
        let (pacing, work) = (Pacing::default(), Duration::from_millis(1));
        assert_eq!(pacing.pause_after(work, 0), None);
        pacing.record_produce(5_900);
        assert_eq!(pacing.pause_after(work, 6_900), Some(work * PAUSE_PER_WORK));
        assert_eq!(pacing.pause_after(Duration::from_secs(1), 6_900), Some(MAX_PAUSE));
        assert_eq!(pacing.pause_after(work, 7_000), None);
    }
}
