//! Readings of the clocks that the code of one poll shares.
//!
//! Only a serving thread of the pool remembers a reading. Everywhere else, each function reads the clock.

use std::cell::Cell;
use std::time::{Duration, Instant, SystemTime};

const WALL_CLOCK_RESOLUTION: Duration = Duration::from_micros(500);

thread_local! {
    static RECENT: Cell<Option<Instant>> = const { Cell::new(None) };
    /// A reading of the wall clock, and the monotonic time until which it is used.
    static RECENT_WALL: Cell<Option<(SystemTime, Instant)>> = const { Cell::new(None) };
}

/// Reads the monotonic clock. Call this after anything that may have waited, to keep [`recent`] current.
#[inline]
pub fn now() -> Instant {
    let now = Instant::now();
    if RECENT.get().is_some() {
        RECENT.set(Some(now));
    }
    now
}

/// The time without what this thread has computed since its last reading, which usually takes microseconds.
#[inline]
pub fn recent() -> Instant {
    RECENT.get().unwrap_or_else(Instant::now)
}

/// Like [`recent`], for the wall clock. A reading is never older than the present poll.
#[inline]
pub fn recent_wall() -> SystemTime {
    let Some(recent) = RECENT.get() else { return SystemTime::now() };
    if let Some((wall, until)) = RECENT_WALL.get()
        && recent < until
    {
        return wall;
    }
    let wall = SystemTime::now();
    RECENT_WALL.set(Some((wall, recent + WALL_CLOCK_RESOLUTION)));
    wall
}

pub(crate) fn remember(now: Instant) {
    RECENT.set(Some(now));
    RECENT_WALL.set(None);
}

/// Returns the last reading, and makes [`recent`] read the clock from now on.
pub(crate) fn forget() -> Option<Instant> {
    RECENT.take()
}
