//! The leader epoch cache together with its checkpoint file (Kafka's `LeaderEpochFileCache`).

use crate::checkpoint::{Durability, format_epochs, parse_epochs, replace_file};
use crate::epoch_cache::LeaderEpochCache;
use crate::error::DiskError;
use crate::names;
use crate::segment::SegmentDir;
use crate::stored::read_text;
use ottla_types::{LeaderEpoch, Offset};
use std::ops::Deref;

/// Derefs to the cache for reading. Changes use the methods here, which track whether the file is stale.
#[derive(Debug, Default)]
pub(crate) struct EpochFile {
    cache: LeaderEpochCache,
    /// True if the file must be rewritten.
    dirty: bool,
    /// True if this process has synced the file's current content.
    synced: bool,
    /// True if the latest epoch awaits its first batch, which in a mirror may follow a gap.
    is_begun: bool,
}

impl EpochFile {
    /// Reads the checkpoint. If it is missing or malformed, recovery rebuilds the epochs from the batches.
    pub fn load(dir: SegmentDir<'_>) -> Result<Self, DiskError> {
        let path = dir.path.join(names::LEADER_EPOCH_CHECKPOINT);
        let Some(text) = read_text(dir.disk, &path)? else { return Ok(Self::default()) };
        let entries = parse_epochs(&text).unwrap_or_else(|reason| {
            tracing::warn!(path = %path.display(), reason, "malformed leader epoch checkpoint; rebuilding it from the log");
            Vec::new()
        });
        Ok(Self { cache: LeaderEpochCache::from_entries(entries), ..Self::default() })
    }

    /// Rewrites the file without syncing it.
    pub fn save(&mut self, dir: SegmentDir<'_>) -> Result<(), DiskError> {
        let path = dir.path.join(names::LEADER_EPOCH_CHECKPOINT);
        replace_file(dir.disk, &path, format_epochs(self.entries()).as_bytes(), Durability::Cached)?;
        self.dirty = false;
        self.synced = false;
        Ok(())
    }

    pub fn is_dirty(&self) -> bool {
        self.dirty
    }

    pub fn is_synced(&self) -> bool {
        self.synced
    }

    pub fn mark_synced(&mut self) {
        self.synced = true;
    }

    /// Starts an epoch in memory only; its first batch makes the file stale.
    pub fn begin(&mut self, epoch: LeaderEpoch, start_offset: Offset) {
        self.is_begun |= self.cache.assign(epoch, start_offset);
    }

    pub fn record_append(&mut self, epoch: LeaderEpoch, base_offset: Offset) {
        self.cache.assign(epoch, base_offset);
        self.dirty |= std::mem::take(&mut self.is_begun) || self.cache.latest_begins_at(base_offset);
    }

    /// Accounts for a batch that was already in the log, and whose epoch the file may already list.
    pub fn record_replay(&mut self, epoch: LeaderEpoch, base_offset: Offset) {
        self.dirty |= self.cache.assign(epoch, base_offset);
    }

    pub fn prepend(&mut self, older: &[(LeaderEpoch, Offset)]) {
        self.cache = LeaderEpochCache::from_entries([older, self.entries()].concat());
        self.dirty = true;
    }

    pub fn truncate_from_start(&mut self, offset: Offset) {
        self.dirty |= self.cache.truncate_from_start(offset);
    }

    pub fn truncate_from_end(&mut self, offset: Offset) {
        self.dirty |= self.cache.truncate_from_end(offset);
    }

    /// Empties the cache of a log whose checkpoint file has been removed.
    pub fn clear(&mut self) {
        self.cache.clear();
    }
}

impl Deref for EpochFile {
    type Target = LeaderEpochCache;

    fn deref(&self) -> &LeaderEpochCache {
        &self.cache
    }
}
