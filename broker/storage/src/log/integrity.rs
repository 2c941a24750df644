//! Detects records that disappeared while a log was closed, from the files that outlived them.
//!
//! A shortened segment is well formed, so only its neighbours show the loss: recovery point, producer
//! snapshots, leader epochs and indexes. Truncation therefore removes this evidence before it removes the
//! records.

use super::{Log, Recovery};
use crate::error::{DiskError, IoContext, OpenError};
use crate::names;
use ottla_types::Offset;

impl Log {
    /// The offset that the log is known to have reached. Called before recovery changes any file.
    pub(super) fn expected_end(&self, recovery: Recovery) -> Offset {
        let durable = recovery.recovery_point.max(recovery.min_end_offset);
        if !recovery.trust_written || !(recovery.clean || self.segments.active().size_bytes == 0) {
            return durable;
        }
        // The leader epoch file is written with the first record.
        let had_records = Offset::from(self.epochs.latest().is_some());
        durable.max(had_records).max(self.snapshots.latest_offset().unwrap_or(0))
    }

    /// Fails if the log ends at `found` although it had reached `expected`.
    pub(super) fn check_end(&self, found: Offset, expected: Offset) -> Result<(), OpenError> {
        if found.max(self.offsets.start()) < expected {
            return Err(OpenError::Truncated { path: self.dir.clone(), found, expected });
        }
        Ok(())
    }

    /// Fails if a closed segment is empty although its index has entries.
    pub(super) fn check_closed_segments(&self, recovery: Recovery) -> Result<(), OpenError> {
        for (segment, next) in self.segments.iter().zip(&self.segments[1..]) {
            let was_stored = recovery.trust_written || next.base_offset <= recovery.recovery_point;
            if was_stored
                && segment.size_bytes == 0
                && segment.times.len_bytes() > 0
                && next.base_offset > self.offsets.start()
            {
                let path = self.segment_dir().file(segment.base_offset, names::LOG);
                let reason = "the segment is empty although its index has entries".to_owned();
                return Err(OpenError::Corrupt { path, position: 0, reason });
            }
        }
        Ok(())
    }

    /// Removes the leader epoch file of a log that is about to be empty. It is rebuilt from the batches if
    /// any remain.
    pub(super) fn remove_epochs_file(&self) -> Result<(), DiskError> {
        let path = self.dir.join(names::LEADER_EPOCH_CHECKPOINT);
        let disk = self.log_dir.disk();
        if disk.exists(&path) { disk.remove_file(&path).during("remove", &path) } else { Ok(()) }
    }
}
