//! Shares `consumer_byte_rate` among consumers, so that each of them makes progress.
//!
//! A response that fits the allowance is sent. A larger one is withheld, and its consumer waits for the turn, whose
//! holder may overdraw the allowance once. The overdraft is repaid before anything else fits, so the rate holds in
//! the long run. The turn belongs to the consumer that has waited longest.

use super::{Meter, TokenBucket, Window};

/// A read is never limited to less than the quota of this time, so that a waiting consumer gets a useful response.
const MIN_READ_MS: f64 = 250.0;
/// A turn passes to any consumer if its holder is this late, as after a lost connection.
const GRACE_MS: u64 = 2_000;
/// A turn that is this much overdue may be forgotten. A client whose pause outlasts its timeouts returns sooner.
const FORGOTTEN_MS: u64 = 600_000;

/// The recent fetches of the consumers that share a limit.
#[derive(Debug, Default)]
pub struct FetchAllowance {
    bucket: TokenBucket,
    turn: Option<Turn>,
}

/// The connection that a response is for.
#[derive(Debug, Clone, Copy)]
pub struct Consumer {
    pub connection: u64,
    /// The time since which all its records have been withheld.
    pub waits_since_ms: Option<u64>,
    /// The connection was paused before. As in Kafka, the first response beyond the quota is empty.
    pub was_throttled: bool,
}

#[derive(Debug, Clone, Copy)]
struct Turn {
    holder: Place,
    due_ms: u64,
}

/// A lower place is served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    waits_since_ms: u64,
    connection: u64,
}

/// Whether a Fetch response may carry its records, and the pause that follows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchDecision {
    pub sends_records: bool,
    pub throttle_ms: u64,
}

/// Kafka lets an idle client use all samples but one at once.
const fn burst(window: Window) -> Window {
    Window { samples: window.samples - 1, ..window }
}

impl FetchAllowance {
    /// The size to which a read should be limited.
    pub fn read_bytes(&mut self, now_ms: u64, window: Window, per_second: f64) -> u64 {
        self.bucket.left(now_ms, burst(window), per_second).max(per_second * MIN_READ_MS / 1_000.0).ceil()
            as u64
    }

    /// Records bytes that cannot be withheld, and returns the pause after them.
    pub fn record(&mut self, now_ms: u64, window: Window, per_second: f64, bytes: f64) -> u64 {
        self.bucket.take(now_ms, burst(window), per_second, bytes)
    }

    /// Decides on a response with `bytes` of records, and records them if they are sent.
    pub fn decide(
        &mut self,
        now_ms: u64,
        window: Window,
        per_second: f64,
        bytes: f64,
        consumer: Consumer,
    ) -> FetchDecision {
        if bytes <= 0.0 {
            return FetchDecision { sends_records: true, throttle_ms: 0 };
        }
        let left = self.bucket.left(now_ms, burst(window), per_second);
        // The cast saturates, so a response that fits yields zero.
        let shortfall_ms = ((bytes - left) / per_second * 1_000.0).round() as u64;
        let place = Place {
            waits_since_ms: consumer.waits_since_ms.unwrap_or(now_ms),
            connection: consumer.connection,
        };
        if shortfall_ms == 0 {
            self.turn.take_if(|turn| turn.holder.connection == place.connection);
            return FetchDecision {
                sends_records: true,
                throttle_ms: self.record(now_ms, window, per_second, bytes),
            };
        }
        let is_taken = |turn: Turn| turn.holder < place && now_ms < turn.due_ms.saturating_add(GRACE_MS);
        if self.turn.is_some_and(is_taken) {
            return FetchDecision { sends_records: false, throttle_ms: shortfall_ms };
        }
        // A turn keeps its time when it changes hands, and when other consumers use the allowance meanwhile.
        let promised_ms = self.turn.map_or(u64::MAX, |turn| turn.due_ms);
        let due_ms = promised_ms.min(now_ms.saturating_add(shortfall_ms));
        let is_repaid = self.record(now_ms, window, per_second, 0.0) == 0;
        if due_ms <= now_ms || (consumer.was_throttled && is_repaid) {
            self.turn = None;
            return FetchDecision {
                sends_records: true,
                throttle_ms: self.record(now_ms, window, per_second, bytes),
            };
        }
        self.turn = Some(Turn { holder: place, due_ms });
        FetchDecision { sends_records: false, throttle_ms: due_ms - now_ms }
    }
}

impl Meter for FetchAllowance {
    fn is_idle(&self, now_ms: u64, window: Window) -> bool {
        let is_forgotten = |turn: Turn| now_ms >= turn.due_ms.saturating_add(FORGOTTEN_MS);
        self.bucket.is_idle(now_ms, window) && self.turn.is_none_or(is_forgotten)
    }
}
