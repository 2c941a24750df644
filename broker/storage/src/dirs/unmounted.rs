//! Tells the mount point of a disk that is not mounted from a new, empty directory.
//!
//! Both look the same. The disk is expected if `/etc/fstab` lists it, or if it was mounted at the last start, which
//! each directory records for the others.

use super::{DirsError, LogDirs};
use crate::checkpoint::{Durability, replace_file};
use crate::disk::Disk;
use crate::error::{DiskError, IoContext};
use crate::names;
use crate::stored::{self, read_text};
use std::path::{Path, PathBuf};

/// Fails if a directory would be formatted in place of its disk. Call it before the first write.
pub fn refuse_unmounted_dirs(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<(), DirsError> {
    // A directory that cannot be read goes offline when it is opened, and so is not formatted either.
    let is_new =
        |dir: &&PathBuf| matches!(stored::exists(disk, &dir.join(names::META_PROPERTIES)), Ok(false));
    for dir in dirs.iter().filter(is_new) {
        let mounts = disk.mounts_above(dir).during("find the mounts of", dir).map_err(DirsError::Mounts)?;
        let configured = mounts.configured.iter().map(|point| (point.clone(), PathBuf::from("/etc/fstab")));
        let recorded = dirs.iter().filter_map(|other| recorded_mount(disk, other, dir));
        let missing = configured.chain(recorded).find(|(point, _)| !mounts.mounted.contains(point));
        if let Some((mount_point, listed_in)) = missing {
            return Err(DirsError::Unmounted { dir: dir.clone(), mount_point, listed_in });
        }
    }
    Ok(())
}

/// The mount point that `witness` has recorded for `dir`, and the file that says so.
fn recorded_mount(disk: &dyn Disk, witness: &Path, dir: &Path) -> Option<(PathBuf, PathBuf)> {
    let file = witness.join(names::MOUNTS);
    // A failed disk is no witness, and must not keep the broker from starting on the others.
    let text = read_text(disk, &file).ok()??;
    let mut lines = text.lines().filter_map(|line| line.split_once('\t'));
    let (_, mount_point) = lines.find(|(of, _)| Path::new(of) == dir)?;
    Some((mount_point.into(), file))
}

impl LogDirs {
    /// Records the present mount points for the [`refuse_unmounted_dirs`] of the next start.
    pub fn record_mounts(&self) {
        if self.dirs.len() < 2 {
            return;
        }
        let mut text = String::new();
        for dir in &self.dirs {
            let path = dir.log_dir.path();
            if let Some(mount_point) = self.mount_point_of(path) {
                text += &format!("{}\t{}\n", path.display(), mount_point.display());
            }
        }
        for dir in self.online() {
            if let Err(error) = self.write_mounts(dir.log_dir.path(), &text) {
                tracing::warn!(%error, "cannot record the mount points of the log directories");
            }
        }
    }

    /// The earlier record holds if the present mount point is unknown, or if a failed disk was unmounted since.
    fn mount_point_of(&self, dir: &Path) -> Option<PathBuf> {
        let recorded = || {
            let found =
                self.online().find_map(|witness| recorded_mount(&*self.disk, witness.log_dir.path(), dir));
            found.map(|(mount_point, _)| mount_point)
        };
        let innermost = match self.disk.mounts_above(dir).during("find the mounts of", dir) {
            Ok(mounts) => mounts.mounted.into_iter().max(),
            Err(error) => {
                tracing::warn!(%error, "cannot record the mount point of a log directory");
                return recorded();
            }
        };
        let is_online = self.online().any(|online| online.log_dir.path() == dir);
        if is_online { innermost } else { recorded().or(innermost) }
    }

    fn write_mounts(&self, dir: &Path, text: &str) -> Result<(), DiskError> {
        let file = dir.join(names::MOUNTS);
        if read_text(&*self.disk, &file)?.unwrap_or_default() != text {
            replace_file(&*self.disk, &file, text.as_bytes(), Durability::Synced)?;
        }
        Ok(())
    }
}
