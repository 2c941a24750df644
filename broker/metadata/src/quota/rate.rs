//! A rate over a sliding window of samples, which yields the same throttle times as Kafka's `Rate`.

use super::Meter;
use std::collections::VecDeque;

/// The period over which usage is measured (`quota.window.num` and `quota.window.size.seconds`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// The number of samples; at least 1.
    pub samples: u64,
    /// The duration of one sample; at least 1.
    pub sample_ms: u64,
}

impl Default for Window {
    fn default() -> Self {
        Self { samples: 11, sample_ms: 1_000 }
    }
}

impl Window {
    pub(super) const fn total_ms(self) -> u64 {
        self.samples.saturating_mul(self.sample_ms)
    }

    /// The shortest period over which a rate is averaged, which lets a new client start with a burst.
    const fn shortest_ms(self) -> u64 {
        self.total_ms() - self.sample_ms
    }
}

/// The recent usage of the clients that share a limit.
#[derive(Debug, Default)]
pub struct Rate {
    /// Oldest first, and at most one more than the window has.
    samples: VecDeque<Sample>,
}

#[derive(Debug)]
struct Sample {
    start_ms: u64,
    last_ms: u64,
    amount: f64,
}

impl Rate {
    /// Records `amount`, and returns the pause that brings the rate back to `per_second`.
    pub fn record(&mut self, now_ms: u64, window: Window, per_second: f64, amount: f64) -> u64 {
        let throttle_ms = self.throttle_ms(now_ms, window, per_second, amount);
        match self.samples.back_mut() {
            Some(last) if now_ms.saturating_sub(last.start_ms) < window.sample_ms => {
                last.amount += amount;
                last.last_ms = last.last_ms.max(now_ms);
            }
            _ => self.samples.push_back(Sample { start_ms: now_ms, last_ms: now_ms, amount }),
        }
        throttle_ms
    }

    /// Records `amount` only if it is within the limit. Otherwise returns the pause that it would have caused.
    pub fn try_record(&mut self, now_ms: u64, window: Window, per_second: f64, amount: f64) -> u64 {
        match self.throttle_ms(now_ms, window, per_second, amount) {
            0 => self.record(now_ms, window, per_second, amount),
            throttle_ms => throttle_ms,
        }
    }

    /// The time that the usage plus `more` takes at the allowed rate, less the time over which it was measured.
    fn throttle_ms(&mut self, now_ms: u64, window: Window, per_second: f64, more: f64) -> u64 {
        while self.samples.front().is_some_and(|oldest| oldest.has_expired(now_ms, window)) {
            self.samples.pop_front();
        }
        let elapsed_ms = self.samples.front().map_or(0, |oldest| now_ms.saturating_sub(oldest.start_ms));
        let measured_ms = elapsed_ms.max(window.shortest_ms() + elapsed_ms % window.sample_ms);
        let amount = self.samples.iter().map(|sample| sample.amount).sum::<f64>() + more;
        // The cast saturates, so a rate below the limit yields zero.
        (amount / per_second * 1_000.0 - measured_ms as f64).round() as u64
    }
}

impl Sample {
    const fn has_expired(&self, now_ms: u64, window: Window) -> bool {
        now_ms.saturating_sub(self.last_ms) >= window.total_ms()
    }
}

impl Meter for Rate {
    fn is_idle(&self, now_ms: u64, window: Window) -> bool {
        self.samples.back().is_none_or(|newest| newest.has_expired(now_ms, window))
    }
}
