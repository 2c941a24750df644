//! The identity of a transactional producer and the generations of the transaction protocol.

use crate::{ProducerEpoch, ProducerId};

/// One incarnation of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ProducerIdAndEpoch {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    /// The sentinel for an absent producer, `-1` in both fields on the wire.
    pub const NONE: Self = Self::new(-1, -1);

    #[must_use]
    pub const fn new(id: i64, epoch: i16) -> Self {
        Self { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
    }
}

/// A level of the feature `transaction.version`, or the protocol that one transaction uses (KIP-890).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub enum TransactionVersion {
    /// The protocol of KIP-98, in which the client registers partitions and keeps its epoch.
    #[default]
    V0 = 0,
    /// The same protocol, with tagged fields in the records of `__transaction_state`.
    V1 = 1,
    /// Partition leaders register partitions, and every transaction has its own epoch.
    V2 = 2,
}

impl TransactionVersion {
    /// Levels above 2 count as 2, and negative ones as 0.
    #[must_use]
    pub const fn from_level(level: i32) -> Self {
        match level {
            ..=0 => Self::V0,
            1 => Self::V1,
            2.. => Self::V2,
        }
    }

    #[must_use]
    pub const fn level(self) -> i8 {
        self as i8
    }

    /// Whether ending a transaction bumps the producer's epoch.
    #[must_use]
    pub const fn bumps_epoch(self) -> bool {
        matches!(self, Self::V2)
    }
}
