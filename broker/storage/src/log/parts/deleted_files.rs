//! Asynchronous deletion of segment files.

use crate::disk::Disk;
use crate::error::{DiskError, IoContext};
use crate::names;
use crate::segment::SegmentDir;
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
                Err(error) => return Err(error).during("rename", &path),
            }
        }
        Ok(())
    }

    /// Unlinks the files that are due. Any that remain after a failure are removed when the log is next
    /// opened.
    pub fn remove_due(&mut self, disk: &dyn Disk, now: TimestampMs) {
        for (path, _) in self.0.extract_if(.., |(_, due)| *due <= now) {
            if let Err(error) = disk.remove_file(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove a deleted segment's file");
            }
        }
    }
}
