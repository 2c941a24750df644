//! The leader's record of one follower's progress (Kafka's `Replica`).

use super::super::partition_state::BrokerLiveness;
use ottla_types::{BrokerEpoch, BrokerId, Offset};

/// One follower as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowerProgress {
    pub broker: BrokerId,
    /// The last fetch offset; `None` until the follower's first fetch in this incarnation and leader epoch.
    pub log_end_offset: Option<Offset>,
    pub log_start_offset: Option<Offset>,
    /// The broker epoch in the last fetch; `Some(BrokerEpoch::NONE)` if the request had none.
    pub fetch_epoch: Option<BrokerEpoch>,
    /// The last time that the follower had the leader's whole log, if ever in this leader epoch.
    pub last_caught_up_ms: Option<u64>,
    last_fetch_ms: Option<u64>,
    leader_end_at_last_fetch: Offset,
    /// `None` if the broker is not registered.
    pub status: Option<BrokerLiveness>,
}

impl FollowerProgress {
    pub(super) fn new(broker: BrokerId, status: Option<BrokerLiveness>) -> Self {
        Self {
            broker,
            log_end_offset: None,
            log_start_offset: None,
            fetch_epoch: None,
            last_caught_up_ms: None,
            last_fetch_ms: None,
            leader_end_at_last_fetch: -1,
            status,
        }
    }

    /// Resets the progress for a new leader epoch. ISR members get a full `replica.lag.time.max.ms`. The
    /// position is discarded, because the follower may have truncated under an intervening leader.
    pub(super) fn begin_epoch(&mut self, now_ms: u64, leader_end: Offset, in_isr: bool) {
        (self.log_end_offset, self.log_start_offset) = (None, None);
        self.leader_end_at_last_fetch = leader_end;
        self.last_fetch_ms = in_isr.then_some(now_ms);
        self.last_caught_up_ms = in_isr.then_some(now_ms);
    }

    /// Records a fetch. A follower that reaches the leader's end as of its previous fetch was caught up at
    /// that time, so a steady stream of small appends does not count as lag.
    pub(super) fn fetched(
        &mut self,
        now_ms: u64,
        fetch_offset: Offset,
        log_start: Offset,
        leader_end: Offset,
    ) {
        let caught_up = if fetch_offset >= leader_end {
            Some(now_ms)
        } else if fetch_offset >= self.leader_end_at_last_fetch {
            self.last_fetch_ms
        } else {
            None
        };
        self.last_caught_up_ms = self.last_caught_up_ms.max(caught_up);
        self.leader_end_at_last_fetch = self.leader_end_at_last_fetch.max(leader_end);
        self.last_fetch_ms = Some(now_ms);
        self.log_end_offset = Some(fetch_offset);
        self.log_start_offset = Some(log_start);
    }

    /// Called before an append. A follower at `leader_end` starts to lag now, however old its last fetch is.
    #[inline]
    pub(super) fn before_leader_append(&mut self, now_ms: u64, leader_end: Offset) {
        if self.log_end_offset == Some(leader_end) {
            self.last_caught_up_ms = self.last_caught_up_ms.max(Some(now_ms));
        }
    }

    /// Updates the broker's registration. A restarted broker may have lost unflushed records, so its position
    /// is discarded.
    pub(super) fn set_status(&mut self, status: Option<BrokerLiveness>) {
        let restarted = match (status, self.fetch_epoch) {
            (Some(status), Some(fetched)) => !fetched.is_none() && status.epoch > fetched,
            _ => false,
        };
        if restarted {
            self.log_end_offset = None;
            self.fetch_epoch = None;
        }
        self.status = status;
    }

    /// True if the follower is at the leader's end, or was within the last `max_lag_ms`.
    pub(super) fn is_caught_up(&self, now_ms: u64, leader_end: Offset, max_lag_ms: u64) -> bool {
        self.log_end_offset == Some(leader_end)
            || self.last_caught_up_ms.is_some_and(|then| now_ms.saturating_sub(then) <= max_lag_ms)
    }

    pub(super) fn is_fetching(&self, now_ms: u64, max_lag_ms: u64) -> bool {
        self.last_fetch_ms.is_some_and(|then| now_ms.saturating_sub(then) <= max_lag_ms)
    }

    /// True if the broker may join the ISR: it is active (KIP-841) and fetches with its registered epoch
    /// (KIP-903).
    pub(super) fn is_eligible(&self) -> bool {
        let (Some(status), Some(fetched)) = (self.status, self.fetch_epoch) else { return false };
        status.may_join_isr() && (fetched.is_none() || fetched == status.epoch)
    }
}
