//! Notices a follower that keeps asking for records that it was already sent.
//!
//! A leader sends its files without reading them, but a follower verifies every checksum and fetches a refused
//! batch again. The repetition makes the leader verify those records, and needs nothing new in the protocol.

use ottla_types::{BrokerId, Offset};

/// One fetch may read a partition several times, so an earlier repetition means nothing.
const FIRST_CHECK_MS: u64 = 500;
/// A follower may be stuck for a reason of its own, such as a full disk.
const RECHECK_MS: u64 = 60_000;

/// For each follower, the last offset from which it was sent records, and the time at which that is suspicious.
#[derive(Debug, Default)]
pub struct Refetches(Vec<(BrokerId, Offset, u64)>);

impl Refetches {
    /// Notes that `follower` is sent the records at `offset`. Returns true if they should be verified.
    pub fn record(&mut self, follower: BrokerId, offset: Offset, now_ms: u64) -> bool {
        let first = (follower, offset, now_ms + FIRST_CHECK_MS);
        match self.0.iter_mut().find(|known| known.0 == follower) {
            None => self.0.push(first),
            Some(known) if known.1 != offset => *known = first,
            Some((.., due_ms)) if now_ms >= *due_ms => {
                *due_ms = now_ms + RECHECK_MS;
                return true;
            }
            Some(_) => {}
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_follower_that_stays_at_one_offset_causes_a_verification() {
        let mut refetches = Refetches::default();
        let fetches = [(2, 0, 0), (2, 5, 900), (2, 5, 901), (3, 5, 2_000), (2, 5, 2_000), (2, 5, 3_000)];
        let verifies = fetches.map(|(broker, offset, now)| refetches.record(BrokerId(broker), offset, now));
        assert_eq!(verifies, [false, false, false, false, true, false]);
        assert!(refetches.record(BrokerId(2), 5, 2_000 + RECHECK_MS));
    }
}
