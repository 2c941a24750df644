//! Leader epoch validation, and the broker state that replication depends on.

use ottla_metadata::Image;
use ottla_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, fail_point};

/// The result of passing a partition's metadata to its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpdateResult {
    Applied,
    /// The leader already has this state or a newer one.
    Stale,
    /// This broker no longer leads the partition.
    NotLeader,
}

/// The part of a broker's registration that determines its ISR eligibility.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerLiveness {
    pub epoch: BrokerEpoch,
    pub fenced: bool,
    pub shutting_down: bool,
}

impl BrokerLiveness {
    /// True if replicas on this broker may join an ISR (KIP-841).
    #[must_use]
    pub fn may_join_isr(self) -> bool {
        !self.fenced && !self.shutting_down
    }
}

/// A lookup of broker registrations, normally the metadata image.
pub trait Brokers {
    /// The registration of `broker`, if there is one.
    fn status(&self, broker: BrokerId) -> Option<BrokerLiveness>;
}

impl Brokers for Image {
    fn status(&self, broker: BrokerId) -> Option<BrokerLiveness> {
        let broker = self.broker(broker)?;
        Some(BrokerLiveness {
            epoch: broker.epoch,
            fenced: broker.fenced,
            shutting_down: broker.in_controlled_shutdown,
        })
    }
}

impl<F: Fn(BrokerId) -> Option<BrokerLiveness>> Brokers for F {
    fn status(&self, broker: BrokerId) -> Option<BrokerLiveness> {
        self(broker)
    }
}

/// A request named a leader epoch that is not the partition's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEpoch {
    /// The sender is behind: there was a later election.
    #[error("leader epoch {requested} is fenced, the partition is at {current}")]
    Fenced { requested: LeaderEpoch, current: LeaderEpoch },
    /// This broker's metadata is behind the sender's.
    #[error("leader epoch {requested} is not known yet, the partition is at {current}")]
    Unknown { requested: LeaderEpoch, current: LeaderEpoch },
}

impl InvalidEpoch {
    #[must_use]
    pub fn code(self) -> ErrorCode {
        match self {
            InvalidEpoch::Fenced { .. } => ErrorCode::FencedLeaderEpoch,
            InvalidEpoch::Unknown { .. } => ErrorCode::UnknownLeaderEpoch,
        }
    }
}

/// Validates the leader epoch of a request (KIP-320). `LeaderEpoch::NONE` skips the check.
pub fn check_leader_epoch(current: LeaderEpoch, requested: LeaderEpoch) -> Result<(), InvalidEpoch> {
    fail_point!("ignore-leader-epoch", return Ok(()));
    if requested.is_none() || requested == current {
        Ok(())
    } else if requested < current {
        Err(InvalidEpoch::Fenced { requested, current })
    } else {
        Err(InvalidEpoch::Unknown { requested, current })
    }
}

/// The result of an epoch lookup: the largest epoch not above the requested one, and its end offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    /// The epoch; `LeaderEpoch::NONE` if the log knows none that old.
    pub epoch: LeaderEpoch,
    /// The first offset after it; -1 if unknown.
    pub end_offset: Offset,
}

/// Checks a fetch for divergence from the leader's log (KIP-595, Fetch version 12 and later). `leader_end` is
/// the leader's end of `last_fetched_epoch`. `Some` means that the fetcher must truncate.
///
/// # Errors
/// `OffsetOutOfRange` if the epoch is unknown or the offset is below the log start offset.
pub fn diverging(
    fetch_offset: Offset,
    last_fetched_epoch: LeaderEpoch,
    leader_end: EpochEnd,
    log_start_offset: Offset,
) -> Result<Option<EpochEnd>, ErrorCode> {
    if last_fetched_epoch.is_none() {
        return Ok(None);
    }
    if leader_end.epoch.is_none() || leader_end.end_offset < 0 || fetch_offset < log_start_offset {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let diverges = leader_end.epoch < last_fetched_epoch || leader_end.end_offset < fetch_offset;
    fail_point!("skip-truncation", return Ok(None));
    if diverges {
        return Ok(Some(leader_end));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG_START: Offset = 5;

    fn end(epoch: i32, end_offset: Offset) -> EpochEnd {
        EpochEnd { epoch: LeaderEpoch(epoch), end_offset }
    }

    #[test]
    fn an_older_epoch_is_fenced_and_a_newer_one_unknown() {
        let current = LeaderEpoch(3);
        assert_eq!(check_leader_epoch(current, LeaderEpoch(3)), Ok(()));
        assert_eq!(check_leader_epoch(current, LeaderEpoch::NONE), Ok(()));
        assert_eq!(
            check_leader_epoch(current, LeaderEpoch(2)).map_err(InvalidEpoch::code),
            Err(ErrorCode::FencedLeaderEpoch)
        );
        assert_eq!(
            check_leader_epoch(current, LeaderEpoch(4)).map_err(InvalidEpoch::code),
            Err(ErrorCode::UnknownLeaderEpoch)
        );
    }

    #[test]
    fn a_fetch_within_its_epoch_does_not_diverge() {
        assert_eq!(diverging(10, LeaderEpoch(2), end(2, 10), LOG_START), Ok(None));
        assert_eq!(diverging(10, LeaderEpoch::NONE, end(-1, -1), LOG_START), Ok(None));
    }

    #[test]
    fn a_fetch_past_the_end_of_its_epoch_diverges() {
        assert_eq!(diverging(11, LeaderEpoch(2), end(2, 10), LOG_START), Ok(Some(end(2, 10))));
        assert_eq!(diverging(10, LeaderEpoch(3), end(2, 10), LOG_START), Ok(Some(end(2, 10))));
    }

    #[test]
    fn a_fetch_below_the_log_or_of_an_unknown_epoch_is_out_of_range() {
        assert_eq!(diverging(4, LeaderEpoch(2), end(2, 10), LOG_START), Err(ErrorCode::OffsetOutOfRange));
        assert_eq!(diverging(10, LeaderEpoch(2), end(-1, -1), LOG_START), Err(ErrorCode::OffsetOutOfRange));
    }
}
