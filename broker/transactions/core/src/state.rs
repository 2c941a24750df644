//! The persistent state of one transactional id (Kafka's `TransactionMetadata`).

use ottla_types::{
    LeaderEpoch, ProducerId, ProducerIdAndEpoch, TimestampMs, TopicPartition, TransactionVersion,
};

/// The phase of an id's latest transaction. The discriminants are those of the log format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The producer is initialized and has not begun a transaction.
    Empty = 0,
    Ongoing = 1,
    /// The transaction will commit, and its markers are being written.
    PrepareCommit = 2,
    /// The transaction will abort, and its markers are being written.
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl State {
    /// Every state, ordered by discriminant.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// The name in ListTransactions and DescribeTransactions.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether the outcome is decided but not yet written to every partition.
    #[must_use]
    pub const fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Whether the transaction may still hold back the last stable offset of a partition.
    #[must_use]
    pub const fn is_open(self) -> bool {
        self.is_prepared() || matches!(self, Self::Ongoing)
    }
}

/// A transactional id's producer and latest transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub producer: ProducerIdAndEpoch,
    /// The identity that the same producer had before the latest bump, and may still use to repeat the request
    /// that caused it. It is `NONE` once a transaction has begun or another producer has claimed the id.
    pub previous_producer: ProducerIdAndEpoch,
    /// The id that replaces an exhausted or unsafe one when the prepared transaction completes, or `NONE`.
    pub next_producer_id: ProducerId,
    pub timeout_ms: i32,
    pub state: State,
    /// Sorted, distinct, and empty unless the transaction is open.
    pub partitions: Vec<TopicPartition>,
    /// The time of the first added partition, or -1 in the state `Empty`.
    pub start_ms: TimestampMs,
    pub last_update_ms: TimestampMs,
    /// The protocol of the latest transaction.
    pub version: TransactionVersion,
    /// The last unclean election of this log before the producer was initialized, or 0. After another one, this
    /// state may be older than the partitions, which then know later epochs of the same producer id.
    pub unclean_epoch: LeaderEpoch,
}

impl Transaction {
    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        self.partitions.binary_search(partition).is_ok()
    }

    /// The identity with which the producer begins its next transaction.
    pub(super) const fn next_producer(&self) -> ProducerIdAndEpoch {
        if self.next_producer_id.is_none() {
            self.producer
        } else {
            ProducerIdAndEpoch::new(self.next_producer_id.0, 0)
        }
    }
}
