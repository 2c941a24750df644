//! Locks a stopped broker's log directories and lists what they hold. No segment of a partition is read.

use super::{Mode, RecoverError, Report, Source};
use ottla_metadata::recovery::{self, Generation, Replayed};
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::notes::{Notes, NotesError};
use ottla_node::metadata::recovery::for_quorum;
use ottla_storage::{
    DirsError, Disk, DiskLock, Log, MetaProperties, MetadataLog, find_metadata_dir, names, salvage,
};
use ottla_types::{BrokerId, DirectoryId, LeaderEpoch, TopicId, TopicPartition};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub(super) struct FoundLog {
    /// The log directory that holds it.
    pub dir: PathBuf,
    pub partition: TopicPartition,
    pub topic_id: Option<TopicId>,
    pub latest_epoch: Option<LeaderEpoch>,
}

#[derive(Debug)]
pub(super) struct Survey {
    /// The configured log directories that exist.
    pub dirs: Vec<PathBuf>,
    /// The ids of the directories that have a `meta.properties`.
    pub directory_ids: BTreeMap<PathBuf, DirectoryId>,
    /// The log directory that holds, or is to hold, the metadata log.
    pub root: PathBuf,
    pub node_id: BrokerId,
    pub cluster_id: Option<String>,
    pub has_peers: bool,
    pub metadata: Replayed,
    /// The last metadata offset that the broker has acted on; 0 if unknown.
    pub applied_offset: u64,
    pub notes: Notes,
    pub logs: Vec<FoundLog>,
    strays: Vec<PathBuf>,
    /// The path of the notes, if they are damaged.
    pub notes_damage: Option<PathBuf>,
    /// The metadata log that was set aside last.
    pub former_metadata: Option<PathBuf>,
    _locks: Vec<Box<dyn DiskLock>>,
}

impl Survey {
    pub fn take(config: &BrokerConfig, disk: &dyn Disk) -> Result<Self, RecoverError> {
        let mut dirs = Vec::new();
        for dir in config.data_dirs() {
            if ottla_storage::stored::exists(disk, &dir)? {
                dirs.push(dir);
            }
        }
        ottla_storage::refuse_kafka_dirs(disk, &dirs)?;
        ottla_storage::refuse_unmounted_dirs(disk, &dirs)?;
        let _locks = dirs.iter().map(|dir| lock(disk, dir)).collect::<Result<_, _>>()?;
        let root = find_metadata_dir(disk, &dirs, config.metadata_log_dir.as_deref())
            .or_else(|| config.metadata_log_dir.clone())
            .unwrap_or_else(|| config.log_dirs[0].clone());
        let (stored, damage) = MetadataLog::inspect(disk, &root)?;
        // Damaged notes must not block a recovery, which writes new ones.
        let (notes, notes_damage) = match Notes::read(disk, &root) {
            Ok(notes) => (notes, None),
            Err(NotesError::Damaged { path, .. }) => (Notes::default(), Some(path)),
            Err(NotesError::Unreadable(error)) => return Err(error.into()),
        };
        let mut metadata = recovery::replay(&for_quorum(stored));
        metadata.damage = metadata.damage.or(damage.map(|error| error.to_string()));
        let mut survey = Self {
            dirs: dirs.clone(),
            directory_ids: BTreeMap::new(),
            node_id: config.node_id,
            cluster_id: config.cluster_id.clone(),
            has_peers: config.quorum.names_other_than(config.node_id),
            metadata,
            applied_offset: MetadataLog::inspect_applied_index(disk, &root)?,
            notes,
            notes_damage,
            root,
            logs: Vec::new(),
            strays: Vec::new(),
            former_metadata: None,
            _locks,
        };
        let is_id_configured =
            config.settings.explicit().any(|(key, ..)| matches!(key, "node.id" | "broker.id"));
        for dir in &dirs {
            survey.identify(disk, dir, is_id_configured)?;
            survey.list(disk, dir)?;
        }
        let stored_id = Some(survey.metadata.image.cluster_id()).filter(|id| !id.is_empty());
        survey.cluster_id = survey.cluster_id.or(stored_id.map(str::to_owned));
        Ok(survey)
    }

    fn identify(&mut self, disk: &dyn Disk, dir: &Path, is_id_configured: bool) -> Result<(), RecoverError> {
        let Some(meta) = MetaProperties::read(disk, dir)? else { return Ok(()) };
        let meta = meta.map_err(|reason| DirsError::Meta {
            path: dir.join(names::META_PROPERTIES),
            reason: format!("{reason}; rename the file, and this command writes a new one"),
        })?;
        let dir = dir.to_owned();
        if !is_id_configured && self.directory_ids.is_empty() {
            self.node_id = meta.node_id;
        }
        if meta.node_id != self.node_id {
            return Err(DirsError::NodeIdMismatch { dir, found: meta.node_id, expected: self.node_id }.into());
        }
        let expected = self.cluster_id.get_or_insert_with(|| meta.cluster_id.clone()).clone();
        if meta.cluster_id != expected {
            return Err(DirsError::ClusterIdMismatch { dir, found: meta.cluster_id, expected }.into());
        }
        self.directory_ids.insert(dir, meta.directory_id);
        Ok(())
    }

    fn list(&mut self, disk: &dyn Disk, dir: &Path) -> Result<(), RecoverError> {
        let mut entries = disk.list(dir).map_err(RecoverError::io(dir))?;
        entries.sort();
        for entry in entries.iter().filter(|entry| entry.is_dir && entry.name != names::METADATA_DIR) {
            let path = dir.join(&entry.name);
            let is_segment =
                |file: &ottla_storage::DirEntry| names::segment_offset(&file.name, names::LOG).is_some();
            if entry.name.ends_with(names::STRAY_DIR) {
                self.strays.push(path);
            } else if entry.name.starts_with(names::METADATA_DIR) && entry.name.ends_with(".old") {
                self.former_metadata = Some(path);
            } else if let Some(partition) = names::parse_partition_dir(&entry.name)
                && disk.list(&path).map_err(RecoverError::io(&path))?.iter().any(is_segment)
            {
                let (topic_id, latest_epoch) =
                    (Log::read_topic_id(disk, &path)?, salvage::checkpointed_epoch(disk, &path)?);
                self.logs.push(FoundLog { dir: dir.to_owned(), partition, topic_id, latest_epoch });
            }
        }
        Ok(())
    }

    /// Makes room on full volumes. The broker restores its reserves when it has space again.
    pub fn release_reserves(&self, disk: &dyn Disk) {
        for dir in &self.dirs {
            for (name, needed_bytes) in [(names::RESERVE, 8 << 20), (names::METADATA_RESERVE, 256 << 10)] {
                if disk.space_bytes(dir).is_ok_and(|(free_bytes, _)| free_bytes < needed_bytes) {
                    let _ = disk.remove_file(&dir.join(name));
                }
            }
        }
    }

    pub fn has_metadata(&self) -> bool {
        self.metadata.image.offset() > 0
    }

    /// The latest generation of which the directories show any trace.
    pub fn generation(&self) -> Generation {
        let of_metadata = Generation::of_offset(self.metadata.image.offset().max(self.applied_offset));
        self.logs
            .iter()
            .filter_map(|log| log.latest_epoch)
            .map(Generation::of_leader_epoch)
            .fold(of_metadata, Ord::max)
    }

    /// The findings, without a plan.
    pub fn report(&self, mode: Mode) -> Report {
        let (offset, applied) = (self.metadata.image.offset(), self.applied_offset);
        let damage = self
            .metadata
            .damage
            .iter()
            .map(|damage| format!("the metadata log cannot be read beyond offset {offset}: {damage}"));
        let loss = (applied > offset)
            .then(|| format!("the metadata log has lost the changes after offset {offset}, up to {applied}"));
        let notes = self.notes_damage.iter().map(|path| {
            format!("{} is damaged, so the tokens and repairs of earlier runs are unknown", path.display())
        });
        Report {
            mode,
            node_id: self.node_id.0,
            cluster_id: self.cluster_id.clone(),
            directory_id: self.directory_ids.get(&self.root).map(ToString::to_string),
            source: match (self.has_metadata(), self.logs.is_empty() && self.strays.is_empty()) {
                (true, _) => Source::MetadataLog,
                (false, false) => Source::PartitionLogs,
                (false, true) => Source::None,
            },
            generation: self.generation().0,
            metadata_epoch: self.metadata.term,
            metadata_offset: offset,
            forked: self.notes.is_forked,
            logs: self.logs.len(),
            stray_logs: self.strays.iter().map(|path| path.display().to_string()).collect(),
            warnings: damage.chain(loss).chain(notes).collect(),
            ..Report::default()
        }
    }
}

fn lock(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn DiskLock>, RecoverError> {
    disk.lock(&dir.join(names::LOCK)).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => RecoverError::InUse(dir.to_owned()),
        _ => RecoverError::io(dir)(error),
    })
}
