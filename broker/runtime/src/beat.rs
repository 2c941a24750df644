//! Common moments for periodic work, so that an idle process wakes up once for all of it.
//!
//! Only waits of a whole number of beats are aligned, so that a repeated wait keeps its period. Outside of a
//! [`Pool`], all waits are exact.

use crate::{Pool, clock};
use std::time::{Duration, Instant};
use tokio::time::Sleep;

/// A second must be a whole number of beats.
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
    let is_whole = !wait.is_zero() && wait.subsec_nanos().is_multiple_of(BEAT.subsec_nanos());
    match Pool::home() {
        Some(shard) if is_whole => last_beat(shard.pool.started, now + wait + tolerance),
        _ => now + wait,
    }
}

fn last_beat(first: Instant, limit: Instant) -> Instant {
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
