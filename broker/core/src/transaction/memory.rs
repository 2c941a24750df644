//! Bounds the memory of the transactional ids that one broker coordinates.
//!
//! Only requests are refused. Replayed records and the ends of transactions are always accepted.

use super::state::Transaction;
use ottla_types::TopicPartition;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The estimated cost of an id in its map, without its name and partitions.
const ENTRY_BYTES: usize = 256;
/// The estimated overhead of the allocator for one string.
const ALLOCATION_BYTES: usize = 16;

/// The limit that all shards of a broker share.
#[derive(Debug)]
pub struct MemoryQuota {
    limit_bytes: usize,
    used_bytes: AtomicUsize,
    /// The part of `used_bytes` that the ids take without the partitions of their transactions.
    id_bytes: AtomicUsize,
}

impl MemoryQuota {
    #[must_use]
    pub const fn new(limit_bytes: usize) -> Self {
        Self { limit_bytes, used_bytes: AtomicUsize::new(0), id_bytes: AtomicUsize::new(0) }
    }

    #[must_use]
    pub const fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }

    #[must_use]
    pub fn used_bytes(&self) -> usize {
        self.used_bytes.load(Relaxed)
    }

    /// Whether `id` may change from `current` to `next`. New ids leave an eighth of the limit free, so that
    /// existing producers can still begin transactions. They have that eighth even if loaded ids exceed the limit.
    pub(super) fn admits(&self, id: &str, current: Option<&Transaction>, next: &Transaction) -> bool {
        let growth = footprint(id, Some(next)).saturating_sub(footprint(id, current));
        let reserve = self.limit_bytes / 8;
        let limit = match current {
            None => self.limit_bytes - reserve,
            Some(_) => self.limit_bytes.max(self.id_bytes.load(Relaxed) + reserve),
        };
        growth == 0 || self.used_bytes() + growth <= limit
    }

    pub(super) fn add_id(&self, id: &str) {
        self.id_bytes.fetch_add(ENTRY_BYTES + id.len(), Relaxed);
    }

    pub(super) fn remove_id(&self, id: &str) {
        self.id_bytes.fetch_sub(ENTRY_BYTES + id.len(), Relaxed);
    }

    pub(super) fn replace(&self, old_bytes: usize, new_bytes: usize) {
        if old_bytes != new_bytes {
            self.used_bytes.fetch_add(new_bytes.wrapping_sub(old_bytes), Relaxed);
        }
    }
}

pub(super) fn footprint(id: &str, transaction: Option<&Transaction>) -> usize {
    let partition = |it: &TopicPartition| size_of::<TopicPartition>() + ALLOCATION_BYTES + it.topic.len();
    transaction.map_or(0, |it| ENTRY_BYTES + id.len() + it.partitions.iter().map(partition).sum::<usize>())
}
