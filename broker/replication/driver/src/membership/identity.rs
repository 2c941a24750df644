//! The identity with which a broker registers. Presenting the epoch of its previous run keeps the broker an
//! eligible leader (KIP-966).

use ottla_storage::{LogDirs, PreviousRun};
use ottla_types::{DirectoryId, Uuid, random_uuid};

/// Identifies one run of a broker to the controller.
#[derive(Debug)]
pub struct Identity {
    pub incarnation_id: Uuid,
    pub metadata_directory: DirectoryId,
    pub(super) directories: Vec<DirectoryId>,
    /// `None` if the previous run may have lost acknowledged records.
    pub(super) previous_run: Option<PreviousRun>,
}

impl Identity {
    /// Starts a new incarnation. Must be called before the logs in `dirs` are loaded.
    pub fn new(dirs: &LogDirs) -> Self {
        let directories = dirs.directory_ids();
        Self {
            incarnation_id: random_uuid(),
            metadata_directory: directories.first().copied().unwrap_or(DirectoryId::ZERO),
            directories: dirs.partition_directory_ids(),
            previous_run: dirs.previous_run(),
        }
    }
}
