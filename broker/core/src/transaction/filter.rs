//! The filters of ListTransactions (KIP-664, KIP-994, KIP-1152).

use super::state::{State, Transaction};
use crate::coordinator::re2::{self, Alphabet};
use ottla_types::{ErrorCode, ProducerId, TimestampMs};
use regex::Regex;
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
    pub pattern: Option<Regex>,
}

impl ListFilter {
    /// Compiles an RE2 expression that must match an entire id.
    ///
    /// # Errors
    /// `InvalidRegularExpression` if it is malformed or too large.
    pub fn compile(pattern: &str) -> Result<Regex, ErrorCode> {
        re2::compile(pattern, Alphabet::Unicode).map_err(|_| ErrorCode::InvalidRegularExpression)
    }

    pub fn unknown_states(&self) -> impl Iterator<Item = &String> {
        let is_known =
            |name: &str| State::ALL.map(State::name).contains(&name) || TRANSIENT_STATES.contains(&name);
        self.states.iter().filter(move |name| !is_known(name))
    }

    #[must_use]
    pub fn matches(&self, id: &str, transaction: &Transaction) -> bool {
        (self.states.is_empty() || self.states.contains(transaction.state.name()))
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&transaction.producer.id))
            && self.started_before_ms.is_none_or(|before| transaction.start_ms < before)
            && self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
    }
}
