//! The requests that a coordinator handles, and the markers that it sends.

use ottla_types::{ErrorCode, ProducerId, ProducerIdAndEpoch, TopicPartition, TransactionVersion};
use std::sync::Arc;

/// Adds partitions to a transaction, or checks that they are part of it (AddPartitionsToTxn).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionsRequest {
    pub transactional_id: Arc<str>,
    pub producer: ProducerIdAndEpoch,
    pub verify_only: bool,
    pub partitions: Vec<TopicPartition>,
}

/// An operation on one transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub transactional_id: Arc<str>,
    /// The sender's identity. It is `NONE` only in the first InitProducerId of a producer.
    pub producer: ProducerIdAndEpoch,
    pub operation: Operation,
    /// An unused producer id, supplied after [`Reply::NeedsProducerId`].
    pub new_producer_id: Option<ProducerId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Bumps the epoch, which fences earlier producers (InitProducerId).
    Init { timeout_ms: i32 },
    /// Begins or extends the transaction (AddPartitionsToTxn, AddOffsetsToTxn).
    Add { partitions: Vec<TopicPartition>, version: TransactionVersion },
    /// Checks that the partitions have been added (KIP-890).
    Verify { partitions: Vec<TopicPartition> },
    /// Commits or aborts the transaction (EndTxn).
    End { is_commit: bool, version: TransactionVersion },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The operation succeeded, and the producer continues with this identity.
    Producer(ProducerIdAndEpoch),
    /// For each partition of [`Operation::Verify`], whether the transaction contains it.
    Verified(Vec<bool>),
    /// Nothing has changed. The driver repeats the request with [`Request::new_producer_id`].
    NeedsProducerId,
}

pub type Response = Result<Reply, ErrorCode>;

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

/// The consequence of a partition leader's response to a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerOutcome {
    Written,
    /// The partition knows a later epoch of the producer, so this marker can never be written. Retrying would
    /// block the transactional id forever (KAFKA-19999).
    Superseded,
    /// The marker has to be sent again, to whichever broker leads the partition by then. This includes
    /// `TRANSACTION_COORDINATOR_FENCED`, after which only the loss of the shard ends the attempts.
    Retry,
}

impl MarkerOutcome {
    #[must_use]
    pub const fn of(code: ErrorCode) -> Self {
        match code {
            ErrorCode::None => Self::Written,
            ErrorCode::InvalidProducerEpoch => Self::Superseded,
            _ => Self::Retry,
        }
    }
}
