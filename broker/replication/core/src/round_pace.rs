//! Limits the rate of a log directory's rounds of small syncs.
//!
//! A fast device completes rounds as quickly as records arrive, so light traffic would use all the operations that a
//! cloud volume allows. A round that waits takes more records instead.

use std::time::Duration;

/// A round is a write and a flush, so this leaves two thirds of 3,000 operations a second to the segments.
const INTERVAL: Duration = Duration::from_millis(2);
/// So many rounds can follow each other without a wait, as those of a transaction do.
const BURST_ROUNDS: u32 = 50;
/// After so many waits in a row that gathered no second request, the only writer must be waiting for its answers.
const USELESS_WAITS: u32 = 4;

#[derive(Debug, Default)]
pub struct RoundPace {
    /// When the rounds so far would have ended without any burst.
    paid_until: Duration,
    useless_waits: u32,
}

impl RoundPace {
    /// Counts a round that is wanted at `now`, and returns how long it must wait.
    pub fn begin(&mut self, now: Duration) -> Option<Duration> {
        self.paid_until = self.paid_until.max(now) + INTERVAL;
        self.paid_until.checked_sub(now + INTERVAL * BURST_ROUNDS).filter(|delay| !delay.is_zero())
    }

    /// Reports the number of requests that a round has after its wait.
    pub fn handle_waited(&mut self, requests: usize) {
        self.useless_waits = if requests > 1 { 0 } else { self.useless_waits.saturating_add(1) };
        if self.useless_waits >= USELESS_WAITS {
            self.paid_until = Duration::ZERO;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rounds in ten seconds, if each is wanted `pause` after the last one and gathers `requests` by waiting.
    fn rounds(pause: Duration, requests: usize) -> u32 {
        let (mut pace, mut now, mut rounds) = (RoundPace::default(), Duration::ZERO, 0);
        while now < Duration::from_secs(10) {
            if let Some(delay) = pace.begin(now) {
                assert!(delay <= INTERVAL);
                now += delay;
                pace.handle_waited(requests);
            }
            (now, rounds) = (now + pause, rounds + 1);
        }
        rounds
    }

    #[test]
    fn many_writers_share_five_hundred_rounds_a_second() {
        assert!((5_000..=5_000 + BURST_ROUNDS).contains(&rounds(Duration::from_micros(200), 3)));
    }

    #[test]
    fn rare_rounds_never_wait() {
        assert_eq!(rounds(INTERVAL, 3), 5_000);
    }

    #[test]
    fn a_single_writer_that_waits_for_each_answer_keeps_its_rate() {
        assert!(rounds(Duration::from_micros(800), 1) > 12_000);
    }
}
