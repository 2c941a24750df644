//! Keeps the logs of tiered replicas that were reassigned, until it is known whether the bucket has their records.

use super::LogDirs;
use crate::error::{DiskError, IoContext};
use crate::log::Log;
use crate::names;
use crate::segment::scan::{BatchScan, ScanStep};
use crate::stored;
use ottla_types::{Offset, TimestampMs, TopicId, TopicPartition};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A directory with the suffix [`names::MOVED_DIR`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MovedLog {
    /// After a restart, a long name of a topic lacks its end.
    pub partition: TopicPartition,
    pub(super) path: PathBuf,
    /// An index into `LogDirs::dirs`.
    pub(super) dir: usize,
    /// Readers may still use the files until then.
    pub(super) removable_at: TimestampMs,
}

impl MovedLog {
    #[must_use]
    pub fn log_dir(&self) -> &Path {
        self.path.parent().expect("a moved log lies in a log directory")
    }
}

/// What the files of a [`MovedLog`] say about its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MovedRecords {
    pub topic_id: TopicId,
    /// The base offset of the first segment.
    pub first_offset: Offset,
}

impl LogDirs {
    /// Like [`Self::delete`], but the files stay until [`Self::delete_moved`] or [`Self::keep_moved`]. It fails if
    /// the volume has no room for a new name.
    pub fn move_out(&self, partition: &TopicPartition, now: TimestampMs) -> Result<bool, DiskError> {
        if let Some(log) = self.get(partition) {
            let log_dir = Arc::clone(log.lock().log_dir());
            // Replay would not find the log under its new name. A failure must not keep it on a full volume.
            let _ = log_dir.release_from_journal(&log_dir.path().join(partition.to_string()));
        }
        self.unregister(partition, now, names::MOVED_DIR, |dir, path, removable_at| {
            self.moved.lock().push(MovedLog { partition: partition.clone(), path, dir, removable_at });
        })
    }

    /// The moved logs in the directories that are online and do not hang.
    #[must_use]
    pub fn moved_logs(&self) -> Vec<MovedLog> {
        let is_usable = |log: &&MovedLog| {
            let log_dir = &self.dirs[log.dir].log_dir;
            log_dir.offline_reason().is_none() && !log_dir.is_hung()
        };
        self.moved.lock().iter().filter(is_usable).cloned().collect()
    }

    /// Returns `None` if the log has lost its topic id or its segments.
    pub fn read_moved(&self, log: &MovedLog) -> Result<Option<MovedRecords>, DiskError> {
        let Some(topic_id) = Log::read_topic_id(&*self.disk, &log.path)? else { return Ok(None) };
        let first_segment = self.segments_of_moved(log)?.into_iter().min();
        Ok(first_segment.map(|(first_offset, _)| MovedRecords { topic_id, first_offset }))
    }

    /// The offset after the last record that can be read. This reads all headers of the last segment.
    pub fn end_of_moved(&self, log: &MovedLog) -> Result<Offset, DiskError> {
        let Some((mut end_offset, path)) = self.segments_of_moved(log)?.into_iter().max() else {
            return Ok(0);
        };
        let file = self.disk.open(&path).during("open", &path)?;
        let mut scan = BatchScan::new(&*file, 0, file.len().during("read", &path)?, end_offset);
        while let ScanStep::Batch { header, .. } = scan.step().during("read", &path)? {
            end_offset = header.next_offset();
        }
        Ok(end_offset)
    }

    /// The base offset and the path of each segment.
    fn segments_of_moved(&self, log: &MovedLog) -> Result<Vec<(Offset, PathBuf)>, DiskError> {
        let entries = self.disk.list(&log.path).during("list", &log.path)?;
        let segment = |name: &str| Some((names::segment_offset(name, names::LOG)?, log.path.join(name)));
        Ok(entries.iter().filter_map(|entry| segment(&entry.name)).collect())
    }

    /// Needs no free space.
    pub fn delete_moved(&self, log: &MovedLog) -> Result<(), DiskError> {
        if let Some(path) = self.rename_or_remove(log.dir, &log.path, &log.partition, names::DELETE_DIR)? {
            self.removals.lock().push((path, log.removable_at));
        }
        self.moved.lock().retain(|other| other != log);
        Ok(())
    }

    /// Makes the log a stray log, unless an administrator has removed it.
    pub fn keep_moved(&self, log: &MovedLog) -> Result<(), DiskError> {
        if stored::exists(&*self.disk, &log.path)? {
            self.rename_to_stray(&log.path, &log.partition)?;
        }
        self.moved.lock().retain(|other| other != log);
        Ok(())
    }
}
