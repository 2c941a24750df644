//! Consensus for the metadata log, built on the `raft` crate.
//!
//! [`Quorum`] orders the entries and elects the leader. It performs no I/O and reads no clock. Pre-vote and
//! check-quorum are enabled, so a partitioned node neither disrupts the others nor remains leader.
//!
//! After every message, tick or proposal, the caller must:
//! 1. Call [`Quorum::drain`] and execute each [`Effect`] in order, until none is returned. Sends must not
//!    block.
//! 2. Drop the controller on [`Effect::Leadership`], and create one once [`Quorum::can_activate_controller`].
//! 3. Call [`Quorum::snapshot`] if [`Quorum::is_snapshot_due`].
//!
//! Invariants:
//! - No message or applied entry depends on state that is not yet durable.
//! - Entries are applied once, in order.
//! - The same seed, messages and ticks produce the same effects.
//! - Membership changes one node at a time.

mod admit;
mod codec;
mod config;
mod effect;
mod history;
mod log;
mod message;
mod node;
pub mod selection;
mod status;
#[cfg(test)]
mod tests;

pub use admit::Content;
pub use codec::CodecError;
pub use config::{QuorumConfig, Recovered, SNAPSHOT_AFTER_BYTES, StartError};
pub use effect::{Committed, Effect, Leadership, Payload, Persist, Snapshot, StoredEntry, StoredSnapshot};
pub use node::Quorum;
pub use status::{Member, QuorumStatus};

use crate::NodeId;
use crate::recovery::Generation;
use ottla_types::ErrorCode;

/// A single-node change of the Raft configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum MembershipChange {
    /// Promotes a node, which should have caught up as a learner.
    AddVoter(NodeId),
    /// Adds a learner, or demotes a voter.
    AddLearner(NodeId),
    Remove(NodeId),
}

/// A rejected proposal. Nothing was appended to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    #[error("this node does not lead the metadata quorum")]
    NotLeader { leader: Option<NodeId> },
    /// A leadership transfer or membership change is in progress, or too many entries are uncommitted.
    #[error("the metadata quorum is busy; retry later")]
    Busy,
}

impl ProposeError {
    #[must_use]
    pub const fn code(self) -> ErrorCode {
        match self {
            ProposeError::NotLeader { .. } => ErrorCode::NotController,
            ProposeError::Busy => ErrorCode::ThrottlingQuotaExceeded,
        }
    }
}

/// Why a message was ignored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    /// An entry or a snapshot in the message cannot be decoded.
    #[error("its metadata cannot be decoded; the sender may run a newer version")]
    Unreadable,
    /// The local log has lost entries, and the leader runs a build that cannot send them again.
    #[error("the metadata log ends at offset {last}, but this broker has acknowledged offset {acknowledged}")]
    EntriesLost {
        /// The index that the leader knows this node to have stored.
        acknowledged: u64,
        /// The last index in the local log.
        last: u64,
    },
    /// One of the two logs was restored from a copy and has been continued differently.
    #[error("the metadata log of broker {} has another history than that of this broker", from.broker())]
    Forked { from: NodeId, is_leader: bool },
    #[error("the cluster was recovered on another broker")]
    Superseded(Generation),
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// The message may be meant for this broker's previous disk.
    #[error("node {node} received a message addressed to node {to}")]
    NotForThisNode { to: NodeId, node: NodeId },
    #[error("the message was refused: {0}")]
    Refused(String),
}
