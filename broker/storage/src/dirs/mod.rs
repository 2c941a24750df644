//! The registry of a broker's log directories and logs (Kafka's `LogManager`).
//!
//! Invariants:
//! - a partition has one current log, in one directory;
//! - a failed directory takes only its own logs offline;
//! - a readable checkpoint never claims more than the log contains.
//!
//! The registry's lock is held across I/O or a log's lock only to create, delete or move a log.

mod duplicates;
mod future;
mod housekeeping;
mod lifecycle;
mod load;
mod meta_properties;
mod metadata_dir;
mod moved;
mod of_kafka;
mod open;
mod ownership;
mod previous_run;
mod replica_journal;
mod shutdown;
mod unmounted;

pub use future::{CopyProgress, FutureLogDescription, MoveError};
pub use housekeeping::{LogDirDescription, ProducerTotals};
pub use lifecycle::CreateError;
pub(crate) use lifecycle::unique_dir_name;
pub use load::{FailedLog, LoadReport};
pub use meta_properties::MetaProperties;
pub use metadata_dir::find_metadata_dir;
pub use moved::{MovedLog, MovedRecords};
pub use of_kafka::refuse_kafka_dirs;
pub use open::{DirsError, DirsOptions};
pub(crate) use open::{read_checkpoint, read_checkpoints};
pub use previous_run::PreviousRun;
pub use unmounted::refuse_unmounted_dirs;

use crate::disk::{Disk, DiskLock};
use crate::error::{DiskError, IoContext};
use crate::log::Log;
use crate::log_dir::LogDir;
use crate::names;
use future::FutureLog;
use ottla_types::{BrokerEpoch, DirectoryId, Offset, TimestampMs, TopicId, TopicPartition};
use parking_lot::{Mutex, MutexGuard, RwLock};
use replica_journal::ReplicaJournal;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

pub type LogHandle = Arc<Mutex<Log>>;

/// A log directory with the state that only the registry needs.
#[derive(Debug)]
struct Dir {
    log_dir: Arc<LogDir>,
    id: DirectoryId,
    /// False for a `metadata.log.dir` that is not among `log.dirs` and has no partitions.
    takes_partitions: bool,
    _lock: Option<Box<dyn DiskLock>>,
    /// True if the directory still has the page cache with which it was last used.
    trust_written: bool,
    /// True if the directory was shut down cleanly during this boot.
    clean: bool,
    /// The contents of the high watermark checkpoint.
    high_watermarks: Mutex<BTreeMap<TopicPartition, Offset>>,
}

/// A loaded log and its location.
#[derive(Debug, Clone)]
pub struct HostedLog {
    pub log: LogHandle,
    /// `None` if `partition.metadata` is missing or malformed.
    pub topic_id: Option<TopicId>,
    /// An index into `LogDirs::dirs`.
    dir: usize,
    /// The log was found in a directory whose checkpoints did not know it.
    is_moved_in: bool,
}

/// All log directories of a broker and the logs in them.
#[derive(Debug)]
pub struct LogDirs {
    disk: Arc<dyn Disk>,
    dirs: Vec<Dir>,
    cluster_id: String,
    boot_id: String,
    /// The epoch with which this process has registered.
    broker_epoch: Mutex<Option<BrokerEpoch>>,
    hosted: RwLock<BTreeMap<TopicPartition, HostedLog>>,
    failed: RwLock<BTreeMap<TopicPartition, FailedLog>>,
    /// All logs of each partition that has several, until [`Self::resolve_duplicates`].
    duplicates: Mutex<BTreeMap<TopicPartition, Vec<duplicates::Loaded>>>,
    /// A journaled replica that is in neither `hosted` nor `failed` has been lost.
    journal: Mutex<ReplicaJournal>,
    future: Mutex<BTreeMap<TopicPartition, FutureLog>>,
    /// The moves that the last shutdown interrupted, with their destinations.
    interrupted: Mutex<Vec<(TopicPartition, PathBuf)>>,
    /// Deleted partition directories and the time at which each may be removed.
    removals: Mutex<Vec<(PathBuf, TimestampMs)>>,
    moved: Mutex<Vec<MovedLog>>,
}

impl LogDirs {
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The ids of the online directories, beginning with that of the metadata log.
    #[must_use]
    pub fn directory_ids(&self) -> Vec<DirectoryId> {
        self.online().map(|dir| dir.id).collect()
    }

    /// Like [`Self::directory_ids`], without a directory that is reserved for the metadata log.
    #[must_use]
    pub fn partition_directory_ids(&self) -> Vec<DirectoryId> {
        self.partition_dirs().map(|(id, _)| id).collect()
    }

    /// The id (zero if unknown), path and error of each offline directory.
    #[must_use]
    pub fn offline_dirs(&self) -> Vec<(DirectoryId, PathBuf, String)> {
        let dirs = self.dirs.iter();
        dirs.filter_map(|dir| {
            let reason = dir.log_dir.offline_reason()?;
            Some((dir.id, dir.log_dir.path().to_owned(), reason.to_owned()))
        })
        .collect()
    }

    /// The number of logs that this process has found damaged or missing.
    #[must_use]
    pub fn damaged_logs(&self) -> u64 {
        self.dirs.iter().map(|dir| dir.log_dir.damaged_logs()).sum()
    }

    /// Lists the logs and the ends of logs that were set aside, and that no administrator has removed yet.
    pub fn stray_logs(&self) -> Result<Vec<(TopicPartition, PathBuf)>, DiskError> {
        let mut strays = Vec::new();
        for root in self.online().map(|dir| dir.log_dir.path()) {
            for entry in self.disk.list(root).during("list", root)? {
                let partition = names::parse_set_aside_dir(&entry.name);
                strays.extend(partition.map(|partition| (partition, root.join(&entry.name))));
            }
        }
        strays.sort();
        Ok(strays)
    }

    /// The directories that reject appends for lack of space.
    #[must_use]
    pub fn full_dirs(&self) -> Vec<DirectoryId> {
        self.dirs.iter().filter(|dir| dir.log_dir.is_full()).map(|dir| dir.id).collect()
    }

    /// The directories in which calls keep failing for lack of file descriptors.
    #[must_use]
    pub fn dirs_without_descriptors(&self) -> Vec<DirectoryId> {
        self.dirs.iter().filter(|dir| dir.log_dir.is_starved()).map(|dir| dir.id).collect()
    }

    #[must_use]
    pub fn get(&self, partition: &TopicPartition) -> Option<LogHandle> {
        self.hosted.read().get(partition).map(|hosted| Arc::clone(&hosted.log))
    }

    /// True if this start found the log in a directory where it had not been before, as after a move by hand or
    /// in a directory with a new id. An outdated copy in a directory that was left out for a while does not count.
    #[must_use]
    pub fn is_moved_in(&self, partition: &TopicPartition) -> bool {
        self.hosted.read().get(partition).is_some_and(|hosted| hosted.is_moved_in)
    }

    /// True if the partition's log is loaded and not known to be damaged.
    #[must_use]
    pub fn is_intact(&self, partition: &TopicPartition) -> bool {
        self.get(partition).is_some_and(|log| log.lock().damage().is_none())
    }

    #[must_use]
    pub fn logs(&self) -> Vec<(TopicPartition, HostedLog)> {
        self.hosted.read().iter().map(|(partition, hosted)| (partition.clone(), hosted.clone())).collect()
    }

    /// Every partition whose log is loaded, failed or lost, with its topic id if known.
    #[must_use]
    pub fn inventory(&self) -> BTreeMap<TopicPartition, Option<TopicId>> {
        let journaled = |((id, index), topic): (_, &str)| (TopicPartition::new(topic, index), Some(id));
        let mut all: BTreeMap<_, _> = self.journal.lock().iter().map(journaled).collect();
        let (hosted, failed) = (self.hosted.read(), self.failed.read());
        let opened = hosted.iter().map(|(partition, log)| (partition, log.topic_id));
        for (partition, id) in opened.chain(failed.iter().map(|(partition, log)| (partition, log.topic_id))) {
            let known = all.entry(partition.clone()).or_default();
            *known = id.or(*known);
        }
        all
    }

    /// The logs in the directories that do not hang.
    fn handles(&self) -> Vec<LogHandle> {
        let is_hung: Vec<_> = self.dirs.iter().map(|dir| dir.log_dir.is_hung()).collect();
        self.hosted
            .read()
            .values()
            .filter(|hosted| !is_hung[hosted.dir])
            .map(|hosted| Arc::clone(&hosted.log))
            .collect()
    }

    fn lock_unless_hung<'a>(&self, hosted: &'a HostedLog) -> Option<MutexGuard<'a, Log>> {
        let mut guard = hosted.log.try_lock();
        while guard.is_none() && !self.dirs[hosted.dir].log_dir.is_hung() {
            guard = hosted.log.try_lock_for(std::time::Duration::from_millis(100));
        }
        guard
    }

    /// The id and path of each online directory that takes partitions.
    pub fn partition_dirs(&self) -> impl Iterator<Item = (DirectoryId, &std::path::Path)> {
        self.online().filter(|dir| dir.takes_partitions).map(|dir| (dir.id, dir.log_dir.path()))
    }

    /// The reason why the partition's log failed to load.
    #[must_use]
    pub fn failure(&self, partition: &TopicPartition) -> Option<FailedLog> {
        self.failed.read().get(partition).cloned()
    }

    #[must_use]
    pub fn directory_of(&self, partition: &TopicPartition) -> Option<DirectoryId> {
        let index = match self.hosted.read().get(partition) {
            Some(hosted) => hosted.dir,
            None => self.failed.read().get(partition)?.dir,
        };
        Some(self.dirs[index].id)
    }

    /// The directory of the metadata log unless it is offline, and whether its unsynced writes survived.
    #[must_use]
    pub fn metadata_dir(&self) -> Option<(Arc<LogDir>, bool)> {
        self.dirs
            .first()
            .filter(|dir| dir.log_dir.offline_reason().is_none())
            .map(|dir| (Arc::clone(&dir.log_dir), dir.trust_written))
    }

    fn online(&self) -> impl Iterator<Item = &Dir> {
        self.dirs.iter().filter(|dir| dir.log_dir.offline_reason().is_none())
    }
}
