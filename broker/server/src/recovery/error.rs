//! The reasons why `ottla recover` refuses or fails.

use ottla_storage::salvage::SalvageError;
use ottla_storage::{DirsError, DiskError, MetadataLogError};
use ottla_types::TopicPartition;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("{} is in use; stop its broker first", .0.display())]
    InUse(PathBuf),
    #[error("{} holds neither metadata nor partition logs; run this command on a broker that has its data", .0.display())]
    Empty(PathBuf),
    #[error("the backup is of cluster {backup}, but this broker belongs to cluster {ours}")]
    OtherCluster { backup: String, ours: String },
    #[error("meta.properties is missing; set ottla.cluster.id to the id that `ottla cluster info` shows")]
    UnknownCluster,
    #[error(
        "no other broker is configured, so there is no cluster to rejoin; pass the broker's configuration"
    )]
    NoPeers,
    #[error("{} does not exist; pass the broker's configuration file or --data-dir", .0.display())]
    NoDirectory(PathBuf),
    #[error("this broker has no usable metadata log; recover it or rejoin the cluster before repairing logs")]
    NoMetadata,
    #[error("this broker has no usable metadata log; export that of another broker")]
    NothingToExport,
    #[error(transparent)]
    SaveExport(Box<dyn std::error::Error + Send + Sync>),
    #[error(
        "this broker has no controller listener, so it cannot become a voter; recover a controller instead. If all \
         controllers are lost, use --export-metadata here (see docs/troubleshoot/recovery.md)"
    )]
    CannotVote,
    #[error("{} is not a stray log of this broker; `ottla recover` lists them", .0.display())]
    NoStray(PathBuf),
    #[error("two of the stray logs belong to {0}; choose one")]
    TwoStrays(TopicPartition),
    #[error(
        "another topic has the name {0} now; copy its records elsewhere and delete it before adopting the log"
    )]
    NameTaken(String),
    #[error("the cluster has been recovered too often to raise its epochs again")]
    LastGeneration,
    #[error("cannot access {}: {error}", path.display())]
    Io { path: PathBuf, error: std::io::Error },
    #[error(transparent)]
    Backup(#[from] ottla_metadata::recovery::BackupError),
    #[error(transparent)]
    Replay(#[from] ottla_metadata::ReplayError),
    #[error(transparent)]
    Dirs(#[from] DirsError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    MetadataLog(#[from] MetadataLogError),
    #[error(transparent)]
    Salvage(#[from] SalvageError),
}

impl RecoverError {
    pub(super) fn io(path: &std::path::Path) -> impl FnOnce(std::io::Error) -> Self {
        move |error| Self::Io { path: path.to_owned(), error }
    }
}
