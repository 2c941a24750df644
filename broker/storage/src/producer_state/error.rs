//! The reasons for which a leader refuses a producer's batch or marker.

use ottla_types::{ErrorCode, ProducerEpoch, ProducerId};

/// A batch conflicts with its producer's state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProducerStateError {
    #[error("producer {producer_id}: sequence {sequence} does not follow {last_sequence}")]
    OutOfOrderSequence {
        producer_id: ProducerId,
        sequence: i32,
        /// The last sequence in the log, or -1 if there is none.
        last_sequence: i32,
    },
    /// The producer was fenced by a newer epoch.
    #[error("producer {producer_id}: epoch {epoch} is older than {current}")]
    InvalidEpoch { producer_id: ProducerId, epoch: ProducerEpoch, current: ProducerEpoch },
    #[error("producer {producer_id}: a batch outside of its open transaction")]
    InvalidTransactionState { producer_id: ProducerId },
    #[error("producer {producer_id}: marker of coordinator epoch {epoch} after {current}")]
    CoordinatorFenced { producer_id: ProducerId, epoch: i32, current: i32 },
    /// A marker of transaction version 2 was repeated after the producer had begun its next transaction.
    #[error("producer {producer_id}: a marker of epoch {epoch} cannot end a transaction of the same epoch")]
    LateMarker { producer_id: ProducerId, epoch: ProducerEpoch },
    /// The batch would open a transaction and has no valid verification guard. A retry is verified again.
    #[error("producer {producer_id}: the transaction has not been verified with its coordinator")]
    Unverified { producer_id: ProducerId },
    /// The batch would open a transaction while those that are open exceed the broker's memory limit.
    #[error("producer {producer_id}: the broker has too many open transactions for its memory limit")]
    TooManyTransactions { producer_id: ProducerId },
}

impl ProducerStateError {
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            Self::InvalidEpoch { .. } | Self::LateMarker { .. } => ErrorCode::InvalidProducerEpoch,
            Self::InvalidTransactionState { .. } => ErrorCode::InvalidTxnState,
            Self::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
            Self::Unverified { .. } => ErrorCode::ConcurrentTransactions,
            // This is the one error that every client retries, and without refreshing its metadata.
            Self::TooManyTransactions { .. } => ErrorCode::NotEnoughReplicas,
        }
    }
}
