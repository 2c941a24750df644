//! The filters of ListTransactions (KIP-664, KIP-994) that are cheap enough to apply while a shard is locked.

use super::state::{State, Transaction};
use ottla_types::{ProducerId, TimestampMs};
use std::collections::BTreeSet;

/// States that Kafka names but never stores. They are valid in a filter, and match nothing.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

/// Selects transactional ids. An empty criterion matches every id.
#[derive(Debug, Default)]
pub struct ListFilter {
    pub states: BTreeSet<String>,
    pub producer_ids: BTreeSet<ProducerId>,
    /// Matches if the latest transaction began before this time.
    pub started_before_ms: Option<TimestampMs>,
}

impl ListFilter {
    pub fn unknown_states(&self) -> impl Iterator<Item = &String> {
        let is_known =
            |name: &str| State::ALL.map(State::name).contains(&name) || TRANSIENT_STATES.contains(&name);
        self.states.iter().filter(move |name| !is_known(name))
    }

    #[must_use]
    pub fn matches(&self, transaction: &Transaction) -> bool {
        (self.states.is_empty() || self.states.contains(transaction.state.name()))
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&transaction.producer.id))
            && self.started_before_ms.is_none_or(|before| transaction.start_ms < before)
    }
}
