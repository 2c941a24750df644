//! Raft storage for the metadata quorum: entries, hard state and snapshots.
//!
//! Each entry is a Kafka batch of one record, with the Raft index as its offset and the term as its leader
//! epoch.
//!
//! Invariants:
//! - a snapshot is durable before the entries that it covers are deleted;
//! - entries are durable only after [`MetadataLog::sync`];
//! - the previous hard state stays readable until its successor is durable.

mod hard_state;
mod inspect;
mod replace;
mod snapshot;

use crate::config::LogConfig;
use crate::error::{AppendError, DiskError, IoContext, LogError, OpenError, ReadError};
use crate::log::{Log, Recovery};
use crate::log_dir::LogDir;
use crate::names;
use crate::stored;
use bytes::{Bytes, BytesMut};
use hard_state::HardStateFile;
use ottla_records::{BatchError, BuilderOptions, RecordBatch, RecordBatchBuilder, TimestampType, split};
use ottla_types::{Offset, TimestampMs, TopicPartition};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A Raft index, term and payload.
pub type Entry = (u64, u64, Bytes);

const QUORUM_STATE: &str = "quorum-state";
const SEGMENT_BYTES: u64 = 64 << 20;
const READ_BYTES: u64 = 4 << 20;
/// Entries are written uncompressed, so one that decompresses to more than this is corrupt.
const MAX_ENTRY_BYTES: usize = 256 << 20;

/// An operation on the metadata log failed.
#[derive(Debug, thiserror::Error)]
pub enum MetadataLogError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The index or term does not fit the record batch format.
    #[error("raft index {index} of term {term} is out of range")]
    OutOfRange { index: u64, term: u64 },
    #[error("{}: {reason}", path.display())]
    Damaged { path: PathBuf, reason: String },
}

impl MetadataLogError {
    /// Adds the path to an error about a batch that was read from it.
    fn in_file(self, path: &Path) -> Self {
        match self {
            Self::Batch(error) => Self::Damaged { path: path.to_owned(), reason: error.to_string() },
            other => other,
        }
    }

    /// True if the same call may succeed later; see [`DiskError::is_transient`].
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Append(AppendError::DiskFull { .. }) => true,
            Self::Disk(error) | Self::Append(AppendError::Disk(error)) => error.is_transient(),
            Self::Log(error) => error.is_transient(),
            _ => false,
        }
    }
}

/// The Raft state found on disk at startup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveredMetadata {
    /// The entries after the snapshot, in index order.
    pub entries: Vec<Entry>,
    pub hard_state: Option<Bytes>,
    /// The last included index and term of the newest snapshot, and its content.
    pub snapshot: Option<Entry>,
}

/// The Raft log of the metadata quorum.
#[derive(Debug)]
pub struct MetadataLog {
    log: Log,
    hard_state: HardStateFile,
    /// Persists `applied_index` in [`names::METADATA_APPLIED`].
    applied: HardStateFile,
    applied_index: u64,
    /// The index and term of each snapshot file, in ascending order.
    snapshots: Vec<(u64, u64)>,
}

impl MetadataLog {
    /// Opens or creates the metadata log; see [`Recovery`] for `trust_written`. The broker must not start if
    /// this fails.
    pub fn open(
        log_dir: Arc<LogDir>,
        trust_written: bool,
        now: TimestampMs,
    ) -> Result<(Self, RecoveredMetadata), MetadataLogError> {
        let disk = Arc::clone(log_dir.disk());
        replace::complete(&*disk, log_dir.path(), now)?;
        let dir = log_dir.path().join(names::METADATA_DIR);
        let (applied, saved) =
            HardStateFile::open(Arc::clone(&disk), log_dir.path().to_owned(), names::METADATA_APPLIED)?;
        let applied_index = decode_applied(saved);
        if !stored::exists(&*disk, &dir)? {
            if applied_index > 0 {
                let reason = format!("the directory is missing, but offset {applied_index} was committed");
                return Err(MetadataLogError::Damaged { path: dir, reason });
            }
            disk.create_dir(&dir).during("create", &dir)?;
            disk.sync_dir(log_dir.path()).during("sync", log_dir.path())?;
        }
        let config = LogConfig {
            segment_bytes: SEGMENT_BYTES,
            segment_ms: i64::MAX,
            delete: false,
            file_delete_delay_ms: 0,
            timestamp_type: TimestampType::CreateTime,
            ..LogConfig::default()
        };
        let partition = TopicPartition::new("__cluster_metadata", 0);
        let (snapshots, snapshot) = snapshot::load_newest(&*disk, &dir)?;
        let snapshot_index = snapshot.as_ref().map_or(0, |(index, ..)| *index);
        let min_end_offset =
            if applied_index > snapshot_index { offset_of(applied_index, 0)? + 1 } else { 0 };
        let recovery = Recovery { trust_written, min_end_offset, ..Recovery::default() };
        let (mut log, _) = Log::open_in(log_dir, dir.clone(), partition, Arc::new(config), recovery, now)?;
        log.use_reserve();
        if min_end_offset > 0 && log.log_start_offset().unsigned_abs() > snapshot_index + 1 {
            let reason = format!("no snapshot covers the offsets below {}", log.log_start_offset());
            return Err(MetadataLogError::Damaged { path: dir, reason });
        }
        if log.size_bytes() > 0 {
            // Raft treats recovered entries as durable, but the previous process may have crashed before its
            // sync.
            log.sync()?;
        }
        let (hard_state, saved) = HardStateFile::open(Arc::clone(&disk), dir.clone(), QUORUM_STATE)?;
        let mut metadata_log = Self { log, hard_state, applied, applied_index, snapshots };
        if let Some((index, term, _)) = &snapshot {
            // A crash may have interrupted `save_snapshot` before it dropped the conflicting entries.
            metadata_log.drop_conflicting(*index, *term, now)?;
        }
        let first = snapshot.as_ref().map_or(0, |(index, ..)| index + 1);
        let entries = metadata_log.entries(first, u64::MAX, u64::MAX)?;
        metadata_log.debug_check();
        Ok((metadata_log, RecoveredMetadata { entries, hard_state: saved, snapshot }))
    }

    /// Appends entries that continue the log. They are not durable until [`Self::sync`].
    pub fn append(&mut self, entries: &[Entry], now: TimestampMs) -> Result<(), MetadataLogError> {
        let mut bytes = BytesMut::new();
        for (index, term, data) in entries {
            bytes.extend_from_slice(&encode_batch(*index, *term, None, data, now)?);
        }
        self.log.append_as_follower(bytes.freeze(), now)?;
        Ok(())
    }

    /// Makes all entries durable. A failed sync takes the log directory offline.
    pub fn sync(&mut self) -> Result<(), MetadataLogError> {
        Ok(self.log.sync()?)
    }

    /// Removes the entry at `index` and all later ones.
    pub fn truncate_from(&mut self, index: u64, now: TimestampMs) -> Result<(), MetadataLogError> {
        let offset = offset_of(index, 0)?;
        Ok(self.log.truncate_to(offset, now)?)
    }

    /// Replaces the hard state. With `must_sync` (the term or vote changed) it is durable on return;
    /// otherwise a power loss may revert it to the last synced state.
    pub fn save_hard_state(&mut self, state: &[u8], must_sync: bool) -> Result<(), MetadataLogError> {
        let saved = self.hard_state.save(state, must_sync);
        Ok(saved.inspect_err(|error| self.log.log_dir().handle_error(error))?)
    }

    /// Records that the broker has applied the entries up to `index`, so that [`Self::open`] rejects a log
    /// that lacks them. The value is not synced, since a power loss can only lower it.
    pub fn record_applied(&mut self, index: u64) -> Result<(), MetadataLogError> {
        if index > self.applied_index {
            self.applied.save(&index.to_be_bytes(), false)?;
            self.applied_index = index;
        }
        Ok(())
    }

    /// The highest index passed to [`Self::record_applied`], including before a restart, or 0.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        self.applied_index
    }

    /// Durably saves a snapshot that ends at `index`. The covered entries remain until [`Self::compact_to`],
    /// unless the log conflicts with the snapshot and is discarded.
    pub fn save_snapshot(
        &mut self,
        index: u64,
        term: u64,
        content: &[u8],
        now: TimestampMs,
    ) -> Result<(), MetadataLogError> {
        let disk = Arc::clone(self.log.log_dir().disk());
        snapshot::write(&*disk, self.log.dir(), index, term, content, now)?;
        self.snapshots.retain(|known| *known != (index, term));
        self.snapshots.push((index, term));
        self.snapshots.sort_unstable();
        self.drop_conflicting(index, term, now)?;
        debug_assert!(index < self.end_index(), "the log does not continue the snapshot at index {index}");
        self.debug_check();
        Ok(())
    }

    /// Deletes the entries up to `index` that the newest snapshot covers, and all older snapshots.
    pub fn compact_to(&mut self, index: u64, now: TimestampMs) -> Result<(), MetadataLogError> {
        let covered = self.snapshots.last().map_or(0, |newest| newest.0);
        let start = offset_of(index.min(covered) + 1, 0)?.min(self.log.log_end_offset());
        self.log.delete_records_before(start)?;
        self.log.roll(now)?;
        self.log.apply_retention(self.log.log_end_offset(), now)?;
        let older = self.snapshots.len().saturating_sub(1);
        for (index, term) in self.snapshots.drain(..older) {
            let path = self.log.dir().join(snapshot::file_name(index, term));
            self.log.log_dir().disk().remove_file(&path).during("remove", &path)?;
        }
        self.debug_check();
        Ok(())
    }

    /// Reads the available entries in `first..end`, up to about `max_bytes` but at least one.
    pub fn entries(&mut self, first: u64, end: u64, max_bytes: u64) -> Result<Vec<Entry>, MetadataLogError> {
        let mut entries = Vec::new();
        let mut bytes_read = 0;
        let end = i64::try_from(end).unwrap_or(i64::MAX);
        let mut next = offset_of(first, 0)?.max(self.log.log_start_offset());
        while next < self.log.log_end_offset().min(end) && (bytes_read < max_bytes || entries.is_empty()) {
            let wanted = READ_BYTES.min(max_bytes - bytes_read);
            let slice = self.log.read(next, wanted, true, end)?;
            if slice.is_empty() {
                break;
            }
            bytes_read += slice.bytes;
            let path = self.log.dir().to_owned();
            let bytes = slice.read().during("read", &path)?;
            for batch in split(Bytes::from(bytes)) {
                let entry = entry_of(batch, &path)?;
                next = entry.0 as Offset + 1;
                entries.push(entry);
            }
        }
        Ok(entries)
    }

    /// The index that follows the last entry.
    #[must_use]
    pub fn end_index(&self) -> u64 {
        self.log.log_end_offset().unsigned_abs()
    }

    /// The first index that has not been compacted.
    #[must_use]
    pub fn first_index(&self) -> u64 {
        self.log.log_start_offset().unsigned_abs()
    }

    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.log.size_bytes()
    }

    pub fn close(self) -> Result<(), MetadataLogError> {
        Ok(self.log.close()?)
    }

    /// Panics if an in-memory invariant is violated. Debug builds call this whenever the snapshots change,
    /// and the underlying [`Log`] checks itself after all other mutations.
    pub fn check(&self) {
        self.log.check();
        // Compaction deletes all snapshots except the last one in this list.
        assert!(self.snapshots.is_sorted(), "metadata snapshots are out of order: {:?}", self.snapshots);
    }

    fn debug_check(&self) {
        if cfg!(debug_assertions) {
            self.check();
        }
    }

    /// Discards the log unless it contains the snapshot's last included entry.
    fn drop_conflicting(&mut self, index: u64, term: u64, now: TimestampMs) -> Result<(), MetadataLogError> {
        let last = offset_of(index, term)?;
        let matches = last < self.log.log_end_offset()
            && (last < self.log.log_start_offset()
                || self
                    .entries(index, index + 1, 1)?
                    .first()
                    .is_some_and(|entry| (entry.0, entry.1) == (index, term)));
        if !matches {
            self.log.truncate_fully_and_start_at(last + 1, now)?;
        }
        Ok(())
    }
}

fn offset_of(index: u64, term: u64) -> Result<Offset, MetadataLogError> {
    let in_range = index < i64::MAX.unsigned_abs() && term <= i32::MAX.unsigned_abs().into();
    if in_range { Ok(index as Offset) } else { Err(MetadataLogError::OutOfRange { index, term }) }
}

fn encode_batch(
    index: u64,
    term: u64,
    key: Option<&[u8]>,
    data: &[u8],
    now: TimestampMs,
) -> Result<Bytes, MetadataLogError> {
    let options = BuilderOptions {
        base_offset: offset_of(index, term)?,
        leader_epoch: term as i32,
        ..BuilderOptions::default()
    };
    let mut builder = RecordBatchBuilder::new(options);
    builder.append(now, key, Some(data), &[])?;
    Ok(builder.build())
}

fn decode_applied(saved: Option<Bytes>) -> u64 {
    saved.and_then(|bytes| bytes[..].try_into().ok()).map_or(0, u64::from_be_bytes)
}

fn entry_of(batch: Result<RecordBatch, BatchError>, path: &Path) -> Result<Entry, MetadataLogError> {
    let entry = batch.map_err(MetadataLogError::from).and_then(|batch| decode_entry(&batch, path));
    entry.map_err(|error| error.in_file(path))
}

fn decode_entry(batch: &RecordBatch, path: &Path) -> Result<Entry, MetadataLogError> {
    let damaged =
        |reason: &str| MetadataLogError::Damaged { path: path.to_owned(), reason: reason.to_owned() };
    batch.verify_crc()?;
    let record =
        batch.records(MAX_ENTRY_BYTES)?.next().ok_or_else(|| damaged("an entry without a record"))??;
    let term = u64::try_from(batch.header.leader_epoch).map_err(|_| damaged("an entry without a term"))?;
    let index = u64::try_from(record.offset).map_err(|_| damaged("an entry with a negative index"))?;
    Ok((index, term, record.value.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim_disk::SimDisk;

    #[test]
    #[should_panic(expected = "metadata snapshots are out of order")]
    fn check_detects_unordered_snapshots() {
        let log_dir = LogDir::standalone(Arc::new(SimDisk::new(1)), "/".into());
        let (mut log, _) = MetadataLog::open(log_dir, false, 0).unwrap();
        log.snapshots = vec![(9, 1), (5, 1)];
        log.check();
    }
}
