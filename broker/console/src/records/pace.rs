//! Makes searches give way to the producers of this broker.
//!
//! A low priority is not enough: Linux lets a thread finish its time slice of milliseconds, even if a woken thread
//! waits for the same core. So the console's thread sleeps often and briefly, which also spaces out its fetches.

use std::cell::Cell;
use std::time::{Duration, Instant};

const WORK: Duration = Duration::from_micros(150);
const PAUSE: Duration = Duration::from_micros(150);
pub const FETCH_BYTES: i32 = 256 << 10;

thread_local! {
    /// All searches share the thread, and so its pace.
    static RESTED_AT: Cell<Instant> = Cell::new(Instant::now());
}

/// Blocks the whole thread, because another search would otherwise use the pause.
pub fn rest_if_due() {
    if RESTED_AT.get().elapsed() > WORK {
        std::thread::sleep(PAUSE);
        RESTED_AT.set(Instant::now());
    }
}
