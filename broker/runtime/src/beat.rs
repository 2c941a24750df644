//! Common moments for periodic work, so that an idle process wakes up once for all of it.
//!
//! Waits that are shorter than a beat are exact, and so are all waits outside of a [`Pool`].

use crate::{Pool, clock};
use std::time::{Duration, Instant};
use tokio::time::Sleep;

pub const BEAT: Duration = Duration::from_millis(500);

/// The beat that is nearest to the end of `interval`.
pub fn after(interval: Duration) -> Instant {
    align(clock::now(), interval, BEAT / 2)
}

/// Sleeps until [`after`].
pub fn sleep(interval: Duration) -> Sleep {
    tokio::time::sleep_until(after(interval).into())
}

/// The last beat within `wait`.
#[inline]
pub fn within(wait: Duration) -> Instant {
    align(clock::recent(), wait, Duration::ZERO)
}

fn align(now: Instant, wait: Duration, tolerance: Duration) -> Instant {
    match Pool::home() {
        Some(shard) if wait >= BEAT => last_beat(shard.pool.started, now + wait + tolerance),
        _ => now + wait,
    }
}

fn last_beat(first: Instant, limit: Instant) -> Instant {
    // A second is a whole number of beats.
    let excess_ns = (limit - first).subsec_nanos() % BEAT.subsec_nanos();
    limit - Duration::new(0, excess_ns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_within_one_beat_coincide() {
        let first = Instant::now();
        let beats = [0, 499, 500, 999, 86_400_501]
            .map(|ms| (last_beat(first, first + Duration::from_millis(ms)) - first).as_millis());
        assert_eq!(beats, [0, 0, 500, 500, 86_400_500]);
    }
}
