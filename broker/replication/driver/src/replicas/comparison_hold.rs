//! Keeps a replica's answer to a comparison true until the end of its tiering is decided.
//!
//! A replica that makes room on its volume deletes uploaded records within its local retention. That changes no partition
//! epoch, so the controller could not notice it between the comparison and its commit.

/// A replica that has answered keeps its records for at least this long.
pub const PROMISE_MS: u64 = 60_000;
/// The surplus serves a request that follows its own validation.
const HOLD_MS: u64 = PROMISE_MS + 10_000;

#[derive(Debug, Default)]
pub struct ComparisonHold {
    until_ms: Option<u64>,
    /// The volume is waiting for room. The hold is then not extended, so that repeated requests cannot fill it.
    is_in_the_way: bool,
}

impl ComparisonHold {
    /// Returns false if the replica cannot promise to keep its records.
    pub fn promise(&mut self, now_ms: u64) -> bool {
        if !self.is_in_the_way {
            self.until_ms = Some(now_ms + HOLD_MS);
        }
        self.until_ms >= Some(now_ms + PROMISE_MS)
    }

    /// Call this only with current metadata, which would have the end of the tiering by now.
    pub fn expire(&mut self, now_ms: u64) {
        if self.until_ms.is_some_and(|until_ms| now_ms >= until_ms) {
            *self = Self::default();
        }
    }

    /// Returns true if the replica may delete records within its local retention.
    pub fn ask_for_room(&mut self) -> bool {
        self.is_in_the_way = self.until_ms.is_some();
        !self.is_in_the_way
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_comparison_extends_the_hold() {
        let mut hold = ComparisonHold::default();
        assert!(hold.promise(0));
        assert!(hold.promise(50_000));
        hold.expire(50_000 + PROMISE_MS);
        assert!(!hold.ask_for_room());
    }

    #[test]
    fn repeated_comparisons_do_not_keep_a_volume_full() {
        let mut hold = ComparisonHold::default();
        assert!(hold.promise(0));
        assert!(!hold.ask_for_room());
        assert!(hold.promise(10_000));
        assert!(!hold.promise(10_001));
        hold.expire(HOLD_MS);
        assert!(hold.ask_for_room());
        assert!(hold.promise(HOLD_MS));
    }
}
