//! The delays between the attempts of something that is retried without end.

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use std::time::Duration;

/// Delays in whole milliseconds that double up to a maximum. They have no jitter, so a simulation can repeat them.
#[derive(Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    /// Built at the first failure, so that a request that succeeds at once does not pay for it.
    delays: Option<Box<ExponentialBackoff>>,
}

impl Backoff {
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, delays: None }
    }

    pub fn next_delay(&mut self) -> Duration {
        let delays = self.delays.get_or_insert_with(|| {
            let builder = ExponentialBuilder::new().with_min_delay(self.first).with_max_delay(self.max);
            // Without a seed, the builder would read the clock to make one.
            Box::new(builder.without_max_times().with_jitter_seed(0).build())
        });
        let delay = delays.next().unwrap_or(self.max);
        // backon multiplies in `f32`, and a timer would round the error up to the next millisecond.
        let millis = (delay.as_secs_f64() * 1_000.0).round();
        Duration::from_millis(millis as u64).min(self.max)
    }

    /// Begins again with the first delay.
    pub fn reset(&mut self) {
        self.delays = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn delays_double_exactly_and_stay_at_the_maximum_until_a_reset() {
        let mut backoff = Backoff::new(ms(100), ms(1_000));
        for expected in [100, 200, 400, 800].into_iter().chain([1_000; 100]) {
            assert_eq!(backoff.next_delay(), ms(expected));
        }
        backoff.reset();
        assert_eq!(backoff.next_delay(), ms(100));
    }

    #[test]
    fn the_maximum_also_limits_the_first_delay() {
        assert_eq!(Backoff::new(ms(u64::MAX), ms(5)).next_delay(), ms(5));
    }
}
