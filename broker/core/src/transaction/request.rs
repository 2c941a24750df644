//! The messages between the transaction coordinator and partition leaders.

use ottla_types::{ProducerIdAndEpoch, TopicPartition, TransactionVersion};
use std::sync::Arc;

/// Adds partitions to a transaction, or checks that they are part of it (AddPartitionsToTxn).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionsRequest {
    pub transactional_id: Arc<str>,
    pub producer: ProducerIdAndEpoch,
    pub verify_only: bool,
    pub partitions: Vec<TopicPartition>,
}

/// The outcome of a transaction, to be written to each of its partitions (WriteTxnMarkers).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Marker {
    pub producer: ProducerIdAndEpoch,
    pub is_commit: bool,
    /// The leader epoch of the coordinator's partition, with which a leader fences former coordinators.
    pub coordinator_epoch: i32,
    /// The protocol of the transaction, which determines the epochs that a leader accepts (KIP-1228).
    pub version: TransactionVersion,
    pub partitions: Vec<TopicPartition>,
}
