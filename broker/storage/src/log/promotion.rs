//! Keeps what a mirror's source has left in the producer state from affecting this cluster's clients.
//!
//! The log has no record of a promotion. The metadata names its leader epoch, and each batch carries its own, so
//! every replica derives the same state, whether it learns of the promotion before or after the later batches.

use super::Log;
use crate::error::LogError;
use ottla_types::{LeaderEpoch, Offset, fail_point};

impl Log {
    /// The value of [`Self::set_writable_epoch`]. After a restart, it is that of the loaded snapshot.
    #[must_use]
    pub fn writable_epoch(&self) -> Option<LeaderEpoch> {
        self.producers.writable_epoch()
    }

    /// Forgets the producers of the leader epochs before `epoch`, now and in every later append or rebuild. The
    /// owner must call this after it opens the log and before the log leads. An error takes the log offline.
    pub fn set_writable_epoch(&mut self, epoch: Option<LeaderEpoch>) -> Result<(), LogError> {
        fail_point!("mirror-keeps-producers", return Ok(()));
        if epoch == self.writable_epoch() {
            return Ok(());
        }
        let Some(epoch) = epoch else {
            self.producers.clear_writable_epoch();
            return Ok(());
        };
        self.check_online()?;
        self.producers.promote(epoch);
        let first_local_offset = self.start_of_epochs_from(epoch);
        if first_local_offset == self.offsets.end() {
            return Ok(());
        }
        // Recovery has replayed local batches without knowing the epoch, so the state and the later snapshots can
        // mix two producers with one id.
        self.retain_snapshots(|offset| offset <= first_local_offset);
        let loaded = self.load_producers(first_local_offset);
        let loaded = self.report_read_error(loaded);
        if let Err(error) = &loaded {
            // A partial state would accept duplicates.
            self.mark_corrupt(error);
        }
        loaded?;
        Ok(())
    }

    /// The offset at which the batches of the leader epochs before `epoch` end.
    #[must_use]
    pub fn start_of_epochs_from(&self, epoch: LeaderEpoch) -> Offset {
        let first = self.epochs().iter().find(|(found, _)| *found >= epoch);
        first.map_or(self.offsets.end(), |(_, start_offset)| *start_offset)
    }

    /// Forgets the open transactions below `limit` whose records are all deleted. A copied one may never
    /// get its marker, because the source has deleted that too, or because the leader of a stop did not know it.
    pub fn forget_deleted_transactions(&mut self, limit: Offset) -> Result<(), LogError> {
        let deleted = self.producers.transactions_below(limit.min(self.log_start_offset()));
        if deleted.is_empty() {
            return Ok(());
        }
        self.check_online()?;
        // Otherwise a crash could restore the records, together with a snapshot that does not hide them.
        let saved = self.save_bounds();
        self.report_disk_error(saved)?;
        deleted.into_iter().for_each(|id| self.producers.forget(id));
        Ok(())
    }
}
