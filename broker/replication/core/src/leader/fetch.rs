//! Validates follower fetches and records the positions that they acknowledge.

use super::Leader;
use crate::partition_state::{InvalidEpoch, check_leader_epoch};
use ottla_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset};

/// One partition's part of a follower's Fetch request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerFetch {
    pub broker: BrokerId,
    /// `BrokerEpoch::NONE` in request versions before KIP-903.
    pub broker_epoch: BrokerEpoch,
    /// `LeaderEpoch::NONE` skips the epoch check.
    pub leader_epoch: LeaderEpoch,
    /// Acknowledges all records below this offset.
    pub fetch_offset: Offset,
    pub log_start_offset: Offset,
}

/// The reason for rejecting a follower's fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FetchRefused {
    #[error(transparent)]
    Epoch(#[from] InvalidEpoch),
    /// The broker is not an assigned replica. If the request had the current leader epoch (`named_epoch`),
    /// this broker's metadata may be behind.
    #[error("broker {broker} is not known as a replica")]
    NotReplica { broker: BrokerId, named_epoch: bool },
    /// The request is from an incarnation of the follower that was replaced (KIP-903).
    #[error("broker epoch {requested} of the follower is stale, {current} is registered")]
    StaleBrokerEpoch { requested: BrokerEpoch, current: BrokerEpoch },
    #[error("offset {requested} is outside of the log, which holds {start} to {end}")]
    OffsetOutOfRange { requested: Offset, start: Offset, end: Offset },
}

impl FetchRefused {
    #[must_use]
    pub fn code(self) -> ErrorCode {
        match self {
            FetchRefused::Epoch(epoch) => epoch.code(),
            FetchRefused::NotReplica { named_epoch: true, .. } => ErrorCode::UnknownLeaderEpoch,
            FetchRefused::NotReplica { named_epoch: false, .. } | FetchRefused::StaleBrokerEpoch { .. } => {
                ErrorCode::NotLeaderOrFollower
            }
            FetchRefused::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        }
    }
}

impl Leader {
    /// Records a follower's position. The caller must have ruled out divergence with [`crate::diverging`].
    ///
    /// # Errors
    /// If the fetch is invalid. The state is then unchanged.
    pub fn handle_follower_fetch(&mut self, now_ms: u64, fetch: FollowerFetch) -> Result<(), FetchRefused> {
        check_leader_epoch(self.leader_epoch, fetch.leader_epoch)?;
        let (start, end, low) = (self.log_start_offset, self.log_end_offset, self.high_watermark);
        let not_replica =
            FetchRefused::NotReplica { broker: fetch.broker, named_epoch: !fetch.leader_epoch.is_none() };
        let follower =
            self.followers.iter_mut().find(|known| known.broker == fetch.broker).ok_or(not_replica)?;
        if let Some(status) = follower.status
            && !status.fenced
            && !fetch.broker_epoch.is_none()
            && status.epoch > fetch.broker_epoch
        {
            return Err(FetchRefused::StaleBrokerEpoch {
                requested: fetch.broker_epoch,
                current: status.epoch,
            });
        }
        if fetch.fetch_offset < start || fetch.fetch_offset > end {
            return Err(FetchRefused::OffsetOutOfRange { requested: fetch.fetch_offset, start, end });
        }
        let moved = follower.log_end_offset != Some(fetch.fetch_offset);
        let start_moved = follower.log_start_offset != Some(fetch.log_start_offset);
        follower.fetch_epoch = Some(fetch.broker_epoch);
        follower.fetched(now_ms, fetch.fetch_offset, fetch.log_start_offset, end);
        let may_join = fetch.fetch_offset >= low && !self.isr.contains(&fetch.broker);
        if may_join {
            self.maybe_expand_isr(now_ms);
        }
        if moved {
            self.advance_high_watermark(now_ms);
        }
        if start_moved {
            self.advance_low_watermark();
        }
        self.check();
        Ok(())
    }
}
