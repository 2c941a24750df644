//! The producer snapshot files of a log.
//!
//! Snapshots are frequent, so that a restart replays only the batch headers of a few seconds, or a
//! few per producer. They are not synced if the state can be rebuilt from the log.

use super::segments::Segments;
use crate::disk::write_all_at;
use crate::error::{DiskError, IoContext};
use crate::names;
use crate::producer_state::ProducerStates;
use crate::segment::{SegmentDir, remove_if_exists};
use crate::stored::{self, StoredError};
use ottla_types::{Offset, TimestampMs};

const MIN_BATCHES_PER_SNAPSHOT: usize = 256;
/// A snapshot has up to 150 bytes per producer, which at this interval is a fraction of the batches themselves.
const BATCHES_PER_PRODUCER: usize = 16;
/// Creating a file can wait for the disk, so appends do so at most this often.
const MIN_INTERVAL_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(crate) struct ProducerSnapshots {
    /// The log end offset of each snapshot, in ascending order.
    offsets: Vec<Offset>,
    batches_since_latest: usize,
    /// The time at which an append last found a snapshot due.
    last_due_ms: Option<TimestampMs>,
}

impl ProducerSnapshots {
    pub fn new(mut offsets: Vec<Offset>) -> Self {
        offsets.sort_unstable();
        Self { offsets, batches_since_latest: 0, last_due_ms: None }
    }

    /// Writes and syncs the first snapshot of a log that is about to start at `offset`.
    pub fn starting_at(
        dir: SegmentDir<'_>,
        offset: Offset,
        producers: &ProducerStates,
    ) -> Result<Self, DiskError> {
        let path = dir.file(offset, names::SNAPSHOT);
        let file = dir.disk.create(&path).during("create", &path)?;
        write_all_at(&*file, &producers.encode(), 0).during("write", &path)?;
        file.sync_data().during("sync", &path)?;
        Ok(Self::new(vec![offset]))
    }

    pub fn latest_offset(&self) -> Option<Offset> {
        self.offsets.last().copied()
    }

    pub fn count_batches(&mut self, batches: usize) {
        self.batches_since_latest += batches;
    }

    pub fn is_stale(&self) -> bool {
        self.batches_since_latest > 0
    }

    /// Returns whether the caller must take a snapshot now. The interval grows with the number of producers, which
    /// keeps the cost per batch constant.
    pub fn poll_due(&mut self, producers: &ProducerStates, now: TimestampMs) -> bool {
        let is_due = self.batches_since_latest
            >= MIN_BATCHES_PER_SNAPSHOT.max(BATCHES_PER_PRODUCER * producers.len())
            && self.last_due_ms.is_none_or(|last| now.abs_diff(last) >= MIN_INTERVAL_MS);
        self.last_due_ms = if is_due { Some(now) } else { self.last_due_ms };
        is_due
    }

    /// Writes a snapshot at `offset`, and returns the offsets of those that it makes obsolete: all but the two
    /// newest and those at segment boundaries.
    pub fn take(
        &mut self,
        dir: SegmentDir<'_>,
        offset: Offset,
        producers: &ProducerStates,
        segments: &Segments,
    ) -> Result<Vec<Offset>, DiskError> {
        self.batches_since_latest = 0;
        let previous = self.latest_offset();
        if previous == Some(offset) {
            return Ok(Vec::new());
        }
        let path = dir.file(offset, names::SNAPSHOT);
        let file = dir.disk.create(&path).during("create", &path)?;
        write_all_at(&*file, &producers.encode(), 0).during("write", &path)?;
        let is_obsolete = |at: &mut Offset| Some(*at) != previous && segments.with_base_offset(*at).is_none();
        let obsolete = self.offsets.extract_if(.., is_obsolete).collect();
        self.offsets.push(offset);
        Ok(obsolete)
    }

    /// Removes the snapshots whose offset does not satisfy `keep`.
    pub fn retain(&mut self, dir: SegmentDir<'_>, keep: impl Fn(Offset) -> bool) {
        for offset in self.offsets.extract_if(.., |offset| !keep(*offset)) {
            let path = dir.file(offset, names::SNAPSHOT);
            if let Err(error) = dir.disk.remove_file(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove an old producer snapshot");
            }
        }
    }

    /// Removes the snapshots at or below `last_offset`. Unlike [`Self::retain`], this fails if one remains.
    pub fn remove_through(&mut self, dir: SegmentDir<'_>, last_offset: Offset) -> Result<(), DiskError> {
        for &offset in self.offsets.iter().take_while(|&&offset| offset <= last_offset) {
            remove_if_exists(dir.disk, &dir.file(offset, names::SNAPSHOT))?;
        }
        self.offsets.retain(|&offset| offset > last_offset);
        Ok(())
    }

    /// Reads the newest valid snapshot at or below `limit`.
    pub fn load(
        &self,
        dir: SegmentDir<'_>,
        limit: Offset,
    ) -> Result<Option<(Offset, ProducerStates)>, DiskError> {
        for &offset in self.offsets.iter().rev().filter(|&&offset| offset <= limit) {
            let path = dir.file(offset, names::SNAPSHOT);
            match stored::read(dir.disk, &path, ProducerStates::decode) {
                Ok(Some(states)) => return Ok(Some((offset, states))),
                Ok(None) => {}
                Err(StoredError::Damaged { reason, .. }) => {
                    tracing::warn!(path = %path.display(), error = reason, "ignoring a corrupt producer snapshot");
                }
                // An older snapshot may lack producers whose batches retention has removed.
                Err(StoredError::Unreadable(error)) => return Err(error),
            }
        }
        Ok(None)
    }

    pub fn check(&self, log_end_offset: Offset) {
        assert!(self.offsets.is_sorted_by(|a, b| a < b), "snapshots are out of order: {self:?}");
        assert!(
            self.latest_offset() <= Some(log_end_offset),
            "snapshot beyond offset {log_end_offset}: {self:?}"
        );
    }
}
