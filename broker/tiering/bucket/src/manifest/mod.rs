//! The manifest, which lists the objects of a partition.
//!
//! Invariants:
//! - The entries follow each other without a gap, and together cover `start_offset..end_offset`.
//! - An entry is either an object with records, or a page that stands for [`PAGE_ENTRIES`] entries. A manifest
//!   therefore grows only with the logarithm of its partition's size.

mod pages;
mod retention;

pub use pages::{PageCache, Pages};
pub use retention::Retention;

use crate::history::History;
use crate::names::{self, Folder};
use crate::{BucketError, TierError, frame};
use bytes::Bytes;
use futures::TryStreamExt;
use ottla_types::{LeaderEpoch, Offset, TimestampMs};
use std::ops::Range;

pub const PAGE_ENTRIES: usize = 64;
const MAX_BYTES: usize = 4 << 20;
/// A listed manifest can be deleted before it is read.
const LOAD_ATTEMPTS: usize = 3;

/// The writer of an object. A greater one fences all lesser ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Author {
    /// See [`crate::owner`].
    #[prost(uint32, tag = "1")]
    pub owner: u32,
    #[prost(int32, tag = "2")]
    pub leader_epoch: i32,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Entry {
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(message, required, tag = "2")]
    pub author: Author,
    #[prost(int64, tag = "3")]
    pub base_offset: Offset,
    /// After a truncation, the object has void batches from here on.
    #[prost(int64, tag = "4")]
    pub end_offset: Offset,
    /// The size of the batches.
    #[prost(uint64, tag = "5")]
    pub data_bytes: u64,
    #[prost(int64, tag = "6")]
    pub max_timestamp: TimestampMs,
    /// The time from which retention counts: `max_timestamp` or a later arrival, but no later than the upload.
    #[prost(int64, tag = "7")]
    pub retained_since: TimestampMs,
    /// 0 for an object with records. A page has entries of the next lower level.
    #[prost(uint32, tag = "8")]
    pub level: u32,
    /// The CRC-32C of the batches. Unlike their own checksums, it covers offsets and leader epochs.
    #[prost(fixed32, tag = "9")]
    pub data_checksum: u32,
    #[prost(uint32, tag = "10")]
    pub footer_bytes: u32,
    /// The object has replaced several small ones.
    #[prost(bool, tag = "11")]
    pub is_merged: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct EpochStart {
    #[prost(int32, tag = "1")]
    epoch: i32,
    #[prost(int64, tag = "2")]
    offset: Offset,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Manifest {
    /// 0 if the partition has no manifest yet.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(message, required, tag = "2")]
    pub author: Author,
    /// The numbers of the first manifests of the latest authors; see [`crate::writer`].
    #[prost(uint64, repeated, tag = "3")]
    pub claims: Vec<u64>,
    #[prost(int64, tag = "4")]
    pub start_offset: Offset,
    #[prost(int64, tag = "5")]
    pub end_offset: Offset,
    #[prost(message, repeated, tag = "6")]
    pub entries: Vec<Entry>,
    #[prost(message, repeated, tag = "7")]
    epochs: Vec<EpochStart>,
    /// The time of the last garbage collection that found every object.
    #[prost(int64, tag = "8")]
    pub collected_at: TimestampMs,
    // Stored manifests can have the tags 9, 10 and 12, which must not get another meaning.
    /// An offset of each [damaged](crate::damage) object, in order. Only a download shows that one is repaired.
    #[prost(int64, repeated, tag = "11")]
    pub damaged_offsets: Vec<Offset>,
    /// The objects were last rewritten from a log that was compacted up to this offset, at this time.
    #[prost(int64, tag = "13")]
    pub compacted_offset: Offset,
    #[prost(int64, tag = "14")]
    pub compacted_at: TimestampMs,
}

impl Manifest {
    /// Reads the latest manifest. That of a partition without one has the number 0.
    pub async fn load(folder: &Folder) -> Result<Self, TierError> {
        for _ in 0..LOAD_ATTEMPTS {
            let number = folder.latest_number().await?;
            if number == 0 {
                return Ok(Self::default());
            }
            let name = folder.manifest(number);
            match folder.bucket.get(&name, None, MAX_BYTES).await {
                Err(BucketError::NotFound) => {}
                framed => return Self::parse(&name, &framed?).map_err(TierError::of_latest_version),
            }
        }
        Err(TierError::unavailable("the bucket lists a manifest that it does not have"))
    }

    /// Tells a new folder from one that has lost its manifests, if [`Self::load`] has found none. A claim precedes the
    /// first upload, so a new folder has no objects. Fails with [`TierError::Fenced`] if it has been claimed since.
    pub async fn check_none_lost(&self, folder: &Folder) -> Result<(), TierError> {
        if self.number > 0 {
            return Ok(());
        }
        let Some(name) = folder.bucket.list(&folder.objects()).try_next().await? else { return Ok(()) };
        if folder.latest_number().await? > 0 {
            return Err(TierError::Fenced);
        }
        let defect = "is in a folder that has lost its manifests";
        Err(TierError::damaged(&name, defect))
    }

    pub fn parse(name: &str, framed: &Bytes) -> Result<Self, TierError> {
        let manifest: Self = frame::decode(name, framed)?;
        if !manifest.is_consistent() || names::parse_number(name) != Some(manifest.number) {
            return Err(TierError::damaged(name, "is not a consistent manifest"));
        }
        Ok(manifest)
    }

    pub(crate) fn is_consistent(&self) -> bool {
        let is_covered = match self.entries.first() {
            None => self.start_offset == self.end_offset,
            Some(first) => {
                (first.base_offset..first.end_offset).contains(&self.start_offset)
                    && is_chain(&self.entries, first.base_offset, self.end_offset)
            }
        };
        let is_ordered = self.epochs.is_sorted_by(|a, b| a.epoch < b.epoch && a.offset < b.offset);
        self.start_offset >= 0 && is_covered && is_ordered
    }

    #[must_use]
    pub fn data_bytes(&self) -> u64 {
        self.entries.iter().map(|entry| entry.data_bytes).fold(0, u64::saturating_add)
    }

    #[must_use]
    pub fn max_timestamp(&self) -> Option<TimestampMs> {
        self.entries.iter().map(|entry| entry.max_timestamp).max()
    }

    #[must_use]
    pub fn history(&self) -> History {
        let epochs = self.epochs.iter().map(|start| (LeaderEpoch(start.epoch), start.offset));
        History { epochs: epochs.collect(), end_offset: self.end_offset }
    }

    /// Adds an object, which was cut from a log with the given `history`.
    pub fn push(&mut self, entry: Entry, history: &History) {
        assert_eq!(entry.base_offset, self.end_offset, "an object must continue its manifest");
        let first = history.epoch_at(entry.base_offset).map(|epoch| (epoch, entry.base_offset));
        let later = history
            .epochs
            .iter()
            .filter(|(_, start)| (entry.base_offset + 1..entry.end_offset).contains(start));
        for (epoch, offset) in first.into_iter().chain(later.copied()) {
            if self.epochs.last().is_none_or(|last| last.epoch < epoch.0) {
                self.epochs.push(EpochStart { epoch: epoch.0, offset });
            }
        }
        self.end_offset = entry.end_offset;
        self.entries.push(entry);
    }

    /// Forgets all objects, and continues at `offset`.
    pub fn restart_at(&mut self, offset: Offset) {
        self.entries.clear();
        self.epochs.clear();
        self.start_offset = offset;
        self.end_offset = offset;
    }

    /// Removes the records from `offset` on. Their objects are left to the garbage collection.
    pub async fn truncate_to(&mut self, offset: Offset, pages: Pages<'_>) -> Result<(), TierError> {
        if offset >= self.end_offset {
            return Ok(());
        }
        if offset <= self.start_offset {
            self.restart_at(offset);
            return Ok(());
        }
        let mut entries = self.entries.clone();
        loop {
            entries.retain(|entry| entry.base_offset < offset);
            let Some(page) = entries.pop_if(|last| last.level > 0 && last.end_offset > offset) else { break };
            entries.extend_from_slice(&pages.children(&page).await?);
        }
        entries.last_mut().expect("the first entry begins below the offset").end_offset = offset;
        self.entries = entries;
        self.epochs.retain(|start| start.offset < offset);
        self.end_offset = offset;
        Ok(())
    }

    /// Lists `copies` in the place of the object or page `lost`, whose offsets they must cover. The pages above it are
    /// dissolved, and are left to the garbage collection. After an error, the manifest must be discarded.
    pub async fn replace(
        &mut self,
        lost: &Entry,
        copies: Vec<Entry>,
        pages: Pages<'_>,
    ) -> Result<(), TierError> {
        assert!(is_chain(&copies, lost.base_offset, lost.end_offset), "{copies:?} cannot replace {lost:?}");
        loop {
            let index = self.entries.partition_point(|entry| entry.end_offset <= lost.base_offset);
            let entry = self.entries[index];
            if entry == *lost {
                self.entries.splice(index..=index, copies);
                return Ok(());
            }
            if entry.level <= lost.level {
                return Err(TierError::unavailable("another repair has replaced the object"));
            }
            let children = pages.children(&entry).await?;
            self.entries.splice(index..=index, children.iter().copied());
        }
    }

    /// Leaves only the records at `offsets`.
    pub async fn narrow_to(&mut self, offsets: Range<Offset>, pages: Pages<'_>) -> Result<(), TierError> {
        self.truncate_to(offsets.end, pages).await?;
        while self.start_offset < offsets.start {
            self.trim_to(offsets.start, pages).await?;
        }
        Ok(())
    }

    /// The id of the object or page that lists `offset`. A leader that replaces an object changes it.
    #[must_use]
    pub fn id_at(&self, offset: Offset) -> Option<u64> {
        let found = self.entries.iter().find(|entry| (entry.base_offset..entry.end_offset).contains(&offset));
        found.map(|entry| entry.id)
    }

    /// False if [`Self::replace`] could make the manifest too large to be read.
    #[must_use]
    pub fn has_room_for_repairs(&self) -> bool {
        prost::Message::encoded_len(self) < MAX_BYTES / 4
    }

    /// Removes the records below `offset`, or as many as one step can. Returns the entries whose objects may be deleted
    /// once this manifest is stored. After an error, the manifest must be discarded.
    pub async fn trim_to(&mut self, offset: Offset, pages: Pages<'_>) -> Result<Vec<Entry>, TierError> {
        const MAX_REMOVED: usize = 1_000;
        let mut removed = Vec::new();
        while let Some(first) = self.entries.first().copied()
            && self.start_offset < offset
            && removed.len() < MAX_REMOVED
        {
            let is_obsolete = first.end_offset <= offset;
            let children = match first.level {
                0 if is_obsolete => Vec::new(),
                0 => {
                    self.start_offset = offset;
                    break;
                }
                _ => match pages.children(&first).await {
                    // This is how DeleteRecords gets past a damaged page.
                    Err(TierError::Damaged(_)) if is_obsolete => Vec::new(),
                    children => children?.to_vec(),
                },
            };
            if children.is_empty() {
                self.start_offset = first.end_offset;
            }
            removed.extend(self.entries.splice(..1, children));
        }
        if self.entries.is_empty() {
            self.restart_at(self.end_offset.max(offset));
        }
        let begun = self.epochs.partition_point(|start| start.offset <= self.start_offset);
        self.epochs.drain(..begun.saturating_sub(1));
        Ok(removed)
    }
}

/// True if the entries cover exactly `base_offset..end_offset`, and none is empty.
fn is_chain(entries: &[Entry], base_offset: Offset, end_offset: Offset) -> bool {
    let follow = |next_offset, entry: &Entry| {
        (entry.base_offset == next_offset && entry.end_offset > next_offset).then_some(entry.end_offset)
    };
    entries.iter().try_fold(base_offset, follow) == Some(end_offset)
}
