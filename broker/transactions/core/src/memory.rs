//! Bounds the memory of the transactional ids that one broker coordinates.
//!
//! Only requests are refused. Replayed records and the ends of transactions are always accepted.

use super::state::Transaction;
use ottla_metadata::memory::{Claimant, Ledger, Use, text_bytes};
use ottla_types::TopicPartition;

/// The estimated cost of an id in its map, without its name and partitions.
const ENTRY_BYTES: usize = 288;
/// The estimated overhead of the allocator for one string.
const ALLOCATION_BYTES: usize = 16;

/// Whether `id` may change from `current` to `next`. New ids leave room for the transactions of existing ones.
pub(super) fn admits(ledger: &Ledger, id: &str, current: Option<&Transaction>, next: &Transaction) -> bool {
    let growth = footprint(id, Some(next)).saturating_sub(footprint(id, current));
    let claimant = if current.is_some() { Claimant::Running } else { Claimant::New };
    growth == 0 || ledger.admit(Use::Transactions, claimant, growth)
}

pub(super) fn footprint(id: &str, transaction: Option<&Transaction>) -> usize {
    let partition = |it: &TopicPartition| size_of::<TopicPartition>() + ALLOCATION_BYTES + it.topic.len();
    transaction
        .map_or(0, |it| ENTRY_BYTES + text_bytes(id) + it.partitions.iter().map(partition).sum::<usize>())
}
