//! The errors of replaying metadata records.

use ottla_types::{BrokerEpoch, BrokerId, ErrorCode, TopicId};

/// A record that is inconsistent with the image.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error("unknown metadata record type; upgrade this broker")]
    UnknownKind,
    #[error("invalid UUID length: {0} bytes")]
    IdLength(usize),
    #[error("broker {0} is not registered with epoch {1}")]
    UnknownBroker(BrokerId, BrokerEpoch),
    #[error("unknown topic id {0}")]
    UnknownTopic(TopicId),
    #[error("topic {0:?} already exists")]
    TopicExists(String),
    /// A partition that does not exist, or a new one that leaves a gap.
    #[error("invalid partition index {1} for topic {0}")]
    InvalidPartition(TopicId, i32),
    #[error("unknown quota key or entity type {0:?}")]
    UnknownQuotaName(String),
    #[error("the quota {0} is not positive")]
    InvalidQuotaValue(String),
    #[error("unknown move plan {0}")]
    UnknownMovePlan(u64),
    #[error("unknown state {0} in a move plan")]
    UnknownMoveState(i32),
    #[error("unknown vote preference {0}")]
    UnknownPreference(i32),
    #[error("unknown code {0} in an ACL")]
    UnknownAclCode(i32),
    #[error("unknown SCRAM mechanism {0}")]
    UnknownScramMechanism(i32),
    #[error("unknown config resource type {0}")]
    UnknownResourceType(i32),
}

impl ReplayError {
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        match self {
            ReplayError::UnknownKind | ReplayError::UnknownPreference(_) => ErrorCode::UnsupportedVersion,
            _ => ErrorCode::CorruptMessage,
        }
    }
}
