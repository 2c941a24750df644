//! Remembers in which of the last maintenance passes a directory lacked file descriptors.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};

/// The present pass and the three before it. Clients wait between their retries, so a pass may see no failure.
const RECENT: u8 = 0b1111;
/// Each pass closes the files that it can. A shortage that returns in this many passes is not cured by that.
const LASTING_PASSES: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Shortage {
    /// One bit for each of the last eight passes. The lowest is set if a call has failed since the last pass.
    passes: AtomicU8,
    is_lasting: AtomicBool,
}

impl Shortage {
    /// Records a failure, and returns whether it is the first since the last pass.
    pub(crate) fn note(&self) -> bool {
        self.passes.fetch_or(1, Relaxed) & 1 == 0
    }

    /// Begins the next pass, and returns whether a call has failed since the last one.
    pub(crate) fn end_pass(&self) -> bool {
        let (Ok(passes) | Err(passes)) = self.passes.try_update(Relaxed, Relaxed, |passes| Some(passes << 1));
        // A broker that leads nothing opens fewer files, so fewer failures do not mean that the shortage is over.
        let has_lasted = self.is_lasting() || passes.count_ones() >= LASTING_PASSES;
        self.is_lasting.store(has_lasted && self.is_recent(), Relaxed);
        passes & 1 == 1
    }

    pub(crate) fn is_recent(&self) -> bool {
        self.passes.load(Relaxed) & RECENT != 0
    }

    pub(crate) fn is_lasting(&self) -> bool {
        self.is_lasting.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_shortage_is_reported_for_a_while_and_is_not_lasting() {
        let shortage = Shortage::default();
        assert!(shortage.note());
        assert!(!shortage.note());
        assert!(shortage.end_pass());
        for _ in 0..3 {
            assert!(shortage.is_recent() && !shortage.is_lasting());
            assert!(!shortage.end_pass());
        }
        assert!(!shortage.is_recent());
    }

    #[test]
    fn a_shortage_that_returns_is_lasting_until_it_is_no_longer_recent() {
        let shortage = Shortage::default();
        for _ in 0..LASTING_PASSES {
            assert!(!shortage.is_lasting());
            shortage.note();
            shortage.end_pass();
        }
        for pass in 1..=12 {
            assert!(shortage.is_lasting());
            if pass % 3 == 0 && pass < 12 {
                shortage.note();
            }
            shortage.end_pass();
        }
        assert!(!shortage.is_lasting());
    }
}
