//! Holds the budgets of the replicas that move plans are copying from this broker.

use super::Partition;
use super::quota::Throttle;
use arc_swap::ArcSwap;
use ottla_metadata::Image;
use ottla_node::process::clock::Clock;
use ottla_replication_core::move_throttle::{self, TransferBudget};
use ottla_types::{BrokerId, TopicIdPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub type SharedBudget = Arc<Mutex<TransferBudget>>;

/// The budgets by partition and follower. Other fetches pass without taking a lock.
#[derive(Debug, Default)]
pub struct MoveQuota(ArcSwap<BTreeMap<(TopicIdPartition, BrokerId), SharedBudget>>);

impl MoveQuota {
    /// Adopts the rates of `image`. A transfer that continues keeps its balance.
    pub fn apply(&self, image: &Image, me: BrokerId) {
        let known = self.0.load_full();
        let led = move_throttle::shares(image).into_iter().filter(|(transfer, _)| transfer.leader == me);
        let budgets = led.map(|(transfer, bytes_per_second)| {
            let key = (transfer.partition, transfer.follower);
            let budget = known.get(&key).cloned().unwrap_or_default();
            budget.lock().set_rate(bytes_per_second);
            (key, budget)
        });
        self.0.store(Arc::new(budgets.collect()));
    }

    /// The followers of which a transfer only waits for its rate.
    pub fn throttled_followers(&self, now_ms: u64) -> BTreeSet<BrokerId> {
        let budgets = self.0.load();
        let in_debt = budgets.iter().filter(|(_, budget)| budget.lock().is_in_debt(now_ms));
        in_debt.map(|((_, follower), _)| *follower).collect()
    }

    /// Adds the limit of the follower's move, if it has one, to `throttle`.
    pub fn restrict(&self, throttle: &mut Throttle, replica: &Partition, follower: BrokerId, clock: Clock) {
        let Some(budget) = self.0.load().get(&(replica.id, follower)).cloned() else { return };
        let Some(state) = replica.lock_promptly() else {
            throttle.is_exceeded = true;
            return;
        };
        if state.leader().is_ok_and(|leader| !leader.waits_for(clock.now_ms(), follower))
            && let Ok(log_bytes) = state.log().map(|log| log.size_bytes())
        {
            throttle.is_exceeded |= !budget.lock().admits(clock.now_ms(), log_bytes);
            throttle.move_budget = Some(budget);
        }
    }
}
