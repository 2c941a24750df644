//! Keeps the records that a truncation is about to remove, as a stray log.
//!
//! A truncation rewrites one segment and unlinks the later ones, so only a part of one has to be copied. The
//! plan runs without the log's lock.

use super::Log;
use crate::dirs::unique_dir_name;
use crate::disk::{Disk, read_full_at, write_all_at};
use crate::error::{DiskError, IoContext, ReadError};
use crate::names;
use ottla_types::Offset;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const COPY_BYTES: usize = 256 << 10;

/// The files to link or copy into a new stray directory.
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
            to: self.log_dir.path().join(unique_dir_name(&self.partition, names::STRAY_DIR)),
            first_segment,
            later_segments: self.segments.iter().skip(index + 1).map(|it| it.base_offset).collect(),
        })
    }
}

impl SetAsidePlan {
    /// The directory that [`Self::run`] creates.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.to
    }

    /// Creates the stray log durably, or leaves nothing behind. Blocks.
    pub fn run(&self) -> Result<(), DiskError> {
        self.create().inspect_err(|_| self.discard()).during("write", &self.to)
    }

    /// Removes the stray log, if the truncation did not begin.
    pub fn discard(&self) {
        let _ = self.disk.remove_dir_all(&self.to);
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
        self.to.ancestors().take(2).try_for_each(|dir| self.disk.sync_dir(dir))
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
