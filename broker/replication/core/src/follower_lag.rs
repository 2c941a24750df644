//! How far each follower is behind this broker, over all partitions that this broker leads.
//!
//! A follower that stalls intermittently delays every `acks=all` write, yet is caught up at most instants.
//! The lag of in-sync followers is therefore reported as the peak of a window.

use crate::Leader;
use ottla_types::BrokerId;
use std::collections::{BTreeMap, VecDeque};

/// How long a peak is reported, in milliseconds.
const WINDOW_MS: u64 = 10_000;

/// The largest lag over several partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// Records that the follower lacks in one partition.
    pub records: i64,
    /// Milliseconds since the follower was last caught up; 0 if it never was under this leader.
    pub ms: u64,
    /// As `ms`, but only over partitions with the follower in the ISR, where producers wait for it.
    pub in_sync_ms: u64,
}

impl Lag {
    /// Raises the entries of `lags` to the lag of each follower of one partition.
    pub fn sample(leader: &Leader, now_ms: u64, lags: &mut BTreeMap<BrokerId, Self>) {
        for follower in leader.followers() {
            // Until its first fetch in a leader epoch, a follower's position is unknown.
            let records =
                leader.log_end_offset() - follower.log_end_offset.unwrap_or(leader.high_watermark());
            let ms = follower
                .last_caught_up_ms
                .filter(|_| records > 0)
                .map_or(0, |then| now_ms.saturating_sub(then));
            let lag = lags.entry(follower.broker).or_default();
            lag.records = lag.records.max(records);
            lag.ms = lag.ms.max(ms);
            if leader.isr().contains(&follower.broker) {
                lag.in_sync_ms = lag.in_sync_ms.max(ms);
            }
        }
    }
}

/// The samples of the last ten seconds.
#[derive(Debug, Default)]
pub struct FollowerLags {
    samples: VecDeque<(u64, BTreeMap<BrokerId, Lag>)>,
    resumed_ms: u64,
}

impl FollowerLags {
    /// Notes that this broker itself was stalled until now. Its followers could not fetch, and are not blamed
    /// for that.
    pub const fn resume(&mut self, now_ms: u64) {
        self.resumed_ms = now_ms;
    }

    /// Adds the result of [`Lag::sample`] over all partitions.
    pub fn record(&mut self, now_ms: u64, mut sample: BTreeMap<BrokerId, Lag>) {
        let running_ms = now_ms.saturating_sub(self.resumed_ms);
        for lag in sample.values_mut() {
            (lag.ms, lag.in_sync_ms) = (lag.ms.min(running_ms), lag.in_sync_ms.min(running_ms));
            if running_ms == 0 {
                lag.records = 0;
            }
        }
        let window_ms = WINDOW_MS;
        ottla_types::fail_point!("keep-follower-lag", let window_ms = 10 * window_ms);
        self.samples.retain(|(at_ms, _)| now_ms < at_ms + window_ms);
        self.samples.push_back((now_ms, sample));
    }

    /// Forgets the peaks of a fenced follower, so that it does not look slow when it returns.
    pub fn forget(&mut self, follower: BrokerId) {
        for (_, sample) in &mut self.samples {
            sample.remove(&follower);
        }
    }

    /// The latest lag of each follower, raised to the peak that it had while in sync.
    #[must_use]
    pub fn current(&self) -> BTreeMap<BrokerId, Lag> {
        let mut current = self.samples.back().map(|(_, latest)| latest.clone()).unwrap_or_default();
        for (follower, lag) in &mut current {
            let peaks = self.samples.iter().filter_map(|(_, sample)| Some(sample.get(follower)?.in_sync_ms));
            lag.in_sync_ms = peaks.max().unwrap_or(0);
            lag.ms = lag.ms.max(lag.in_sync_ms);
        }
        current
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(lags: &mut FollowerLags, now_ms: u64, ms: u64, in_sync_ms: u64) -> u64 {
        lags.record(now_ms, [(BrokerId(2), Lag { records: 1, ms, in_sync_ms })].into());
        lags.current()[&BrokerId(2)].ms
    }

    #[test]
    fn a_stall_in_the_isr_stays_visible_for_the_window_and_a_catch_up_does_not() {
        let mut lags = FollowerLags::default();
        assert_eq!(record(&mut lags, 90_000, 60_000, 0), 60_000);
        assert_eq!(record(&mut lags, 91_000, 1_800, 1_800), 1_800);
        assert_eq!(record(&mut lags, 100_999, 0, 0), 1_800);
        assert_eq!(record(&mut lags, 101_000, 0, 0), 0);
    }

    #[test]
    fn a_leader_does_not_blame_followers_for_its_own_stall() {
        let mut lags = FollowerLags::default();
        lags.resume(90_000);
        assert_eq!(record(&mut lags, 90_100, 1_900, 1_900), 100);
    }
}
