//! Queries about the transactions that hold back the last stable offset.

use super::ProducerStates;
use ottla_types::{Offset, ProducerIdAndEpoch, TimestampMs};

/// A transaction whose marker has not been appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer: ProducerIdAndEpoch,
    pub first_offset: Offset,
    /// The time since its last batch. It is measured by the broker, because records may carry any timestamp.
    pub idle_ms: i64,
}

impl ProducerStates {
    pub(crate) fn has_open_transaction(&self, producer: ProducerIdAndEpoch) -> bool {
        let known = self.producers.get(&producer.id);
        known.is_some_and(|known| known.epoch == producer.epoch && known.transaction_start.is_some())
    }

    pub(crate) fn open_transaction_count(&self) -> usize {
        self.ongoing.len()
    }

    /// The first offset of the oldest transaction that is open or whose marker is not below `high_watermark`.
    pub fn first_unstable_offset(&mut self, high_watermark: Offset) -> Option<Offset> {
        self.unreplicated.advance(high_watermark).into_iter().chain(self.first_open_offset()).min()
    }

    /// The first offset of the oldest open transaction.
    #[must_use]
    pub fn first_open_offset(&self) -> Option<Offset> {
        self.ongoing.keys().next().copied()
    }

    pub(crate) fn oldest_transaction(&mut self, now: TimestampMs) -> Option<OpenTransaction> {
        let (&first_offset, &id) = self.ongoing.first_key_value()?;
        let producer = self.producers.get_mut(&id)?;
        let idle_ms = now.saturating_sub(*producer.idle_since.get_or_insert(now));
        Some(OpenTransaction {
            producer: ProducerIdAndEpoch { id, epoch: producer.epoch },
            first_offset,
            idle_ms,
        })
    }
}
