//! The token bucket of the controller mutation quota (KIP-599), and of the quota of consumers.

use super::{Meter, Window};

/// A bucket that holds one window's worth of tokens, starts full, and may be overdrawn.
#[derive(Debug, Default)]
pub struct TokenBucket {
    /// The tokens that are missing from a full bucket at `updated_ms`.
    used: f64,
    updated_ms: u64,
    per_second: f64,
}

impl TokenBucket {
    /// Takes `tokens`, and returns the time until the bucket is no longer overdrawn.
    pub fn take(&mut self, now_ms: u64, window: Window, per_second: f64, tokens: f64) -> u64 {
        self.per_second = per_second;
        self.used = self.used_at(now_ms) + tokens;
        self.updated_ms = now_ms;
        // The cast saturates, so a bucket that has tokens left yields zero.
        (self.used / per_second * 1_000.0 - window.total_ms() as f64).round() as u64
    }

    /// The tokens in the bucket, which are negative while it is overdrawn.
    pub(super) fn left(&mut self, now_ms: u64, window: Window, per_second: f64) -> f64 {
        self.take(now_ms, window, per_second, 0.0);
        per_second * window.total_ms() as f64 / 1_000.0 - self.used
    }

    fn used_at(&self, now_ms: u64) -> f64 {
        let refilled = self.per_second * now_ms.saturating_sub(self.updated_ms) as f64 / 1_000.0;
        (self.used - refilled).max(0.0)
    }
}

impl Meter for TokenBucket {
    fn is_idle(&self, now_ms: u64, _window: Window) -> bool {
        self.used_at(now_ms) <= 0.0
    }
}
