//! Keeps the records that a truncation is about to remove, as a stray log.
//!
//! A truncation rewrites one segment and unlinks the later ones, so only a part of one has to be copied. The
//! plan runs without the log's lock. Its copy shares files with the log, so the copy has the name of a deleted
//! directory until the truncation begins, and the start after a crash removes it.

use super::Log;
use crate::dirs::unique_dir_name;
use crate::disk::{Disk, read_full_at, write_all_at};
use crate::error::{DiskError, IoContext, LogError, ReadError};
use crate::names;
use ottla_types::Offset;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

const COPY_BYTES: usize = 256 << 10;

/// The files to link or copy into a new directory.
#[derive(Debug)]
pub struct SetAsidePlan {
    disk: Arc<dyn Disk>,
    from: PathBuf,
    to: PathBuf,
    /// The base offset of the segment that the truncation rewrites.
    first_segment: Offset,
    /// The base offset and the position of the first batch to keep of that segment, if there is one.
    first_batch: Option<(Offset, u64)>,
    later_segments: Vec<Offset>,
}

/// The copy that a [`SetAsidePlan`] has made. Dropping it removes the copy, unless [`Log::truncate_beside`] has kept it.
#[derive(Debug)]
pub struct StagedStray {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    is_kept: bool,
}

/// The outcome of [`Log::truncate_beside`].
#[derive(Debug)]
#[must_use]
pub struct SetAside {
    /// `None` if the log has all of its records. A truncation that fails halfway also leaves a stray log.
    pub stray: Option<PathBuf>,
    pub truncated: Result<(), LogError>,
}

impl Log {
    /// Plans to keep the batch that contains `offset`, and all later ones.
    pub fn set_aside_plan(&mut self, offset: Offset) -> Result<SetAsidePlan, ReadError> {
        let index = self.segments.index_of(offset).unwrap_or(0);
        let interval_bytes = self.config.index_interval_bytes;
        let (dir, segment) = self.segment(index);
        let first_segment = segment.base_offset;
        let found = segment.find(dir, offset.max(first_segment), interval_bytes);
        Ok(SetAsidePlan {
            first_batch: self.report_read_error(found)?.map(|it| (it.header.base_offset, it.position)),
            disk: Arc::clone(self.log_dir.disk()),
            from: self.dir.clone(),
            to: self.log_dir.path().join(unique_dir_name(&self.partition, names::DELETE_DIR)),
            first_segment,
            later_segments: self.segments.iter().skip(index + 1).map(|it| it.base_offset).collect(),
        })
    }

    /// Makes `copy`, if there is one, a stray log, and then calls `truncate`. If that leaves the log as it is, the
    /// copy is removed.
    pub fn truncate_beside(
        &mut self,
        copy: Option<StagedStray>,
        truncate: impl FnOnce(&mut Self) -> Result<(), LogError>,
    ) -> SetAside {
        let Some(mut copy) = copy else { return SetAside { stray: None, truncated: truncate(self) } };
        if let Err(error) = self.name_as_stray(&mut copy) {
            return SetAside { stray: None, truncated: Err(error.into()) };
        }
        let earlier_truncations = self.truncations();
        let truncated = truncate(self);
        copy.is_kept = self.truncations() != earlier_truncations;
        SetAside { stray: copy.is_kept.then(|| copy.path.clone()), truncated }
    }

    fn name_as_stray(&self, copy: &mut StagedStray) -> Result<(), DiskError> {
        let stray = copy.path.with_file_name(unique_dir_name(&self.partition, names::STRAY_DIR));
        copy.disk.rename(&copy.path, &stray).during("rename", &copy.path)?;
        copy.path = stray;
        let log_dir = copy.path.parent().expect("a copy lies in a log directory");
        copy.disk.sync_dir(log_dir).during("sync", log_dir)
    }
}

impl Drop for StagedStray {
    fn drop(&mut self) {
        if !self.is_kept {
            let _ = self.disk.remove_dir_all(&self.path);
        }
    }
}

impl SetAsidePlan {
    /// Creates the copy and syncs its files, or leaves nothing behind. Blocks.
    pub fn run(self) -> Result<StagedStray, DiskError> {
        let copy = StagedStray { disk: Arc::clone(&self.disk), path: self.to.clone(), is_kept: false };
        self.create().during("write", &self.to)?;
        Ok(copy)
    }

    fn create(&self) -> io::Result<()> {
        self.disk.create_dir(&self.to)?;
        self.copy(names::PARTITION_METADATA, 0, names::PARTITION_METADATA)?;
        let name_of = |base_offset| names::segment_file(base_offset, names::LOG);
        if let Some((base_offset, position)) = self.first_batch {
            self.copy(&name_of(self.first_segment), position, &name_of(base_offset))?;
        }
        for name in self.later_segments.iter().copied().map(name_of) {
            match self.disk.hard_link(&self.from.join(&name), &self.to.join(&name)) {
                Ok(()) => self.disk.open(&self.to.join(&name))?.sync_data()?,
                Err(_) => self.copy(&name, 0, &name)?,
            }
        }
        self.disk.sync_dir(&self.to)
    }

    fn copy(&self, name: &str, position: u64, new_name: &str) -> io::Result<()> {
        let source = self.disk.open(&self.from.join(name))?;
        let copy = self.disk.create(&self.to.join(new_name))?;
        let (mut buffer, mut copied) = (vec![0; COPY_BYTES], 0);
        while let read @ 1.. = read_full_at(&*source, &mut buffer, position + copied)? {
            write_all_at(&*copy, &buffer[..read], copied)?;
            copied += read as u64;
        }
        copy.sync_data()
    }
}
