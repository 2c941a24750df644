//! Replaces the metadata log with another one, and keeps the old directory under a new name.
//!
//! The new log is built in a `.part` directory. Renaming that to `.next` commits the replacement, and
//! [`MetadataLog::open`] completes it after a crash.

use super::hard_state::HardStateFile;
use super::{MetadataLog, MetadataLogError, QUORUM_STATE, RecoveredMetadata, snapshot};
use crate::checkpoint::{Durability, replace_file};
use crate::disk::Disk;
use crate::error::{DiskError, IoContext};
use crate::log_dir::LogDir;
use crate::names;
use crate::stored;
use ottla_types::TimestampMs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

fn sibling(root: &Path, suffix: &str) -> PathBuf {
    root.join(format!("{}.{suffix}", names::METADATA_DIR))
}

impl MetadataLog {
    /// The directory of the metadata log in the log directory `root`, even during a replacement.
    pub fn dir_in(disk: &dyn Disk, root: &Path) -> Result<PathBuf, DiskError> {
        let next = sibling(root, "next");
        Ok(if stored::exists(disk, &next)? { next } else { root.join(names::METADATA_DIR) })
    }

    #[must_use]
    pub fn log_dir(&self) -> &Arc<LogDir> {
        self.log.log_dir()
    }

    /// Atomically replaces the log in `root` with the snapshot and hard state of `new`, and with one more file,
    /// given by name and content. A log that is open must not be written afterwards.
    pub fn replace(
        disk: &Arc<dyn Disk>,
        root: &Path,
        new: &RecoveredMetadata,
        (name, content): (&str, &[u8]),
        now: TimestampMs,
    ) -> Result<(), MetadataLogError> {
        assert!(new.entries.is_empty(), "a new metadata log has no entries");
        complete(&**disk, root, now)?;
        let part = sibling(root, "part");
        if stored::exists(&**disk, &part)? {
            disk.remove_dir_all(&part).during("remove", &part)?;
        }
        disk.create_dir(&part).during("create", &part)?;
        if let Some((index, term, content)) = &new.snapshot {
            snapshot::write(&**disk, &part, *index, *term, content, now)?;
        }
        if let Some(state) = &new.hard_state {
            HardStateFile::open(Arc::clone(disk), part.clone(), QUORUM_STATE)?.0.save(state, true)?;
        }
        replace_file(&**disk, &part.join(name), content, Durability::Synced)?;
        disk.rename(&part, &sibling(root, "next")).during("rename", &part)?;
        Ok(complete(&**disk, root, now)?)
    }
}

/// Completes a committed replacement, if there is one.
pub(super) fn complete(disk: &dyn Disk, root: &Path, mut now: TimestampMs) -> Result<(), DiskError> {
    let (next, current) = (sibling(root, "next"), root.join(names::METADATA_DIR));
    if !stored::exists(disk, &next)? {
        return Ok(());
    }
    disk.sync_dir(root).during("sync", root)?;
    while stored::exists(disk, &sibling(root, &format!("{now}.old")))? {
        now += 1;
    }
    for name in [names::METADATA_DIR, names::METADATA_APPLIED] {
        let path = root.join(name);
        if stored::exists(disk, &path)? {
            disk.rename(&path, &root.join(format!("{name}.{now}.old"))).during("rename", &path)?;
        }
    }
    disk.sync_dir(root).during("sync", root)?;
    disk.rename(&next, &current).during("rename", &next)?;
    disk.sync_dir(root).during("sync", root)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim_disk::SimDisk;

    #[test]
    fn a_power_loss_at_any_step_leaves_the_old_log_or_the_new_one_and_deletes_neither() {
        let state = |index| RecoveredMetadata {
            snapshot: Some((index, 1, "image".into())),
            hard_state: Some(format!("state {index}").into()),
            entries: Vec::new(),
        };
        for seed in 0..400 {
            let (sim, root) = (Arc::new(SimDisk::new(seed)), Path::new("/"));
            let disk: Arc<dyn Disk> = sim.clone();
            let open = || MetadataLog::open(LogDir::standalone(disk.clone(), root.into()), false, 0).unwrap();
            MetadataLog::replace(&disk, root, &state(9), ("note", b"9"), 0).unwrap();
            open().0.record_applied(9).unwrap();
            sim.crash_at(seed / 8);
            let is_done = MetadataLog::replace(&disk, root, &state(5), ("note", b"5"), 0).is_ok();
            assert!(is_done || seed < 399, "the last crash point follows the last step");
            sim.crash_machine();
            let is_new =
                disk.read_all(&MetadataLog::dir_in(&*disk, root).unwrap().join("note")).unwrap() == b"5";
            let expected = state(if is_new { 5 } else { 9 });
            assert!(is_new || !is_done, "seed {seed}");
            assert_eq!(
                MetadataLog::inspect(&*disk, root).unwrap().0.snapshot,
                expected.snapshot,
                "seed {seed}"
            );
            assert_eq!(open().1, expected, "seed {seed}");
            assert_eq!(
                disk.try_exists(&sibling(root, "0.old").join(snapshot::file_name(9, 1))).unwrap(),
                is_new,
                "seed {seed}"
            );
        }
    }
}
