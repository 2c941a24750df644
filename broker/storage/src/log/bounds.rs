//! Records which segments a log must have, and makes its log start offset durable.
//!
//! The record is the name of an empty file, so that it can change on a volume without a free block. The name
//! ends in `.tmp`, which makes a build that does not maintain the record remove it when it opens the log.
//!
//! The record never claims a segment that may be absent: the start is raised before the first segments are
//! deleted, and the active segment is lowered before the last ones are. If that fails, the record is removed.
//! A log with one segment that starts at offset 0 needs none, and the metadata log has its own checks.

use super::Log;
use crate::error::{DiskError, IoContext, LogError};
use crate::names;
use crate::segment::remove_if_exists;
use crate::stored;
use ottla_types::{Offset, TimestampMs};
use parking_lot::Mutex;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Bounds {
    /// The local start offset. The first segment begins at or below it.
    pub start: Offset,
    /// The last segment begins at or above this offset.
    pub active: Offset,
    /// Every segment that begins above this offset continues exactly where its predecessor ends.
    pub last_gap: Offset,
}

impl Bounds {
    pub fn parse(name: &str) -> Option<Self> {
        let numbers = name.strip_prefix(names::BOUNDS)?.strip_suffix(names::TEMPORARY)?;
        let mut numbers = numbers.split('.').map(|number| number.parse().ok().filter(|offset| *offset >= 0));
        let bounds = Self { start: numbers.next()??, active: numbers.next()??, last_gap: numbers.next()?? };
        (bounds.file_name() == name).then_some(bounds)
    }

    pub fn file_name(self) -> String {
        format!("{}{}.{}.{}{}", names::BOUNDS, self.start, self.active, self.last_gap, names::TEMPORARY)
    }
}

#[derive(Debug, Default)]
pub(super) struct BoundsState {
    /// The name that the file has now, if it exists.
    pub recorded: Option<Bounds>,
    pub last_gap: Offset,
    /// A power loss cannot take the log start offset below this one.
    pub durable_start: Offset,
}

/// Blocks until the current log start offset survives a power loss. The log is not locked during the sync.
pub fn sync_log_start(log: &Mutex<Log>, now: TimestampMs) -> Result<(), LogError> {
    let (start, truncations, log_dir, dirs) = {
        let mut log = log.lock();
        log.check_online()?;
        if log.durable_start_offset() >= log.log_start_offset() {
            return Ok(());
        }
        log.record_start(now)?;
        let parent = log.sync.is_first_sync().then(|| log.log_dir.path().to_owned());
        (log.log_start_offset(), log.truncations(), log.log_dir.clone(), [Some(log.dir.clone()), parent])
    };
    let synced = dirs.iter().flatten().try_for_each(|dir| log_dir.disk().sync_dir(dir).during("sync", dir));
    let mut log = log.lock();
    log.report_disk_error(synced)?;
    if log.truncations() == truncations {
        log.bounds.durable_start = log.bounds.durable_start.max(start);
    }
    Ok(())
}

impl Log {
    /// The part of the log start offset that is known to survive a power loss; see [`sync_log_start`].
    #[must_use]
    pub fn durable_start_offset(&self) -> Offset {
        self.bounds.durable_start.min(self.log_start_offset())
    }

    pub(super) fn is_metadata_log(&self) -> bool {
        self.partition.topic == names::METADATA_TOPIC
    }

    fn current_bounds(&self) -> Bounds {
        Bounds {
            start: self.offsets.start().max(self.segments[0].base_offset),
            active: self.segments.active().base_offset,
            last_gap: self.bounds.last_gap,
        }
    }

    fn record_start(&mut self, now: TimestampMs) -> Result<(), LogError> {
        let written = self.write_bounds(self.current_bounds());
        if self.report_disk_error(written).is_ok() {
            return Ok(());
        }
        // Some file systems need a block even for a name, which the deleted records can provide.
        self.apply_retention(self.offsets.start(), now)?;
        let written = self.write_bounds(self.current_bounds());
        Ok(self.report_disk_error(written)?)
    }

    pub(super) fn save_bounds(&mut self) -> Result<(), DiskError> {
        self.set_bounds(self.current_bounds())
    }

    /// Must precede the removal of the files of a segment that was taken from the end of the log.
    pub(super) fn lower_active_bound(&mut self) -> Result<(), DiskError> {
        let Some(bounds) = self.bounds.recorded else { return Ok(()) };
        self.set_bounds(Bounds { active: bounds.active.min(self.segments.active().base_offset), ..bounds })
    }

    /// Durably lowers the log start offset before a truncation below it.
    pub(super) fn lower_log_start(&mut self, offset: Offset) -> Result<(), DiskError> {
        self.bounds.durable_start = self.bounds.durable_start.min(offset);
        self.log_dir.lower_log_start(&self.partition, offset)?;
        if offset >= self.offsets.start() {
            return Ok(());
        }
        match self.bounds.recorded {
            Some(bounds) if offset >= self.segments[0].base_offset => {
                self.set_bounds(Bounds { start: bounds.start.min(offset), ..bounds })?;
            }
            _ => self.remove_bounds()?,
        }
        self.log_dir.disk().sync_dir(&self.dir).during("sync", &self.dir)
    }

    /// Must precede the rename of the only segment, which is empty, to `base_offset`.
    pub(super) fn prepare_bounds_for_restart(&mut self, base_offset: Offset) -> Result<(), DiskError> {
        self.bounds.last_gap = 0;
        if base_offset < self.segments[0].base_offset {
            return self.remove_bounds();
        }
        self.set_bounds(Bounds { start: base_offset, ..Bounds::default() })
    }

    pub(super) fn set_bounds(&mut self, bounds: Bounds) -> Result<(), DiskError> {
        match self.write_bounds(bounds) {
            Err(error) if error.is_transient() => self.remove_bounds(),
            written => written,
        }
    }

    fn write_bounds(&mut self, bounds: Bounds) -> Result<(), DiskError> {
        if self.bounds.recorded.unwrap_or_default() == bounds || self.is_metadata_log() {
            return Ok(());
        }
        let (disk, path) = (self.log_dir.disk(), self.dir.join(bounds.file_name()));
        match self.bounds.recorded.map(|old| self.dir.join(old.file_name())) {
            Some(old) if stored::exists(&**disk, &old)? => disk.rename(&old, &path).during("rename", &old)?,
            _ => drop(disk.create(&path).during("create", &path)?),
        }
        self.bounds.recorded = Some(bounds);
        Ok(())
    }

    fn remove_bounds(&mut self) -> Result<(), DiskError> {
        if let Some(bounds) = self.bounds.recorded {
            remove_if_exists(&**self.log_dir.disk(), &self.dir.join(bounds.file_name()))?;
            (self.bounds.recorded, self.bounds.durable_start) = (None, 0);
        }
        Ok(())
    }
}
