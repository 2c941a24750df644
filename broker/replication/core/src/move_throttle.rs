//! Divides the rates of move plans among the replicas that they are adding.
//!
//! Every leader derives the same shares from the metadata, so leaders alone can also limit what a follower
//! receives from all of them.
//!
//! Invariants:
//! - Only an adding replica outside the ISR has a share.
//! - Records that are produced during a copy are free, so that a busy partition catches up at any rate.

use ottla_metadata::{Image, MovePlanImage};
use ottla_types::move_plan::MovePlanState;
use ottla_types::{BrokerId, TopicIdPartition};
use std::collections::BTreeMap;

/// Bounds the credit for new records that a slow follower can save up.
const MAX_GROWTH_CREDIT_BYTES: i128 = 64 << 20;

/// An adding replica that has to catch up with its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transfer {
    pub partition: TopicIdPartition,
    pub leader: BrokerId,
    pub follower: BrokerId,
}

fn transfers<'a>(image: &'a Image, plan: &'a MovePlanImage) -> impl Iterator<Item = Transfer> + 'a {
    let moving = plan.moving.keys().filter_map(|key| Some((*key, image.partition(*key)?)));
    moving.flat_map(|(key, partition)| {
        let behind = partition.adding.iter().filter(|broker| !partition.isr.contains(broker));
        behind.map(move |&follower| Transfer { partition: key, leader: partition.leader, follower })
    })
}

/// The number of transfers that each broker sends and receives.
#[derive(Debug, Default)]
pub struct TransferCounts {
    sending: BTreeMap<BrokerId, u64>,
    receiving: BTreeMap<BrokerId, u64>,
}

impl TransferCounts {
    /// Counts the transfers of running plans between active brokers.
    pub fn of<'a>(image: &'a Image, plans: impl Iterator<Item = &'a MovePlanImage>) -> Self {
        let mut counts = Self::default();
        let running = plans.filter(|plan| plan.state == MovePlanState::Running);
        for Transfer { leader, follower, .. } in running.flat_map(|plan| transfers(image, plan)) {
            if image.is_active(leader) && image.is_active(follower) {
                counts.add(leader, follower);
            }
        }
        counts
    }

    pub fn add(&mut self, leader: BrokerId, follower: BrokerId) {
        *self.sending.entry(leader).or_default() += 1;
        *self.receiving.entry(follower).or_default() += 1;
    }

    pub fn at_busier_end(&self, leader: BrokerId, follower: BrokerId) -> u64 {
        self.sending.get(&leader).max(self.receiving.get(&follower)).copied().unwrap_or(0)
    }
}

/// Returns each transfer with its bytes per second, which are 0 while its plan is paused.
#[must_use]
pub fn shares(image: &Image) -> Vec<(Transfer, u64)> {
    let counts = TransferCounts::of(image, image.unfinished_plans());
    let mut shares = Vec::new();
    for plan in image.unfinished_plans() {
        let rate = if plan.state == MovePlanState::Paused { 0 } else { plan.bytes_per_second() };
        shares.extend(transfers(image, plan).map(|transfer| {
            (transfer, rate.div_ceil(counts.at_busier_end(transfer.leader, transfer.follower).max(1)))
        }));
    }
    shares
}

/// The token bucket of one transfer. It starts empty, saves up for a second, and one read may overdraw it.
#[derive(Debug, Default)]
pub struct TransferBudget {
    bytes_per_second: u64,
    /// Thousandths keep frequent refills at a low rate from rounding to nothing.
    left_millibytes: i128,
    /// The time and the size of the log at the last refill.
    refilled: Option<(u64, u64)>,
}

impl TransferBudget {
    pub fn set_rate(&mut self, bytes_per_second: u64) {
        if bytes_per_second < self.bytes_per_second {
            self.left_millibytes = self.left_millibytes.min(i128::from(bytes_per_second) * 1_000);
        }
        self.bytes_per_second = bytes_per_second;
    }

    /// Returns whether the follower may read from the leader's log, whose size is now `log_bytes`.
    pub fn admits(&mut self, now_ms: u64, log_bytes: u64) -> bool {
        let (then_ms, then_bytes) = self.refilled.replace((now_ms, log_bytes)).unwrap_or((now_ms, log_bytes));
        if self.bytes_per_second == 0 {
            return false;
        }
        let (rate, passed_ms) =
            (i128::from(self.bytes_per_second), i128::from(now_ms.saturating_sub(then_ms)));
        let earned = rate.saturating_mul(passed_ms).min((rate * 1_000 - self.left_millibytes).max(0));
        // Records that arrived while the follower was absent are backlog, except for one second's worth.
        let grown = i128::from(log_bytes.saturating_sub(then_bytes)) * 1_000 / passed_ms.max(1_000);
        let most = (rate + MAX_GROWTH_CREDIT_BYTES) * 1_000;
        self.left_millibytes = (self.left_millibytes + earned + grown * 1_000).min(most);
        self.left_millibytes >= 0
    }

    pub fn record(&mut self, bytes: u64) {
        self.left_millibytes -= i128::from(bytes) * 1_000;
    }

    /// True while the transfer is not paused, and waits until its rate has paid for the last response.
    #[must_use]
    pub fn is_in_debt(&self, now_ms: u64) -> bool {
        let passed_ms = self.refilled.map_or(0, |(then_ms, _)| now_ms.saturating_sub(then_ms));
        let earned = i128::from(self.bytes_per_second).saturating_mul(i128::from(passed_ms));
        self.bytes_per_second > 0 && self.left_millibytes.saturating_add(earned) < 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes that a greedy follower reads in ten seconds, while the log grows by `produced` each second.
    fn copied(rate: u64, produced: u64, interval_ms: usize) -> u64 {
        let (mut budget, mut total) = (TransferBudget::default(), 0);
        budget.set_rate(rate);
        for now_ms in (0..=10_000).step_by(interval_ms) {
            while budget.admits(now_ms, 1_000_000 + produced * now_ms / 1_000) {
                budget.record(100);
                total += 100;
            }
        }
        total
    }

    #[test]
    fn the_backlog_shrinks_at_the_rate_however_busy_the_partition_is() {
        for interval_ms in [1, 500] {
            assert_eq!(copied(300, 0, interval_ms), 3_100);
            let gained = copied(300, 50_000, interval_ms) - 500_000;
            assert_eq!(gained, 3_100);
        }
    }

    #[test]
    fn an_absent_follower_saves_up_for_one_second() {
        assert_eq!(copied(300, 50_000, 10_000), 100 + 300 + 50_000 + 100);
    }

    #[test]
    fn a_debt_ends_with_time_or_with_a_pause() {
        let mut budget = TransferBudget::default();
        budget.set_rate(100);
        assert!(budget.admits(0, 0) && !budget.is_in_debt(0));
        budget.record(1_000);
        assert!(budget.is_in_debt(9_999) && !budget.is_in_debt(10_000));
        budget.set_rate(0);
        assert!(!budget.is_in_debt(0));
    }

    #[test]
    fn a_paused_transfer_reads_nothing() {
        assert_eq!(copied(0, 50_000, 1), 0);
    }

    #[test]
    fn a_lower_rate_discards_the_savings_of_the_higher_one() {
        let mut budget = TransferBudget::default();
        budget.set_rate(u64::MAX);
        assert!(budget.admits(0, 0) && budget.admits(u64::MAX, u64::MAX));
        budget.set_rate(10);
        budget.record(11);
        assert!(!budget.admits(u64::MAX, 0));
    }
}
