//! Enforces `log.cleaner.io.max.bytes.per.second` across all cleaner threads.

use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// A rate limiter without bursts: unused capacity does not accumulate.
#[derive(Debug)]
pub struct Throttle {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    bytes_per_second: f64,
    /// The time at which the work recorded so far would finish at the configured rate.
    due: Instant,
}

impl Throttle {
    /// The throttle starts without a limit.
    pub fn new(now: Instant) -> Self {
        Self { state: Mutex::new(State { bytes_per_second: f64::MAX, due: now }) }
    }

    pub fn set(&self, bytes_per_second: f64) {
        self.state.lock().bytes_per_second = bytes_per_second.max(1.0);
    }

    /// Records `bytes` of completed I/O and returns how long to pause.
    pub fn record(&self, bytes: u64, now: Instant) -> Duration {
        let mut state = self.state.lock();
        let cost = Duration::try_from_secs_f64(bytes as f64 / state.bytes_per_second).unwrap_or(MAX_DELAY);
        state.due = state.due.max(now) + cost.min(MAX_DELAY);
        state.due.saturating_duration_since(now)
    }
}

/// Caps the delay that a single call adds.
const MAX_DELAY: Duration = Duration::from_secs(3_600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_delayed_to_match_the_rate() {
        let start = Instant::now();
        let throttle = Throttle::new(start);
        assert_eq!(throttle.record(1 << 30, start).as_millis(), 0, "no limit yet");
        throttle.set(1_000.0);
        assert_eq!(throttle.record(500, start).as_millis(), 500);
        assert_eq!(throttle.record(500, start).as_millis(), 1_000, "delays accumulate across threads");
        let later = start + Duration::from_secs(10);
        assert_eq!(throttle.record(100, later).as_millis(), 100, "unused capacity does not accumulate");
    }
}
