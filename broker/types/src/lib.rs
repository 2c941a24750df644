//! Ids, epochs, error codes, settings and limits shared by every crate.
//!
//! This crate performs no I/O and reads no clock.

pub mod acl;
mod api_error;
pub mod backoff;
pub mod backup;
pub mod balance;
mod base_url;
mod error_code;
pub mod fail_point;
mod ids;
mod internal_topics;
pub mod jobs;
pub mod limits;
pub mod mirror;
pub mod move_plan;
mod permit;
pub mod quota;
pub mod random;
pub mod schema_registry;
pub mod scram;
pub mod security;
pub mod settings;
pub mod share;
pub mod tier;
mod timestamps;
pub mod tolerance;
mod transaction;
pub mod unix_time;

pub use api_error::ApiError;
pub use error_code::ErrorCode;
pub use ids::{
    BrokerEpoch, BrokerId, DirectoryId, InvalidUuid, LeaderEpoch, PartitionEpoch, ProducerEpoch, ProducerId,
    TopicId, TopicIdPartition, TopicPartition, base64_uuid, random_uuid, uuid_from_random_bits,
};
pub use internal_topics::{
    INTERNAL_TOPICS, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, is_internal_topic,
};
pub use permit::SingleReplicaPolicy;
pub use timestamps::Timestamps;
pub use transaction::{ProducerIdAndEpoch, TransactionVersion};
pub use uuid::Uuid;

/// Milliseconds since the Unix epoch: record timestamps and wall-clock time handed to pure code.
pub type TimestampMs = i64;
/// A position in a partition's log.
pub type Offset = i64;
