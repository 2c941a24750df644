//! Separates the producers of a promoted partition from those of its mirror's source.
//!
//! Two clusters can allocate the same producer id, so a local producer must not meet the sequences or epochs of
//! a copied one. A batch whose leader epoch precedes the writable epoch leaves no producer behind, except while
//! its transaction is open: the marker needs the first offset, and the records must stay hidden until then.

use super::ProducerStates;
use ottla_records::BatchSummary;
use ottla_types::{LeaderEpoch, Offset, ProducerId};

impl ProducerStates {
    /// The first leader epoch in which this cluster's clients could write, if the partition was promoted.
    pub(crate) fn writable_epoch(&self) -> Option<LeaderEpoch> {
        self.writable_epoch
    }

    /// Forgets the source's producers. The state must either have this writable epoch already, or include no
    /// batch of `epoch` or a later one.
    pub(crate) fn promote(&mut self, epoch: LeaderEpoch) {
        if self.writable_epoch != Some(epoch) {
            self.writable_epoch = Some(epoch);
            self.producers.retain(|_, producer| producer.transaction_start.is_some());
            self.debug_check();
        }
    }

    /// Remembers the producers of all further batches.
    pub(crate) fn clear_writable_epoch(&mut self) {
        self.writable_epoch = None;
    }

    /// True if the batch was copied, or is a marker with which the stop aborted a copied transaction.
    pub(super) fn precedes_promotion(&self, batch: &BatchSummary) -> bool {
        self.writable_epoch.is_some_and(|epoch| batch.leader_epoch < epoch)
    }

    /// The producers with an open transaction whose batches are all below `offset`.
    pub(crate) fn transactions_below(&self, offset: Offset) -> Vec<ProducerId> {
        let begun = self.ongoing.range(..offset).map(|(_, id)| *id);
        begun.filter(|id| self.producers[id].last_offset < offset).collect()
    }

    /// Removes a producer, and with it its open transaction.
    pub(crate) fn forget(&mut self, id: ProducerId) {
        if let Some(first_offset) = self.producers.remove(&id).and_then(|producer| producer.transaction_start)
        {
            self.ongoing.remove(&first_offset);
        }
        self.debug_check_producer(id);
    }
}
