//! Keeps a producer from paying for the backlogs of those that share its quota.
//!
//! A [`super::Rate`] gives every request the pause that repays the debt of all. Ten batches of 1 MB under a quota of
//! 100 kB/s thus pause the sender of one small record for 90 s, which is longer than its request timeout.

use super::Window;
use ottla_types::limits::QUOTA_TRACKED_CLIENTS;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The pauses of a broker's producers. Their number is an upper bound on those that wait for any one quota.
#[derive(Debug, Default)]
pub struct PausedProducers {
    /// The end of each pause; at most [`QUOTA_TRACKED_CLIENTS`].
    ends_ms: BinaryHeap<Reverse<u64>>,
}

impl PausedProducers {
    /// Begins a pause of at most `debt_ms`, for a request that takes `cost_ms` at the rate of its quota.
    ///
    /// Each of n paused producers waits n times its own cost, so together they keep within the quota.
    pub fn pause(&mut self, now_ms: u64, window: Window, debt_ms: u64, cost_ms: f64) -> u64 {
        while self.ends_ms.peek().is_some_and(|Reverse(end_ms)| *end_ms <= now_ms) {
            self.ends_ms.pop();
        }
        if self.ends_ms.len() >= QUOTA_TRACKED_CLIENTS {
            return debt_ms;
        }
        let producers = self.ends_ms.len() + 1;
        let share_ms = (cost_ms * producers as f64).ceil() as u64;
        let pause_ms = debt_ms.min(share_ms.max(window.sample_ms));
        self.ends_ms.push(Reverse(now_ms.saturating_add(pause_ms)));
        pause_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::Rate;

    const PER_SECOND: f64 = 100_000.0;
    const DURATION_MS: u64 = 1_800_000;

    /// Runs producers that send requests of these sizes without a rest. Returns the bytes per second of all, and
    /// the longest pause of the first.
    fn run(sizes: &[f64], is_fair: bool) -> (f64, u64) {
        let window = Window::default();
        let mut rate = Rate::default();
        let mut paused = PausedProducers::default();
        let mut turns: BinaryHeap<_> = (0..sizes.len()).map(|producer| Reverse((0, producer))).collect();
        let mut total = 0.0;
        let mut longest_ms = 0;
        while let Some(Reverse((now_ms @ ..DURATION_MS, producer))) = turns.pop() {
            let bytes = sizes[producer];
            let mut pause_ms = rate.record(now_ms, window, PER_SECOND, bytes);
            if is_fair && pause_ms > 0 {
                pause_ms = paused.pause(now_ms, window, pause_ms, bytes / PER_SECOND * 1_000.0);
            }
            if producer == 0 {
                longest_ms = longest_ms.max(pause_ms);
            }
            total += bytes;
            turns.push(Reverse((now_ms + pause_ms + 10, producer)));
        }
        (total / DURATION_MS as f64 * 1_000.0, longest_ms)
    }

    #[test]
    fn a_small_request_waits_one_sample_beside_any_backlogs() {
        for backlogs in [10, 100] {
            let sizes = [vec![100.0], vec![1e6; backlogs]].concat();
            assert!(run(&sizes, false).1 >= 89_000);
            assert_eq!(run(&sizes, true).1, 1_000);
        }
    }

    #[test]
    fn shorter_pauses_do_not_lift_the_quota() {
        for (producers, bytes) in [(1, 1e6), (1, 16e3), (3, 1e5), (10, 1e6), (50, 16e3), (1_000, 16e3)] {
            let sizes = vec![bytes; producers];
            let allowed = run(&sizes, false).0.max(PER_SECOND);
            let reached = run(&sizes, true).0;
            assert!(reached < allowed * 1.1, "{producers} producers of {bytes}: {reached} and {allowed}");
        }
    }
}
