//! The time that pure code is handed.

use crate::TimestampMs;

/// The monotonic and wall-clock times of one event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timestamps {
    /// Monotonic milliseconds, used for timeouts.
    pub now_ms: u64,
    /// Unix milliseconds, used in records.
    pub wall_ms: TimestampMs,
}
