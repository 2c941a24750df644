//! Applies the [holds](ottla_queues_core::holds) of declared queues to a replica's cleanup and appends.

use super::partition::ReplicaState;
use ottla_queues_core::holds::{HeldOffsets, Space};
use ottla_storage::{Log, LogDir};
use ottla_types::Offset;

/// A partition measures the free space again once it has appended this fraction of it.
const MEASUREMENTS_PER_FREE_SPACE: u64 = 1_024;

#[derive(Debug, Default)]
pub struct Holds {
    pub offsets: HeldOffsets,
    /// Some replica has reported that its volume has no room for more of the backlog.
    pub is_any_replica_crowded: bool,
    /// The bytes that may be appended before the next measurement.
    credit_bytes: u64,
}

impl Holds {
    /// False if a replica's volume is nearly full, and the log keeps so much for its queues that it may not grow.
    pub(super) fn admits(&mut self, log: &Log, bytes: u64) -> bool {
        let Some(first_kept) = self.offsets.first_kept() else { return true };
        if self.is_any_replica_crowded {
            return false;
        }
        if let Some(left_bytes) = self.credit_bytes.checked_sub(bytes) {
            self.credit_bytes = left_bytes;
            return true;
        }
        // A volume without a size refuses writes when it is full, like any other.
        let Some(space) = space_of(log.log_dir()) else { return true };
        let is_admitted = !space.refuses(log.estimated_bytes_from(first_kept));
        self.credit_bytes = if is_admitted { space.free_bytes / MEASUREMENTS_PER_FREE_SPACE } else { 0 };
        is_admitted
    }
}

pub fn space_of(dir: &LogDir) -> Option<Space> {
    let (free_bytes, total_bytes) = dir.disk().space_bytes(dir.path()).ok()?;
    Some(Space { free_bytes, total_bytes })
}

impl ReplicaState {
    /// The first record that is kept within `ottla.retention.unfinished.bytes`.
    pub fn first_needed(&self) -> Offset {
        self.first_unfinished.min(self.holds.offsets.first_needed())
    }

    /// The offset from which retention and compaction must leave the records of `log` to share groups.
    pub(super) fn cleanup_limit(&self, log: &Log) -> Offset {
        let first_kept = self.holds.offsets.first_kept().unwrap_or(Offset::MAX);
        log.cleanup_limit(self.first_needed()).min(first_kept.max(log.local_start_offset()))
    }
}
