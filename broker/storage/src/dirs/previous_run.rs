//! Decides whether the log directories hold everything that the broker's previous process wrote (KIP-966).
//!
//! Every directory must vouch for the same broker epoch, in one of two ways:
//! - The process synced it and stopped. That also holds after a reboot, and for a copy.
//! - The page cache is still the same: the machine has not rebooted, and the directory is no copy.
//!
//! A marker needs no durable removal, because the controller accepts only the epoch that it assigned last.

use super::{Dir, LogDirs};
use crate::checkpoint::{Durability, replace_file};
use crate::disk::Disk;
use crate::error::{DiskError, IoContext};
use crate::names;
use crate::stored::read_text;
use ottla_types::BrokerEpoch;
use std::path::Path;

/// A process of which no write has been lost, according to the log directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PreviousRun {
    pub epoch: BrokerEpoch,
    /// The process ended without closing its logs.
    pub was_killed: bool,
}

impl LogDirs {
    /// Returns `None` if writes may have been lost. Must be called before [`Self::load`].
    #[must_use]
    pub fn previous_run(&self) -> Option<PreviousRun> {
        let run = self.agreed_run();
        if run.is_none() {
            // The loss must still be known if this process dies between recovery and registration.
            for dir in self.online() {
                dir.remove_marker(names::REGISTRATION);
                dir.remove_marker(names::SYNCED);
            }
        }
        run
    }

    fn agreed_run(&self) -> Option<PreviousRun> {
        let (mut epochs, mut was_killed) = (Vec::new(), false);
        for dir in self.online() {
            let registered = dir.read_marker(names::REGISTRATION).and_then(|text| {
                let (epoch, boot_id) = text.split_once(' ')?;
                Some((epoch.parse::<i64>().ok()?, boot_id == self.boot_id))
            });
            match (dir.read_marker(names::SYNCED).and_then(|text| text.parse().ok()), registered) {
                (Some(synced), _) if registered.is_none_or(|(epoch, _)| epoch <= synced) => {
                    epochs.push(synced)
                }
                // Released builds record their registration in the first directory only.
                (_, None | Some((_, true))) if dir.trust_written => {
                    epochs.extend(registered.map(|(epoch, _)| epoch));
                    was_killed |= !dir.clean;
                }
                _ => return None,
            }
        }
        epochs.dedup();
        let [epoch] = epochs[..] else { return None };
        Some(PreviousRun { epoch: BrokerEpoch(epoch), was_killed })
    }

    /// Records the epoch of this process, for the [`Self::previous_run`] of the next.
    pub fn record_registration(&self, epoch: BrokerEpoch) {
        *self.broker_epoch.lock() = Some(epoch);
        let text = format!("{epoch} {}", self.boot_id);
        for dir in self.online() {
            dir.remove_marker(names::SYNCED);
            if let Err(error) = dir.write_marker(names::REGISTRATION, &text, Durability::Cached) {
                tracing::warn!(%error, "cannot store the broker epoch; the next restart will count as unclean");
            }
        }
    }
}

impl Dir {
    /// Lets the next process recognize a copy of this directory.
    pub(super) fn save_volume_id(&self, boot_id: &str) -> Result<(), DiskError> {
        let text = format!("{boot_id} {}", volume_id(&**self.log_dir.disk(), self.log_dir.path())?);
        if self.read_marker(names::VOLUME_ID).is_some_and(|stored| stored == text) {
            return Ok(());
        }
        // A snapshot that has the boot id must have this file too.
        self.write_marker(names::VOLUME_ID, &text, Durability::Synced)
    }

    /// Returns `None` unless the file is complete.
    fn read_marker(&self, name: &str) -> Option<String> {
        let text = read_text(&**self.log_dir.disk(), &self.log_dir.path().join(name)).ok()??;
        text.strip_suffix('\n').map(str::to_owned)
    }

    pub(super) fn write_marker(
        &self,
        name: &str,
        text: &str,
        durability: Durability,
    ) -> Result<(), DiskError> {
        let path = self.log_dir.path().join(name);
        replace_file(&**self.log_dir.disk(), &path, format!("{text}\n").as_bytes(), durability)
    }

    fn remove_marker(&self, name: &str) {
        let _ = self.log_dir.disk().remove_file(&self.log_dir.path().join(name));
    }
}

fn volume_id(disk: &dyn Disk, dir: &Path) -> Result<String, DiskError> {
    let path = dir.join(names::META_PROPERTIES);
    disk.identity(&path).during("inspect", &path)
}

/// True if the directory was copied, restored or mounted again since it was last used during this boot.
pub(super) fn is_other_volume(disk: &dyn Disk, dir: &Path, boot_id: &str) -> Result<bool, DiskError> {
    let stored = read_text(disk, &dir.join(names::VOLUME_ID))?.unwrap_or_default();
    let Some(stored) = stored.strip_prefix(&format!("{boot_id} ")) else { return Ok(false) };
    let is_other = stored.trim_end() != volume_id(disk, dir)?;
    if is_other {
        tracing::info!(dir = %dir.display(), "log directory was copied, restored or mounted again; only synced data is trusted");
    }
    Ok(is_other)
}
