//! The identity with which a broker registers, including the epoch of its previous run.
//!
//! The broker epoch is stored with the kernel's boot id. If only the process died, acknowledged records are
//! still in the page cache, and presenting the previous epoch keeps the broker an eligible leader (KIP-966).
//! After a reboot unsynced records may be lost, so the stored epoch is ignored.

use crate::process::Host;
use ottla_storage::{Durability, LogDirs, replace_file};
use ottla_types::{BrokerEpoch, DirectoryId, Uuid, random_uuid};
use std::path::{Path, PathBuf};

/// Holds `<epoch> <boot id>` and a newline, in the first log directory.
const EPOCH_FILE: &str = ".ottla_registration";

/// Identifies one run of a broker to the controller.
#[derive(Debug)]
pub struct Identity {
    pub incarnation_id: Uuid,
    pub metadata_directory: DirectoryId,
    pub(super) directories: Vec<DirectoryId>,
    /// `NONE` if the previous run may have lost acknowledged records.
    pub(super) previous_epoch: BrokerEpoch,
    host: Host,
    epoch_file: Option<PathBuf>,
}

impl Identity {
    /// Starts a new incarnation. Must be called before the logs in `dirs` are loaded.
    pub fn new(host: Host, paths: &[PathBuf], dirs: &LogDirs) -> Self {
        let epoch_file = paths.first().map(|dir| dir.join(EPOCH_FILE));
        let previous_epoch = epoch_file.as_deref().and_then(|path| {
            if dirs.has_all_writes() {
                return read_epoch(&host, path);
            }
            // The shutdown must still count as unclean if this process dies between recovery and registration.
            let _ = host.disk.remove_file(path);
            None
        });
        let directories = dirs.directory_ids();
        Self {
            incarnation_id: random_uuid(),
            metadata_directory: directories.first().copied().unwrap_or(DirectoryId::ZERO),
            directories,
            previous_epoch: previous_epoch.unwrap_or(BrokerEpoch::NONE),
            host,
            epoch_file,
        }
    }

    pub(super) fn store_epoch(&self, epoch: BrokerEpoch) {
        let content = format!("{epoch} {}\n", self.host.boot_id);
        // The file needs no sync, because a reboot invalidates it anyway.
        if let Some(path) = &self.epoch_file
            && let Err(error) = replace_file(&*self.host.disk, path, content.as_bytes(), Durability::Cached)
        {
            tracing::warn!(%error, "cannot store the broker epoch; the next restart will count as unclean");
        }
    }
}

fn read_epoch(host: &Host, path: &Path) -> Option<BrokerEpoch> {
    let text = String::from_utf8(host.disk.read_all(path).ok()?).ok()?;
    let (epoch, boot_id) = text.strip_suffix('\n')?.split_once(' ')?;
    epoch.parse().ok().map(BrokerEpoch).filter(|_| !boot_id.is_empty() && boot_id == host.boot_id)
}
