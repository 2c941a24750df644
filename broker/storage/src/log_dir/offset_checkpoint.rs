//! A checkpoint file with one offset per log. It may lag behind a log but never run ahead of it, so it is
//! raised periodically and lowered synchronously.

use crate::checkpoint::{Durability, format_offsets, replace_file};
use crate::disk::Disk;
use crate::error::DiskError;
use ottla_types::{Offset, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(Debug)]
pub(super) struct OffsetCheckpoint {
    /// `None` keeps the checkpoint in memory only.
    path: Option<PathBuf>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    offsets: BTreeMap<TopicPartition, Offset>,
    /// Counts single-partition updates, so that a concurrent `save` cannot undo one with stale offsets.
    changed: u64,
}

impl OffsetCheckpoint {
    pub(super) fn new(path: Option<PathBuf>, offsets: BTreeMap<TopicPartition, Offset>) -> Self {
        Self { path, state: Mutex::new(State { offsets, changed: 0 }) }
    }

    pub(super) fn get(&self, partition: &TopicPartition) -> Option<Offset> {
        self.state.lock().offsets.get(partition).copied()
    }

    /// Durably sets a partition's offset.
    pub(super) fn set(
        &self,
        disk: &dyn Disk,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.changed += 1;
        if state.offsets.get(partition) == Some(&offset) {
            return Ok(());
        }
        self.replace(disk, &mut state, partition, Some(offset))
    }

    /// Durably lowers a partition's offset; 0 removes the entry.
    pub(super) fn lower(
        &self,
        disk: &dyn Disk,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        state.changed += 1;
        if state.offsets.get(partition).is_none_or(|&recorded| recorded <= offset) {
            return Ok(());
        }
        self.replace(disk, &mut state, partition, (offset > 0).then_some(offset))
    }

    /// Memory changes only after the file has, so that a retry after a failed write is not skipped.
    fn replace(
        &self,
        disk: &dyn Disk,
        state: &mut State,
        partition: &TopicPartition,
        offset: Option<Offset>,
    ) -> Result<(), DiskError> {
        let mut offsets = state.offsets.clone();
        match offset {
            Some(offset) => offsets.insert(partition.clone(), offset),
            None => offsets.remove(partition),
        };
        self.write(disk, &offsets)?;
        state.offsets = offsets;
        Ok(())
    }

    /// Durably replaces all offsets if they have changed. `collect` runs without the checkpoint's lock
    /// because it locks the logs, which call [`Self::lower`] while locked.
    pub(super) fn save(
        &self,
        disk: &dyn Disk,
        collect: impl Fn() -> BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), DiskError> {
        loop {
            let changed = self.state.lock().changed;
            let current = collect();
            let mut state = self.state.lock();
            if state.changed != changed {
                continue;
            }
            if state.offsets != current {
                self.write(disk, &current)?;
                state.offsets = current;
            }
            return Ok(());
        }
    }

    fn write(&self, disk: &dyn Disk, offsets: &BTreeMap<TopicPartition, Offset>) -> Result<(), DiskError> {
        match &self.path {
            Some(path) => replace_file(disk, path, format_offsets(offsets).as_bytes(), Durability::Synced),
            None => Ok(()),
        }
    }
}
