//! Asynchronous deletion of segment files and snapshots.
//!
//! Unlinking a file can wait for the disk, for example to discard its blocks, so it is done without the log's lock
//! where possible.

use crate::disk::Disk;
use crate::error::{DiskError, IoContext, is_full};
use crate::names;
use crate::segment::{SegmentDir, remove_if_exists};
use ottla_types::{Offset, TimestampMs};
use std::io;
use std::path::PathBuf;

/// Files renamed to `.deleted`, each with the time at which it may be unlinked.
#[derive(Debug, Default)]
pub(crate) struct DeletedFiles(Vec<(PathBuf, TimestampMs)>);

impl DeletedFiles {
    /// Renames the files of a segment in the order of `suffixes`, and schedules their removal for `due`.
    pub fn add(
        &mut self,
        dir: SegmentDir<'_>,
        base_offset: Offset,
        suffixes: impl Iterator<Item = &'static str>,
        due: TimestampMs,
    ) -> Result<(), DiskError> {
        for suffix in suffixes {
            let path = dir.file(base_offset, suffix);
            let renamed = dir.with_suffix(names::DELETED).file(base_offset, suffix);
            // Compaction reuses base offsets, so the rename can replace a file that is still scheduled.
            self.0.retain(|(scheduled, _)| *scheduled != renamed);
            match dir.disk.rename(&path, &renamed) {
                Ok(()) => self.0.push((renamed, due)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // A longer name can need a block, and an unlink never does.
                Err(error) if is_full(&error) => remove_if_exists(dir.disk, &path)?,
                Err(error) => return Err(error).during("rename", &path),
            }
        }
        Ok(())
    }

    /// Takes the files that are due.
    pub fn take_due(&mut self, now: TimestampMs) -> Self {
        Self(self.0.extract_if(.., |(_, due)| *due <= now).collect())
    }

    /// Unlinks all files. Any that remain after a failure are removed when the log is next opened.
    pub fn remove(self, disk: &dyn Disk) {
        for (path, _) in self.0 {
            if let Err(error) = remove_if_exists(disk, &path) {
                tracing::warn!(%error, "cannot remove a deleted file");
            }
        }
    }
}
