//! The errors with which a broker exits.

use super::discovery::DiscoveryError;
use crate::observability::logging::LoggingError;
use ottla_node::metadata::node::{DAMAGE_ADVICE, NodeError};
use ottla_node::network::BindError;
use ottla_storage::DirsError;
use ottla_types::BrokerId;

/// The reason why a broker cannot start or continue, displayed to the user as one line.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Config(#[from] ottla_node::config::ConfigError),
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
    Registration(#[from] ottla_types::ApiError),
    #[error("the log directory of the metadata log is offline: {0}")]
    DirectoryOffline(String),
    #[error("metadata log: {0}. {DAMAGE_ADVICE}")]
    Quorum(#[from] ottla_metadata::quorum::StartError),
    #[error(
        "the metadata log {} belongs to another log directory of this broker. If it was moved by hand, move it \
         back. {DAMAGE_ADVICE}",
        .0.display()
    )]
    MetadataMoved(std::path::PathBuf),
    #[error("the newest snapshot in {0}. {DAMAGE_ADVICE}")]
    Snapshot(String),
    #[error("cannot start: {0}")]
    System(#[from] std::io::Error),
    #[error("the metadata node stopped: {0}")]
    Node(String),
    #[error(
        "broker {0} is already running on a copy of this data directory; stop one of the two, or list only the \
         copies in the controller.quorum settings"
    )]
    Cloned(BrokerId),
    #[error(
        "this broker is the only voter of its metadata log, but broker {0} has a newer log, so this one is an older \
         copy. If the cluster has a controller, run `ottla recover --rejoin` here; otherwise stop all brokers and \
         run `ottla recover` on broker {0} (see docs/troubleshoot/recovery.md)"
    )]
    Behind(BrokerId),
    #[error(
        "this broker is the only voter of its metadata log, but broker {0} runs another quorum of the same cluster. \
         To join that quorum, run `ottla recover --rejoin` here; to complete a recovery on this broker, stop the \
         others and start this one first (see docs/troubleshoot/recovery.md)"
    )]
    SecondQuorum(BrokerId),
    #[error(
        "this broker is the only voter of its metadata log, but has no controller listener. Give it one, and name it in \
         the controller.quorum settings of all nodes, until other controllers have joined"
    )]
    CannotVote,
}

impl From<NodeError> for StartError {
    fn from(error: NodeError) -> Self {
        Self::Node(error.to_string())
    }
}
