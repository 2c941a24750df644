//! Prevents coordinator stalls from expiring members.
//!
//! While the process is suspended or its partition does not replicate, members get no responses and so send
//! no further heartbeats. That time is added to their deadlines.

use super::Shard;
use ottla_types::Offset;

/// The longest regular interval between two calls of [`Shard::observe_progress`], in milliseconds.
pub const PROGRESS_INTERVAL_MS: u64 = 500;
/// Members get at most this long after a stall to reconnect and send a heartbeat, in milliseconds.
const GRACE_MS: u64 = 10_000;

/// The state of a shard's partition at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Progress {
    /// The monotonic time, in milliseconds.
    pub now_ms: u64,
    /// Responses that depend on later records are waiting.
    pub high_watermark: Offset,
    /// The offset of the next record to append.
    pub log_end_offset: Offset,
}

impl Shard {
    /// Postpones the deadlines of members by the time that the coordinator has lost since the last call. Must
    /// be called before [`Shard::handle_timeout`], and at least every [`PROGRESS_INTERVAL_MS`].
    pub fn observe_progress(&mut self, now: Progress) {
        let last = *self.progress.get_or_insert(now);
        let elapsed_ms = now.now_ms.saturating_sub(last.now_ms);
        if elapsed_ms < PROGRESS_INTERVAL_MS / 2 {
            return;
        }
        self.progress = Some(now);
        self.measure_memory();
        let is_stuck = last.high_watermark < last.log_end_offset && now.high_watermark == last.high_watermark;
        if is_stuck || elapsed_ms > 2 * PROGRESS_INTERVAL_MS {
            self.timers.postpone_evictions(elapsed_ms, now.now_ms + GRACE_MS);
        }
    }
}
