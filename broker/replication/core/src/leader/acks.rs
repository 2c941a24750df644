//! The completion condition of `acks=all` produce requests, checked when the high watermark or the ISR
//! changes.

use super::Leader;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, fail_point};

/// The condition that a produce request with `acks=all` waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ack {
    /// The first epoch of the uninterrupted leadership that appended the records. After another broker has
    /// led, the same offsets may hold other records.
    pub since_epoch: LeaderEpoch,
    /// The high watermark that commits the records: the offset after the last of them.
    pub required_offset: Offset,
}

/// The result of checking an [`Ack`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckState {
    /// Not committed yet; check again when the high watermark advances.
    Waiting,
    /// Committed by enough replicas.
    Done,
    /// Respond with this error. The records may or may not survive.
    Failed(ErrorCode),
}

/// An append is refused before anything was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{in_sync} replicas are in sync and {required} are required")]
pub struct AppendRefused {
    /// The size of the committed ISR.
    pub in_sync: usize,
    /// `min.insync.replicas`, at most the number of replicas.
    pub required: usize,
}

impl AppendRefused {
    #[must_use]
    pub fn code(self) -> ErrorCode {
        ErrorCode::NotEnoughReplicas
    }
}

impl Leader {
    /// Rejects an append with `acks=all` (-1) while the ISR is smaller than `min.insync.replicas`.
    #[inline]
    pub fn check_append(&self, acks: i16) -> Result<(), AppendRefused> {
        if acks == -1 && self.is_under_min_isr() {
            return Err(AppendRefused { in_sync: self.isr.len(), required: self.required_in_sync() });
        }
        Ok(())
    }

    /// Returns the condition for acknowledging the records up to and including `last_offset`.
    #[inline]
    #[must_use]
    pub fn ack(&self, last_offset: Offset) -> Ack {
        Ack { since_epoch: self.since_epoch, required_offset: last_offset + 1 }
    }

    /// The leader epoch since which this replica has led without interruption.
    #[must_use]
    pub fn since_epoch(&self) -> LeaderEpoch {
        self.since_epoch
    }

    #[inline]
    #[must_use]
    pub fn check_ack(&self, ack: Ack) -> AckState {
        fail_point!("ack-before-replication", return AckState::Done);
        if ack.since_epoch != self.since_epoch {
            return AckState::Failed(ErrorCode::NotLeaderOrFollower);
        }
        let is_committed = self.high_watermark >= ack.required_offset;
        if !is_committed && !self.is_under_min_isr() {
            return AckState::Waiting;
        }
        // The high watermark cannot advance below the minimum ISR (KIP-966), so fail instead of waiting.
        if !is_committed || self.maximal_isr_len() < self.required_in_sync() {
            return AckState::Failed(ErrorCode::NotEnoughReplicasAfterAppend);
        }
        AckState::Done
    }
}
