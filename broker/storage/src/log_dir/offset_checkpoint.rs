//! A checkpoint file with one offset per log. It may lag behind a log but never run ahead of it, so it is
//! raised periodically and lowered synchronously.

use crate::checkpoint::{Durability, format_offsets, replace_file};
use crate::disk::Disk;
use crate::error::DiskError;
use ottla_types::{Offset, TopicPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

#[derive(Debug)]
pub(super) struct OffsetCheckpoint {
    /// `None` keeps the checkpoint in memory only.
    path: Option<PathBuf>,
    state: Mutex<State>,
    /// Saves take turns.
    saving: Mutex<()>,
}

#[derive(Debug)]
struct State {
    offsets: BTreeMap<TopicPartition, Offset>,
    /// The partitions that were updated while a `save` collects its offsets, which may be stale for them.
    updated: Option<BTreeSet<TopicPartition>>,
}

impl State {
    fn note_update(&mut self, partition: &TopicPartition) {
        if let Some(updated) = &mut self.updated {
            updated.insert(partition.clone());
        }
    }
}

impl OffsetCheckpoint {
    pub(super) fn new(path: Option<PathBuf>, offsets: BTreeMap<TopicPartition, Offset>) -> Self {
        Self { path, state: Mutex::new(State { offsets, updated: None }), saving: Mutex::new(()) }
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
        state.note_update(partition);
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
        state.note_update(partition);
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
        let _turn = self.saving.lock();
        self.state.lock().updated = Some(BTreeSet::new());
        let mut current = collect();
        let mut state = self.state.lock();
        for partition in state.updated.take().unwrap_or_default() {
            match state.offsets.get(&partition) {
                Some(&recorded) => current.insert(partition, recorded),
                None => current.remove(&partition),
            };
        }
        if state.offsets != current {
            self.write(disk, &current)?;
            state.offsets = current;
        }
        Ok(())
    }

    fn write(&self, disk: &dyn Disk, offsets: &BTreeMap<TopicPartition, Offset>) -> Result<(), DiskError> {
        match &self.path {
            Some(path) => replace_file(disk, path, format_offsets(offsets).as_bytes(), Durability::Synced),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FsDisk;

    #[test]
    fn a_save_neither_undoes_nor_waits_for_the_updates_that_it_overlaps() {
        let [truncated, deleted, other] = [0, 1, 2].map(|index| TopicPartition::new("t", index));
        let all_at =
            |offset| [&truncated, &deleted, &other].map(|partition| (partition.clone(), offset)).into();
        let checkpoint = OffsetCheckpoint::new(None, all_at(5));
        let collect = || {
            checkpoint.lower(&FsDisk, &truncated, 3).unwrap();
            checkpoint.lower(&FsDisk, &deleted, 0).unwrap();
            all_at(9)
        };
        checkpoint.save(&FsDisk, collect).unwrap();
        assert_eq!([&truncated, &deleted, &other].map(|it| checkpoint.get(it)), [Some(3), None, Some(9)]);
        checkpoint.save(&FsDisk, || all_at(9)).unwrap();
        assert_eq!(checkpoint.get(&truncated), Some(9));
    }
}
