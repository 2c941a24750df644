//! Locks, validates and formats the log directories at startup.

use super::meta_properties::MetaProperties;
use super::ownership::any_log_in;
use super::previous_run::is_other_volume;
use super::replica_journal::ReplicaJournal;
use super::{Dir, LogDirs, find_metadata_dir};
use crate::checkpoint::{Durability, parse_offsets, replace_file};
use crate::disk::Disk;
use crate::error::{DiskError, IoContext};
use crate::log_dir::LogDir;
use crate::log_dir::{self, Checkpoints};
use crate::names;
use crate::stored::{self, read_text};
use ottla_types::{BrokerId, DirectoryId, ErrorCode, Offset, TopicPartition, base64_uuid, random_uuid};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directories to open and the identity that they must have.
#[derive(Debug, Clone)]
pub struct DirsOptions {
    /// The value of `log.dirs`, which must not be empty.
    pub dirs: Vec<PathBuf>,
    pub node_id: BrokerId,
    /// The expected cluster id. `None` adopts the one on disk or generates a new one.
    pub cluster_id: Option<String>,
    /// The kernel's boot id (`/proc/sys/kernel/random/boot_id`). If it is empty, unsynced data is never
    /// trusted.
    pub boot_id: String,
}

/// The log directories cannot be used and the broker must not start.
#[derive(Debug, thiserror::Error)]
pub enum DirsError {
    #[error("{} is used by another broker (its .lock file is held)", dir.display())]
    Locked { dir: PathBuf },
    #[error("{} belongs to cluster {found}, not to {expected}", dir.display())]
    ClusterIdMismatch { dir: PathBuf, found: String, expected: String },
    #[error("{} belongs to node.id {found}, not to {expected}", dir.display())]
    NodeIdMismatch { dir: PathBuf, found: BrokerId, expected: BrokerId },
    #[error(
        "{} is a data directory of Apache Kafka, and was left unchanged. Give Ottla an empty directory, which needs no \
         kafka-storage format. To move the data, use MirrorMaker 2, or copy the partition directories and run \
         `ottla recover` (see docs/migrate/offline-copy.md)",
        dir.display()
    )]
    OfKafka { dir: PathBuf },
    #[error(
        "{} is empty, because no disk is mounted at {}. Mount the disk, or take the directory out of log.dirs. To use \
         it without that disk, remove the line of that mount point from {}",
        dir.display(),
        mount_point.display(),
        listed_in.display()
    )]
    Unmounted { dir: PathBuf, mount_point: PathBuf, listed_in: PathBuf },
    #[error(transparent)]
    Mounts(DiskError),
    /// `meta.properties` is missing or malformed.
    #[error("{}: {reason}", path.display())]
    Meta { path: PathBuf, reason: String },
    #[error("no data directory can be used: {0}")]
    NoneUsable(DiskError),
    #[error("the directory of the metadata log cannot be used: {0}")]
    MetadataDir(DiskError),
}

impl DirsError {
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::ClusterIdMismatch { .. } => ErrorCode::InconsistentClusterId,
            _ => ErrorCode::KafkaStorageError,
        }
    }
}

/// A directory whose identity has been read but not yet validated.
struct LockedDir {
    path: PathBuf,
    lock: Box<dyn crate::disk::DiskLock>,
    meta: Option<MetaProperties>,
}

impl LogDirs {
    /// Locks the directories, creating and formatting new ones. A directory with I/O errors is marked
    /// offline, as long as one remains usable. Logs are opened later by [`LogDirs::load`].
    pub fn open(disk: Arc<dyn Disk>, options: &DirsOptions) -> Result<Self, DirsError> {
        Self::open_with_metadata_dir(disk, options, None)
    }

    /// Like [`Self::open`], with `metadata.log.dir`. An existing metadata log is used wherever it is.
    pub fn open_with_metadata_dir(
        disk: Arc<dyn Disk>,
        options: &DirsOptions,
        configured: Option<&Path>,
    ) -> Result<Self, DirsError> {
        let home = find_metadata_dir(&*disk, &options.dirs, configured).or(configured.map(Path::to_owned));
        let mut locked = Vec::new();
        let mut failed: Vec<(PathBuf, DiskError)> = Vec::new();
        for path in home.iter().chain(options.dirs.iter().filter(|path| Some(*path) != home.as_ref())) {
            match lock_dir(&*disk, path)? {
                Ok(dir) => locked.push(dir),
                Err(error) => failed.push((path.clone(), error)),
            }
        }
        let cluster_id = agreed_cluster_id(&locked, options)?;
        let mut dirs = Vec::new();
        for dir in locked {
            let path = dir.path.clone();
            match format_and_read(&disk, dir, &cluster_id, options) {
                Ok(dir) => dirs.push(dir),
                Err(error) => failed.push((path, error)),
            }
        }
        if dirs.is_empty() {
            let unknown = || DiskError::new("find", "any of log.dirs", io::ErrorKind::NotFound.into());
            return Err(DirsError::NoneUsable(failed.pop().map_or_else(unknown, |(_, error)| error)));
        }
        for (path, error) in failed {
            if Some(&path) == home.as_ref() {
                return Err(DirsError::MetadataDir(error));
            }
            let log_dir = LogDir::standalone(Arc::clone(&disk), path);
            log_dir.fail(&error.to_string());
            dirs.push(Dir::offline(log_dir));
        }
        let journal = ReplicaJournal::new(dirs[0].log_dir.path().join(names::REPLICA_JOURNAL));
        Ok(Self {
            disk,
            dirs,
            cluster_id,
            boot_id: options.boot_id.clone(),
            broker_epoch: Mutex::default(),
            hosted: RwLock::default(),
            failed: RwLock::default(),
            duplicates: Mutex::default(),
            journal: Mutex::new(journal),
            future: Mutex::default(),
            interrupted: Mutex::default(),
            removals: Mutex::default(),
            moved: Mutex::default(),
        })
    }
}

/// Creates, locks and identifies a directory. The outer error is fatal; the inner affects only this
/// directory.
fn lock_dir(disk: &dyn Disk, path: &Path) -> Result<Result<LockedDir, DiskError>, DirsError> {
    let locked = disk.create_dir_all(path).during("create", path).and_then(|()| {
        match disk.lock(&path.join(names::LOCK)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            other => other.map(Some).during("lock", &path.join(names::LOCK)),
        }
    });
    let lock = match locked {
        Ok(Some(lock)) => lock,
        Ok(None) => return Err(DirsError::Locked { dir: path.to_owned() }),
        Err(error) => return Ok(Err(error)),
    };
    match MetaProperties::read(disk, path) {
        Ok(None) => match any_data_in(disk, path) {
            Err(error) => Ok(Err(error)),
            Ok(Some(log)) => Err(DirsError::Meta {
                path: path.join(names::META_PROPERTIES),
                reason: format!(
                    "the file is missing although the directory holds the {} log {}; restore it, or see \
                     `ottla recover` in docs/troubleshoot/recovery.md",
                    if log.ends_with(names::METADATA_DIR) { "metadata" } else { "partition" },
                    log.display()
                ),
            }),
            Ok(None) => Ok(Ok(LockedDir { path: path.to_owned(), lock, meta: None })),
        },
        Ok(Some(Ok(meta))) => Ok(Ok(LockedDir { path: path.to_owned(), lock, meta: Some(meta) })),
        Ok(Some(Err(reason))) => Err(DirsError::Meta { path: path.join(names::META_PROPERTIES), reason }),
        Err(error) => Ok(Err(error)),
    }
}

/// The path of the metadata log or of some partition's log in `dir`.
fn any_data_in(disk: &dyn Disk, dir: &Path) -> Result<Option<PathBuf>, DiskError> {
    let metadata_log = dir.join(names::METADATA_DIR);
    if stored::exists(disk, &metadata_log)? { Ok(Some(metadata_log)) } else { any_log_in(disk, dir) }
}

fn agreed_cluster_id(locked: &[LockedDir], options: &DirsOptions) -> Result<String, DirsError> {
    let mut cluster_id = options.cluster_id.clone();
    let mut paths = BTreeMap::new();
    for dir in locked {
        let Some(meta) = &dir.meta else { continue };
        if let Some(other) = paths.insert(meta.directory_id, &dir.path) {
            let reason =
                format!("{} has the same directory.id; take the copy out of log.dirs", other.display());
            return Err(DirsError::Meta { path: dir.path.join(names::META_PROPERTIES), reason });
        }
        let expected = cluster_id.get_or_insert_with(|| meta.cluster_id.clone());
        if *expected != meta.cluster_id {
            let (dir, found) = (dir.path.clone(), meta.cluster_id.clone());
            return Err(DirsError::ClusterIdMismatch { dir, found, expected: expected.clone() });
        }
        if meta.node_id != options.node_id {
            let (dir, expected) = (dir.path.clone(), options.node_id);
            return Err(DirsError::NodeIdMismatch { dir, found: meta.node_id, expected });
        }
    }
    Ok(cluster_id.unwrap_or_else(|| base64_uuid(random_uuid())))
}

fn format_and_read(
    disk: &Arc<dyn Disk>,
    locked: LockedDir,
    cluster_id: &str,
    options: &DirsOptions,
) -> Result<Dir, DiskError> {
    let path = &locked.path;
    log_dir::replay_journal(&**disk, path)?;
    let has_space = log_dir::reserve::restore(&**disk, path);
    let meta = match locked.meta {
        Some(meta) => meta,
        None => {
            // Marker files from before the directory was wiped no longer apply.
            let _ = disk.remove_file(&path.join(names::REPLICA_JOURNAL));
            let _ = disk.remove_file(&path.join(names::METADATA_APPLIED));
            let _ = disk.remove_file(&path.join(names::BOOT_ID));
            let meta = MetaProperties {
                cluster_id: cluster_id.to_owned(),
                node_id: options.node_id,
                directory_id: DirectoryId(random_uuid()),
            };
            meta.write(&**disk, path)?;
            meta
        }
    };
    let boot_id = read_text(&**disk, &path.join(names::BOOT_ID))?;
    let trust_written = !options.boot_id.is_empty()
        && boot_id.as_deref() == Some(&options.boot_id)
        && !is_other_volume(&**disk, path, &options.boot_id)?;
    let clean_path = path.join(names::CLEAN_SHUTDOWN);
    let clean = stored::exists(&**disk, &clean_path)?;
    if clean {
        disk.remove_file(&clean_path).during("remove", &clean_path)?;
    }
    let checkpoints = Checkpoints {
        had_io_error: boot_id.is_none() && !options.boot_id.is_empty(),
        ..read_checkpoints(&**disk, path)?
    };
    let high_watermarks = read_checkpoint(&**disk, &path.join(names::HIGH_WATERMARK_CHECKPOINT))?;
    let log_dir = LogDir::with_checkpoints(Arc::clone(disk), path.clone(), checkpoints);
    log_dir.journal.set_enabled(true);
    if !has_space {
        log_dir.mark_full();
    }
    Ok(Dir {
        log_dir,
        id: meta.directory_id,
        takes_partitions: options.dirs.contains(path) || any_log_in(&**disk, path)?.is_some(),
        _lock: Some(locked.lock),
        trust_written,
        clean: clean && trust_written,
        high_watermarks: Mutex::new(high_watermarks),
    })
}

pub(crate) fn read_checkpoints(disk: &dyn Disk, dir: &Path) -> Result<Checkpoints, DiskError> {
    Ok(Checkpoints {
        recovery_points: read_checkpoint(disk, &dir.join(names::RECOVERY_POINT_CHECKPOINT))?,
        log_starts: read_checkpoint(disk, &dir.join(names::LOG_START_CHECKPOINT))?,
        cleaned: read_checkpoint(disk, &dir.join(names::CLEANER_CHECKPOINT))?,
        had_io_error: false,
    })
}

/// Reads an offset checkpoint. A malformed file is treated as missing, which costs a longer recovery.
pub(crate) fn read_checkpoint(
    disk: &dyn Disk,
    path: &Path,
) -> Result<BTreeMap<TopicPartition, Offset>, DiskError> {
    let Some(text) = read_text(disk, path)? else { return Ok(BTreeMap::new()) };
    Ok(parse_offsets(&text).unwrap_or_else(|reason| {
        tracing::warn!(path = %path.display(), reason, "ignoring a malformed checkpoint file");
        BTreeMap::new()
    }))
}

impl Dir {
    fn offline(log_dir: Arc<LogDir>) -> Self {
        Self {
            log_dir,
            id: DirectoryId::ZERO,
            takes_partitions: true,
            _lock: None,
            trust_written: false,
            clean: false,
            high_watermarks: Mutex::default(),
        }
    }

    /// Records that all logs in the directory were verified during this boot.
    pub(super) fn save_boot_id(&self, boot_id: &str) -> Result<(), DiskError> {
        self.save_volume_id(boot_id)?;
        let path = self.log_dir.path().join(names::BOOT_ID);
        replace_file(&**self.log_dir.disk(), &path, boot_id.as_bytes(), Durability::Cached)
    }
}
