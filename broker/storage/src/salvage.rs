//! Offline repairs of partition logs: adopting a stray log, and keeping the intact prefix of a damaged one.
//!
//! The caller holds the locks of the log directories, and has not opened them as [`crate::LogDirs`]. Planning
//! changes nothing. No repair deletes a record, and one that was interrupted can be planned and executed again.

use crate::checkpoint::{Durability, format_offsets, parse_epochs, replace_file};
use crate::dirs::{read_checkpoint, read_checkpoints, unique_dir_name};
use crate::disk::Disk;
use crate::error::{DiskError, IoContext, OpenError};
use crate::log::{IntactPrefix, Log};
use crate::log_dir::{LogDir, replay_journal};
use crate::names;
use crate::stored::{self, read_text};
use ottla_types::{LeaderEpoch, Offset, TopicId, TopicPartition};
use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    #[error("no log directory holds a log of {partition}")]
    NoLog { partition: TopicPartition },
    #[error("{} and {} are logs of one partition; move one of them out of its log directory", first.display(), second.display())]
    Ambiguous { first: PathBuf, second: PathBuf },
    #[error("{} has records; move it out of its log directory to adopt a stray log in its place", path.display())]
    Occupied { path: PathBuf },
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// A log that a broker has set aside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StrayLog {
    pub path: PathBuf,
    /// Taken from the directory's name, which shortens a topic name of more than about 210 characters.
    pub partition: TopicPartition,
    pub topic_id: Option<TopicId>,
    pub start_offset: Offset,
    /// The end of the intact prefix.
    pub end_offset: Offset,
    pub last_epoch: Option<LeaderEpoch>,
    pub bytes: u64,
    pub damage: Option<String>,
}

/// Reads all stray logs in full. They are sorted by partition, with the most advanced copy first.
pub fn stray_logs(disk: &Arc<dyn Disk>, dirs: &[PathBuf]) -> Result<Vec<StrayLog>, SalvageError> {
    let mut strays = Vec::new();
    for dir in dirs {
        if !stored::exists(&**disk, dir)? {
            continue;
        }
        // The directory's checkpoints describe the current logs, not these.
        let log_dir = LogDir::standalone(Arc::clone(disk), dir.clone());
        for entry in disk.list(dir).during("list", dir)?.into_iter().filter(|entry| entry.is_dir) {
            let Some(partition) = names::parse_marked_dir(&entry.name, names::STRAY_DIR) else { continue };
            let path = dir.join(entry.name);
            let prefix = IntactPrefix::find(&log_dir, &path, &partition)?;
            strays.push(StrayLog {
                topic_id: Log::read_topic_id(&**disk, &path)?,
                start_offset: prefix.offsets.start,
                end_offset: prefix.offsets.end,
                last_epoch: prefix.last_epoch,
                bytes: prefix.total_bytes(),
                damage: prefix.damage,
                path,
                partition,
            });
        }
    }
    strays.sort_by_key(|it| (it.partition.clone(), Reverse((it.last_epoch, it.end_offset)), it.path.clone()));
    Ok(strays)
}

/// Makes a stray log the current one of its partition, with the topic id that it has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptionPlan {
    pub stray: StrayLog,
    pub to: PathBuf,
    /// A current log without records, which becomes a stray log.
    pub replaces: Option<PathBuf>,
}

pub fn plan_adoption(
    disk: &Arc<dyn Disk>,
    dirs: &[PathBuf],
    stray: &StrayLog,
) -> Result<AdoptionPlan, SalvageError> {
    let replaces = current_log(&**disk, dirs, &stray.partition)?;
    if let Some(path) = &replaces {
        let entries = disk.list(path).during("list", path)?;
        if entries.iter().any(|it| it.len_bytes > 0 && names::segment_offset(&it.name, names::LOG).is_some())
        {
            return Err(SalvageError::Occupied { path: path.clone() });
        }
    }
    let to = stray.path.with_file_name(stray.partition.to_string());
    Ok(AdoptionPlan { stray: stray.clone(), to, replaces })
}

impl AdoptionPlan {
    pub fn execute(&self, disk: &Arc<dyn Disk>) -> Result<(), SalvageError> {
        let (disk, partition) = (&**disk, &self.stray.partition);
        // The flush journal and the checkpoints refer to the log that had the name before.
        replay_journal(disk, parent(&self.to))?;
        if let Some(path) = &self.replaces {
            set_aside(disk, parent(path), partition)?;
        }
        for name in names::OFFSET_CHECKPOINTS {
            remove_from_checkpoint(disk, &parent(&self.to).join(name), partition)?;
        }
        Ok(rename_durably(disk, &self.stray.path, &self.to)?)
    }
}

/// Cuts a damaged log to `start_offset..end_offset`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrefixPlan {
    pub path: PathBuf,
    pub partition: TopicPartition,
    pub start_offset: Offset,
    /// A flush journal or an interrupted compaction that is completed first can only make the prefix longer.
    pub end_offset: Offset,
    pub damage: String,
    pub set_aside_bytes: u64,
    /// The directory that receives the rest of the log. No broker opens or removes it.
    pub aside: PathBuf,
}

/// Reads the partition's log up to its first defect; `None` if it has none.
pub fn plan_intact_prefix(
    disk: &Arc<dyn Disk>,
    dirs: &[PathBuf],
    partition: &TopicPartition,
) -> Result<Option<PrefixPlan>, SalvageError> {
    let path = current_log(&**disk, dirs, partition)?;
    let path = path.ok_or_else(|| SalvageError::NoLog { partition: partition.clone() })?;
    let prefix = IntactPrefix::find(&log_dir_of(disk, &path)?, &path, partition)?;
    Ok(prefix.damage.clone().map(|damage| PrefixPlan {
        aside: path.with_file_name(unique_dir_name(partition, names::CUT_DIR)),
        partition: partition.clone(),
        start_offset: prefix.offsets.start,
        end_offset: prefix.offsets.end,
        set_aside_bytes: prefix.rest_bytes(),
        damage,
        path,
    }))
}

impl PrefixPlan {
    /// Needs free space for the rest of the one segment in which the prefix ends.
    pub fn execute(&self, disk: &Arc<dyn Disk>) -> Result<(), SalvageError> {
        let log_dir = log_dir_of(disk, &self.path)?;
        replay_journal(&**disk, log_dir.path())?;
        IntactPrefix::prepare(&log_dir, &self.path)?;
        let prefix = IntactPrefix::find(&log_dir, &self.path, &self.partition)?;
        if prefix.damage.is_some() {
            let high_watermarks = log_dir.path().join(names::HIGH_WATERMARK_CHECKPOINT);
            remove_from_checkpoint(&**disk, &high_watermarks, &self.partition)?;
            prefix.cut(&self.aside)?;
        }
        Ok(())
    }
}

/// Makes the partition's log in the log directory `dir` a stray log. The broker then treats the replica as lost.
pub fn set_aside(disk: &dyn Disk, dir: &Path, partition: &TopicPartition) -> Result<(), SalvageError> {
    // Replay would not find the log under its new name.
    replay_journal(disk, dir)?;
    let stray = dir.join(unique_dir_name(partition, names::STRAY_DIR));
    Ok(rename_durably(disk, &dir.join(partition.to_string()), &stray)?)
}

/// The last entry of the leader epoch checkpoint in the partition directory `log`. No segment is read.
/// Returns `None` if the file is missing or damaged.
pub fn checkpointed_epoch(disk: &dyn Disk, log: &Path) -> Result<Option<LeaderEpoch>, DiskError> {
    let text = read_text(disk, &log.join(names::LEADER_EPOCH_CHECKPOINT))?;
    Ok(text.and_then(|text| parse_epochs(&text).ok()?.last().map(|(epoch, _)| *epoch)))
}

fn rename_durably(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), DiskError> {
    disk.rename(from, to).during("rename", from)?;
    disk.sync_dir(parent(to)).during("sync", parent(to))
}

fn parent(log: &Path) -> &Path {
    log.parent().unwrap_or(log)
}

fn log_dir_of(disk: &Arc<dyn Disk>, log: &Path) -> Result<Arc<LogDir>, DiskError> {
    let checkpoints = read_checkpoints(&**disk, parent(log))?;
    Ok(LogDir::with_checkpoints(Arc::clone(disk), parent(log).to_owned(), checkpoints))
}

fn current_log(
    disk: &dyn Disk,
    dirs: &[PathBuf],
    partition: &TopicPartition,
) -> Result<Option<PathBuf>, SalvageError> {
    let name = partition.to_string();
    if name == names::METADATA_DIR || names::parse_partition_dir(&name).is_none() {
        return Err(SalvageError::NoLog { partition: partition.clone() });
    }
    let mut found = Vec::new();
    for path in dirs.iter().map(|dir| dir.join(&name)) {
        if stored::exists(disk, &path)? {
            found.push(path);
        }
    }
    let mut paths = found.into_iter();
    match (paths.next(), paths.next()) {
        (Some(first), Some(second)) => Err(SalvageError::Ambiguous { first, second }),
        (only, _) => Ok(only),
    }
}

fn remove_from_checkpoint(disk: &dyn Disk, path: &Path, partition: &TopicPartition) -> Result<(), DiskError> {
    let mut offsets = read_checkpoint(disk, path)?;
    match offsets.remove(partition) {
        Some(_) => replace_file(disk, path, format_offsets(&offsets).as_bytes(), Durability::Synced),
        None => Ok(()),
    }
}
