//! The errors with which a broker exits.

use super::discovery::DiscoveryError;
use crate::metadata::node::DAMAGE_ADVICE;
use crate::network::BindError;
use crate::observability::logging::LoggingError;
use ottla_storage::DirsError;

/// The reason why a broker cannot start or continue, displayed to the user as one line.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Config(#[from] crate::config::ConfigError),
    #[error(transparent)]
    Logging(#[from] LoggingError),
    #[error(transparent)]
    Dirs(#[from] DirsError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error("metadata log: {0}")]
    MetadataLog(#[from] ottla_storage::MetadataLogError),
    #[error("the metadata log is damaged or incomplete: {0}. {DAMAGE_ADVICE}")]
    MetadataLost(String),
    #[error("the controller refused the registration: {0}")]
    Registration(#[from] ottla_core::controller::ApiError),
    #[error("the log directory of the metadata log is offline: {0}")]
    DirectoryOffline(String),
    #[error("metadata log: {0}. {DAMAGE_ADVICE}")]
    Quorum(#[from] ottla_core::quorum::StartError),
    #[error("metadata snapshot: {0}")]
    Snapshot(String),
    #[error("cannot start: {0}")]
    System(#[from] std::io::Error),
    #[error("the metadata node stopped: {0}")]
    Node(String),
}
