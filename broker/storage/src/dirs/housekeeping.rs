//! Periodic maintenance of the log directories.

use super::{Dir, FutureLogDescription, HostedLog, LogDirs};
use crate::checkpoint::{Durability, format_offsets, replace_file};
use crate::disk::Descriptors;
use crate::error::DiskError;
use crate::log::Log;
use crate::log_dir::LogDir;
use crate::names;
use ottla_types::{DirectoryId, Offset, TimestampMs, TopicPartition};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;

/// A log that was written within this time is likely to be written again.
const KEEP_OPEN_MS: i64 = 60_000;

/// A log directory as reported by `DescribeLogDirs`.
#[derive(Debug, Clone)]
pub struct LogDirDescription {
    pub path: PathBuf,
    /// Zero if `meta.properties` could not be read.
    pub id: DirectoryId,
    /// The error that took the directory offline.
    pub offline: Option<String>,
    /// False for a directory that is reserved for the metadata log.
    pub takes_partitions: bool,
    /// True while produce requests are rejected for lack of space.
    pub full: bool,
    /// The directory is full because its volume can hold no more files.
    pub lacks_inodes: bool,
    /// A file could not be opened in the last few seconds, because the process had no descriptor left.
    pub lacks_descriptors: bool,
    /// Free space on the volume, or -1 if unknown.
    pub free_bytes: i64,
    /// The size of the volume, or -1 if unknown.
    pub total_bytes: i64,
    /// Each hosted partition with its size in bytes.
    pub logs: Vec<(TopicPartition, u64)>,
    /// Logs that are being moved into this directory.
    pub future: Vec<FutureLogDescription>,
}

/// The entries of producers in all logs, after [`LogDirs::limit_producers`].
#[derive(Debug, Clone, Copy)]
pub struct ProducerTotals {
    pub kept: usize,
    pub evicted: usize,
}

impl LogDirs {
    /// Divides among the directories the memory for copies of recent appends, and the descriptors that stay open
    /// between appends. Both start at zero.
    pub fn size_caches(&self, recent_bytes: usize, open_files: usize) {
        let dirs: Vec<_> = self.dirs.iter().filter(|dir| dir.takes_partitions).collect();
        for dir in &dirs {
            dir.log_dir.recent_budget.limit_bytes.store(recent_bytes / dirs.len(), Relaxed);
            dir.log_dir.max_kept_open.store(open_files / dirs.len(), Relaxed);
        }
    }

    /// The number of segments in all logs, as of the last [`Self::maintain`].
    #[must_use]
    pub fn segment_count(&self) -> usize {
        self.dirs.iter().map(|dir| dir.log_dir.segment_count.load(Relaxed)).sum()
    }

    /// Writes the recovery point and log start offset checkpoints if they have changed.
    pub fn checkpoint(&self) {
        for (index, dir) in self.dirs.iter().enumerate() {
            if dir.log_dir.offline_reason().is_some() || dir.log_dir.is_hung() {
                continue;
            }
            let saved = dir
                .log_dir
                .save_recovery_points(|| self.offsets_in(index, Log::recovery_point, LogDir::recovery_point))
                .and_then(|()| {
                    let collect = || self.offsets_in(index, Log::log_start_offset, LogDir::log_start);
                    dir.log_dir.save_log_starts(collect)
                });
            if let Err(error) = saved {
                dir.log_dir.handle_error(&error);
            }
        }
    }

    /// Collects one offset per log in a directory. A log that failed to load or is missing keeps its checkpointed
    /// value, which the next startup needs to detect the same data loss.
    fn offsets_in(
        &self,
        dir: usize,
        offset_of: impl Fn(&Log) -> Offset,
        recorded: impl Fn(&LogDir, &TopicPartition) -> Option<Offset>,
    ) -> BTreeMap<TopicPartition, Offset> {
        let mut kept = self.duplicates_in(dir);
        kept.extend(self.failed.read().iter().filter(|(_, it)| it.dir == dir).map(|(name, _)| name.clone()));
        kept.extend(self.missing_logs());
        let entry =
            |partition| recorded(&self.dirs[dir].log_dir, &partition).map(|offset| (partition, offset));
        let mut offsets: BTreeMap<TopicPartition, Offset> = kept.into_iter().filter_map(entry).collect();
        let logs = self.logs().into_iter().filter(|(_, hosted)| hosted.dir == dir);
        let current = logs.map(|(partition, hosted)| (partition, offset_of(&hosted.log.lock())));
        offsets.extend(current);
        offsets.retain(|_, offset| *offset > 0);
        offsets
    }

    /// The partitions that the replica journal lists, and of which no log is loaded.
    fn missing_logs(&self) -> Vec<TopicPartition> {
        let hosted = self.hosted.read();
        let journal = self.journal.lock();
        let journaled = journal.iter().map(|((_, index), topic)| TopicPartition::new(topic, index));
        journaled.filter(|partition| !hosted.contains_key(partition)).collect()
    }

    /// Releases the resources of idle logs, removes deleted files and partitions, and rechecks full volumes.
    /// Call this every few seconds.
    pub fn maintain(&self, now: TimestampMs) {
        if !self.dirs.iter().any(|dir| dir.log_dir.is_hung()) {
            self.remove_deleted(now);
            self.journal.lock().catch_up(&*self.disk);
        }
        let logs: Vec<HostedLog> = self.hosted.read().values().cloned().collect();
        for (index, dir) in self.dirs.iter().enumerate().filter(|(_, dir)| !dir.log_dir.is_hung()) {
            let mut may_keep_open = dir.log_dir.max_kept_open.load(Relaxed);
            let lacks_descriptors = dir.log_dir.descriptor_shortage.end_pass();
            let mut unflushed_bytes = 0;
            let mut segment_count = 0;
            for hosted in logs.iter().filter(|hosted| hosted.dir == index) {
                let mut log = hosted.log.lock();
                if may_keep_open > 0 && log.is_written_since(now - KEEP_OPEN_MS) {
                    may_keep_open -= 1;
                    log.release_idle_except_active();
                } else {
                    let _ = log.release_idle();
                }
                segment_count += log.segment_count();
                // New connections may have taken the descriptors with which these files were opened.
                if lacks_descriptors || self.disk.descriptors() == Descriptors::Exhausted {
                    log.release_files();
                }
                if log.unflushed_since().is_some() && log.config().flush_messages != 1 {
                    unflushed_bytes += log.dirty_bytes();
                }
                let deleted = log.take_deleted_files(now);
                drop(log);
                deleted.remove(&**dir.log_dir.disk());
            }
            dir.log_dir.set_unflushed_bytes(unflushed_bytes);
            dir.log_dir.segment_count.store(segment_count, Relaxed);
            if lacks_descriptors || dir.log_dir.is_full() {
                // A failure takes the directory offline and is logged there.
                let _ = dir.log_dir.drain_journal();
            } else {
                dir.log_dir.renew_journal_if_due(now);
            }
            dir.log_dir.recheck_free_space();
        }
    }

    /// Calls [`Log::expire_producers`] for every log.
    pub fn expire_producers(&self, now: TimestampMs) {
        for handle in self.handles() {
            handle.lock().expire_producers(now);
        }
    }

    /// Bounds the total number of producers by evicting the least recent ones from the logs that have the
    /// most. Retries from an evicted producer are no longer deduplicated.
    ///
    /// A log keeps a few hundred producers even beyond `max`, as long as the total stays within `ceiling`.
    /// `max` also applies separately to open transactions and to producers with a pending batch.
    pub fn limit_producers(&self, max: usize, ceiling: usize) -> ProducerTotals {
        const KEPT_PER_LOG: usize = 256;
        let logs = self.handles();
        let counts: Vec<_> = logs.iter().map(|log| log.lock().producer_counts()).collect();
        self.limit_transactions(counts.iter().map(|it| it.in_transaction).sum(), max);
        if let Some(each) = fair_share(counts.iter().map(|it| it.pending), max, 1) {
            logs.iter().for_each(|log| log.lock().keep_recent_pending(each));
        }
        let known = counts.iter().map(|count| count.known);
        let least = fair_share(known.clone(), ceiling, 1).map_or(KEPT_PER_LOG, |each| each.min(KEPT_PER_LOG));
        let evicted = fair_share(known.clone(), max, least)
            .map_or(0, |each| logs.iter().map(|log| log.lock().keep_recent_producers(each)).sum());
        ProducerTotals { kept: known.sum::<usize>().saturating_sub(evicted), evicted }
    }

    fn limit_transactions(&self, open: usize, max: usize) {
        let (refuses, mut did_refuse) = (open > max, false);
        for dir in &self.dirs {
            did_refuse |= dir.log_dir.set_refuses_transactions(refuses);
        }
        if refuses && !did_refuse {
            tracing::warn!(
                open,
                max,
                "open transactions exceed the memory limit; partitions refuse new ones until some end or the broker has more memory"
            );
        }
    }

    /// The checkpointed high watermarks of all directories.
    #[must_use]
    pub fn high_watermarks(&self) -> BTreeMap<TopicPartition, Offset> {
        let mut all = BTreeMap::new();
        for dir in &self.dirs {
            all.extend(
                dir.high_watermarks.lock().iter().map(|(partition, offset)| (partition.clone(), *offset)),
            );
        }
        all
    }

    /// Checkpoints each high watermark in the directory of its log.
    pub fn save_high_watermarks(&self, high_watermarks: &BTreeMap<TopicPartition, Offset>) {
        let (mut by_dir, mut known) = (vec![Vec::new(); self.dirs.len()], high_watermarks.iter().peekable());
        for (partition, hosted) in self.hosted.read().iter() {
            while known.next_if(|(other, _)| *other < partition).is_some() {}
            if let Some((_, offset)) = known.next_if(|(other, _)| *other == partition) {
                by_dir[hosted.dir].push((partition.clone(), *offset));
            }
        }
        for (dir, offsets) in self.dirs.iter().zip(by_dir) {
            if dir.log_dir.offline_reason().is_none()
                && !dir.log_dir.is_hung()
                && let Err(error) = dir.save_high_watermarks(offsets.into_iter().collect())
            {
                dir.log_dir.handle_error(&error);
            }
        }
    }

    #[must_use]
    pub fn describe(&self) -> Vec<LogDirDescription> {
        let mut views = self.describe_without_logs();
        for (partition, hosted) in self.logs() {
            let bytes = self.lock_unless_hung(&hosted).map(|log| log.size_bytes());
            views[hosted.dir].logs.extend(bytes.map(|bytes| (partition, bytes)));
        }
        for (index, view) in views.iter_mut().enumerate() {
            view.future = self.futures_in(index);
        }
        views
    }

    /// Like [`Self::describe`], but locks no log.
    #[must_use]
    pub fn describe_without_logs(&self) -> Vec<LogDirDescription> {
        self.dirs.iter().map(Dir::view).collect()
    }
}

impl Dir {
    fn save_high_watermarks(&self, current: BTreeMap<TopicPartition, Offset>) -> Result<(), DiskError> {
        let mut saved = self.high_watermarks.lock();
        if *saved != current {
            self.write_high_watermarks(&current, Durability::Cached)?;
            *saved = current;
        }
        Ok(())
    }

    /// Durably removes a partition from the high watermark checkpoint.
    pub(super) fn forget_high_watermark(&self, partition: &TopicPartition) -> Result<(), DiskError> {
        let mut saved = self.high_watermarks.lock();
        match saved.remove(partition) {
            Some(offset) => self
                .write_high_watermarks(&saved, Durability::Synced)
                .inspect_err(|_| _ = saved.insert(partition.clone(), offset)),
            None => Ok(()),
        }
    }

    fn write_high_watermarks(
        &self,
        offsets: &BTreeMap<TopicPartition, Offset>,
        durability: Durability,
    ) -> Result<(), DiskError> {
        let path = self.log_dir.path().join(names::HIGH_WATERMARK_CHECKPOINT);
        replace_file(&**self.log_dir.disk(), &path, format_offsets(offsets).as_bytes(), durability)
    }

    fn view(&self) -> LogDirDescription {
        let space = Some(&self.log_dir)
            .filter(|dir| !dir.is_hung())
            .and_then(|dir| dir.disk().space_bytes(dir.path()).ok());
        let bytes = |bytes: Option<u64>| bytes.and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(-1);
        LogDirDescription {
            path: self.log_dir.path().to_owned(),
            id: self.id,
            takes_partitions: self.takes_partitions,
            offline: self.log_dir.offline_reason().map(str::to_owned),
            full: self.log_dir.is_full(),
            lacks_inodes: self.log_dir.is_full() && !self.log_dir.is_hung() && self.log_dir.lacks_inodes(),
            lacks_descriptors: self.log_dir.descriptor_shortage.is_recent(),
            free_bytes: bytes(space.map(|space| space.0)),
            total_bytes: bytes(space.map(|space| space.1)),
            logs: Vec::new(),
            future: Vec::new(),
        }
    }
}

/// The limit per log, at least `min`, that brings the total of `counts` down to `max`; `None` if it is there.
fn fair_share(counts: impl Iterator<Item = usize> + Clone, max: usize, min: usize) -> Option<usize> {
    let total_with = |each: usize| counts.clone().map(|count| each.min(count)).sum::<usize>();
    if total_with(usize::MAX) <= max {
        return None;
    }
    let mut each = (max / 2).max(min);
    while each > min && total_with(each) > max {
        each = (each / 2).max(min);
    }
    Some(each)
}
