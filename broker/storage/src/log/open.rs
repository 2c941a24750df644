//! Creating, opening and closing a log.

use super::bounds::BoundsState;
use super::parts::{
    DeletedFiles, EpochFile, LogState, Offsets, PositionCache, ProducerSnapshots, Segments, SyncState,
};
use super::swap::finish_swaps;
use super::{Log, Suspicion};
use crate::checkpoint::{format_partition_metadata, parse_partition_metadata};
use crate::config::LogConfig;
use crate::disk::{Disk, write_all_at};
use crate::error::{DiskError, IoContext, LogError, OpenError, ReadError};
use crate::log_dir::{LogDir, SpaceClaim};
use crate::names;
use crate::producer_state::{ProducerStates, RejectedBatches, VerificationGuards};
use crate::segment::Segment;
use crate::stored::read_text;
use ottla_types::{Offset, TimestampMs, TopicId, TopicPartition};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The state of a log according to its directory's checkpoints and markers. Unknown offsets are 0.
#[derive(Debug, Clone, Copy, Default)]
pub struct Recovery {
    /// Records and index entries below this offset were durable.
    pub recovery_point: Offset,
    /// The log durably reached this offset, possibly without its indexes.
    pub min_end_offset: Offset,
    pub log_start_offset: Offset,
    /// The machine has not rebooted since the log was written, so unsynced data is still in the page cache.
    /// Only a write interrupted by a process crash can be incomplete.
    pub trust_written: bool,
    /// The log was closed cleanly during this boot, so no write is incomplete.
    pub clean: bool,
    /// The log is known to have been created. A log always keeps a segment, so finding none means data loss.
    pub has_segments: bool,
}

/// The work that recovery did for one log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Bytes whose checksums were verified.
    pub verified_bytes: u64,
    /// Bytes truncated from a torn tail.
    pub truncated_bytes: u64,
    /// The defect that caused the truncation.
    pub reason: Option<String>,
    /// Bytes whose batch headers were replayed to rebuild the producer state.
    pub walked_bytes: u64,
}

impl Log {
    /// Opens a standalone log in `dir`, treating the parent as its log directory. Creates the first segment
    /// if there is none.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        config: Arc<LogConfig>,
        recovery: Recovery,
        now: TimestampMs,
    ) -> Result<(Self, RecoveryReport), OpenError> {
        let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let partition = names::parse_partition_dir(name).unwrap_or_else(|| TopicPartition::new(name, 0));
        let log_dir = LogDir::standalone(disk, dir.parent().unwrap_or(dir).to_owned());
        Self::open_in(log_dir, dir.to_owned(), partition, config, recovery, now)
    }

    pub(crate) fn open_in(
        log_dir: Arc<LogDir>,
        dir: PathBuf,
        partition: TopicPartition,
        config: Arc<LogConfig>,
        recovery: Recovery,
        now: TimestampMs,
    ) -> Result<(Self, RecoveryReport), OpenError> {
        let mut log = Self::empty(log_dir, dir, partition, config);
        let entries = finish_swaps(log.segment_dir())?;
        let left = log.register_files(&entries);
        log.remove_files(&left.obsolete)?;
        log.bounds.durable_start = recovery.log_start_offset;
        if let Some(remote) = &mut log.remote {
            remote.start = remote.start.max(recovery.log_start_offset);
        }
        log.was_compacted = log.log_dir.cleaned_to(&log.partition).is_some();
        let recovery =
            Recovery { log_start_offset: log.recorded_start(recovery.log_start_offset), ..recovery };
        if log.segments.is_empty() {
            if recovery.has_segments || log.bounds.recorded.is_some() {
                return Err(log.no_segments());
            }
            log.check_end(recovery.log_start_offset, recovery.min_end_offset)?;
            let segment = Segment::create(log.segment_dir(), recovery.log_start_offset, now)?;
            log.segments.push(segment);
        }
        for segment in log.segments.iter_mut() {
            segment.created_ms = now;
        }
        let start = recovery.log_start_offset.max(log.segments[0].base_offset);
        log.offsets = Offsets::new(start, start);
        log.epochs = EpochFile::load(log.segment_dir())?;
        log.load_purged_offset()?;
        log.check_segments(recovery, &left)?;
        log.finish_remote_restart(now)?;
        if !recovery.trust_written {
            log.finish_offload(now)?;
        }
        let report = log.recover(Recovery { min_end_offset: log.expected_end(recovery), ..recovery })?;
        if log.offsets.end() < start {
            log.restart_at(start, now)?;
        }
        for &offset in &left.suspects {
            log.verify_suspect_segment(offset, now).map_err(read_error)?;
        }
        log.remove_files(&left.evidence)?;
        log.save_bounds()?;
        log.debug_check();
        // A broker may open more logs than it has file descriptors, and most of them are idle.
        log.release_files();
        Ok((log, report))
    }

    /// Creates the partition directory, `partition.metadata` and an empty segment. Nothing is synced: an
    /// empty log lost in a crash is recreated from the metadata, and the first flush syncs file, directory
    /// and parent.
    pub(crate) fn create_in(
        log_dir: Arc<LogDir>,
        partition: TopicPartition,
        topic_id: TopicId,
        config: Arc<LogConfig>,
        now: TimestampMs,
    ) -> Result<Self, DiskError> {
        let dir = log_dir.path().join(partition.to_string());
        Self::create_at(log_dir, dir, partition, topic_id, config, now)
    }

    /// Like [`Self::create_in`], with an explicit partition directory.
    pub(crate) fn create_at(
        log_dir: Arc<LogDir>,
        dir: PathBuf,
        partition: TopicPartition,
        topic_id: TopicId,
        config: Arc<LogConfig>,
        now: TimestampMs,
    ) -> Result<Self, DiskError> {
        let disk = Arc::clone(log_dir.disk());
        disk.create_dir(&dir).during("create", &dir)?;
        let path = dir.join(names::PARTITION_METADATA);
        let file = disk.create(&path).during("create", &path)?;
        write_all_at(&*file, format_partition_metadata(topic_id).as_bytes(), 0).during("write", &path)?;
        let mut log = Self::empty(log_dir, dir, partition, config);
        let mut segment = Segment::create(log.segment_dir(), 0, now)?;
        segment.release();
        log.segments.push(segment);
        Ok(log)
    }

    pub(super) fn empty(
        log_dir: Arc<LogDir>,
        dir: PathBuf,
        partition: TopicPartition,
        config: Arc<LogConfig>,
    ) -> Self {
        Self {
            log_dir,
            dir,
            partition,
            config,
            claim: SpaceClaim::Ordinary,
            state: LogState::Open,
            segments: Segments::default(),
            offsets: Offsets::default(),
            remote: None,
            purged_offset: 0,
            bounds: BoundsState::default(),
            arrivals: Vec::new(),
            suspicion: Suspicion::default(),
            was_compacted: false,
            swaps: 0,
            planned_end: 0,
            positions: PositionCache::default(),
            sync: SyncState::default(),
            sync_lock: Arc::default(),
            epochs: EpochFile::default(),
            producers: ProducerStates::default(),
            rejected: RejectedBatches::default(),
            guards: VerificationGuards::default(),
            snapshots: ProducerSnapshots::default(),
            deleted_files: DeletedFiles::default(),
        }
    }

    /// Reads the topic id from `partition.metadata`; `None` if the file is missing or malformed.
    pub fn read_topic_id(disk: &dyn Disk, dir: &Path) -> Result<Option<TopicId>, DiskError> {
        let path = dir.join(names::PARTITION_METADATA);
        let Some(text) = read_text(disk, &path)? else { return Ok(None) };
        match parse_partition_metadata(&text) {
            Ok(topic_id) => Ok(Some(topic_id)),
            Err(reason) => {
                tracing::warn!(path = %path.display(), reason, "malformed partition.metadata; the topic id is unknown");
                Ok(None)
            }
        }
    }

    /// Writes buffered index entries, leader epochs and a producer snapshot. Nothing is synced, because
    /// recovery verifies unsynced data after a reboot. A failed close is equivalent to a process crash.
    pub fn close(mut self) -> Result<(), LogError> {
        self.close_in_place()
    }

    /// Like [`Self::close`], for a log behind a shared handle. All later operations fail.
    pub(crate) fn close_in_place(&mut self) -> Result<(), LogError> {
        self.check_online()?;
        let (dir, active) = self.active_mut();
        let sealed = active.seal(dir);
        self.report_disk_error(sealed)?;
        if self.epochs.is_dirty() && self.offsets.end() > 0 {
            self.save_epochs()?;
        }
        self.snapshot_if_behind()?;
        self.deleted_files.take_due(TimestampMs::MAX).remove(&**self.log_dir.disk());
        self.state.transition_to(LogState::Closed);
        self.release_files();
        Ok(())
    }

    /// Takes the log out of service because it was deleted, moved or set aside.
    pub(crate) fn detach(&mut self, reason: &'static str) {
        self.state.transition_to(LogState::Detached(reason));
        self.release_files();
    }
}

pub(super) fn read_error(error: ReadError) -> OpenError {
    match error {
        ReadError::Disk(error) => OpenError::Disk(error),
        ReadError::Corrupt { path, position, reason } => OpenError::Corrupt { path, position, reason },
        ReadError::Offline { path, reason } => OpenError::Offline { dir: path, reason },
        ReadError::OffsetOutOfRange { offset, .. } => OpenError::Corrupt {
            path: PathBuf::new(),
            position: 0,
            reason: format!("offset {offset} is missing"),
        },
    }
}
