//! Builds the fetch requests to one leader broker, one at a time, in an incremental session (KIP-227).
//!
//! A partition that is busy, backing off or throttled leaves the session until it can fetch again, so it
//! never blocks the others. A connection failure delays all partitions, with exponential backoff.
//!
//! Invariant: the session holds exactly the positions of the followers that may fetch.

#[cfg(test)]
mod tests;

use super::follower::{FetchResult, Follower, FollowerEffect, FollowerLog, InitialFetchState, LeaderOffsets};
use crate::fetch_session::{ClientSession, FetchPartition, SessionRequest};
use foldhash::fast::FixedState;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use std::collections::{BTreeSet, HashMap, VecDeque};

/// The first delay after an error; it doubles up to `backoff_ms`.
const FIRST_BACKOFF_MS: u64 = 20;

/// The `replica.fetch.*` settings of a fetcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetcherConfig {
    /// The per-partition limit `replica.fetch.max.bytes`.
    pub partition_max_bytes: i32,
    /// `replica.fetch.backoff.ms`: the longest delay after errors.
    pub backoff_ms: u64,
}

/// The followers of one leader broker.
#[derive(Debug)]
pub struct Fetcher {
    config: FetcherConfig,
    followers: HashMap<TopicIdPartition, Follower, FixedState>,
    session: ClientSession<TopicIdPartition>,
    throttled: BTreeSet<TopicIdPartition>,
    over_quota: bool,
    /// The partitions whose last response another task is still applying.
    suspended: BTreeSet<TopicIdPartition>,
    /// The partitions that are backing off, ordered by deadline.
    delays: BTreeSet<(u64, TopicIdPartition)>,
    request_in_flight: bool,
    connect_not_before_ms: u64,
    failures: u32,
    effects: VecDeque<(TopicIdPartition, FollowerEffect)>,
    scratch: Vec<FollowerEffect>,
}

impl Fetcher {
    #[must_use]
    pub fn new(config: FetcherConfig) -> Self {
        Self {
            config,
            followers: HashMap::default(),
            session: ClientSession::new(),
            throttled: BTreeSet::new(),
            over_quota: false,
            suspended: BTreeSet::new(),
            delays: BTreeSet::new(),
            request_in_flight: false,
            connect_not_before_ms: 0,
            failures: 0,
            effects: VecDeque::new(),
            scratch: Vec::new(),
        }
    }

    /// Starts following `partition`. Has no effect if it is already being fetched in this or a later epoch.
    pub fn follow(&mut self, partition: TopicIdPartition, follow: InitialFetchState) {
        let known = self.followers.get(&partition);
        if known.is_some_and(|known| known.leader_epoch() >= follow.leader_epoch && !known.is_stopped()) {
            return;
        }
        self.unfollow(&partition);
        let follower = Follower::new(follow);
        if follower.is_flushing() {
            self.effects.push_back((partition, FollowerEffect::Flush));
        }
        self.followers.insert(partition, follower);
        self.update(partition);
    }

    /// Stops following `partition`. Its pending effects and responses in flight are discarded.
    pub fn unfollow(&mut self, partition: &TopicIdPartition) -> Option<Follower> {
        self.session.remove(partition);
        let follower = self.followers.remove(partition)?;
        self.effects.retain(|(of, _)| of != partition);
        if let Some(until) = follower.delayed_until() {
            self.delays.remove(&(until, *partition));
        }
        self.check(partition);
        Some(follower)
    }

    /// True if no request, effect or task concerns the partition, so that another fetcher may take it over. The
    /// caller must have completed the effects that it has taken, apart from those of suspended partitions.
    #[must_use]
    pub fn is_settled(&self, partition: &TopicIdPartition) -> bool {
        !self.request_in_flight
            && !self.suspended.contains(partition)
            && self.effects.iter().all(|(of, _)| of != partition)
    }

    /// Continues with a follower that was settled in another fetcher of the same leader.
    pub fn adopt(&mut self, partition: TopicIdPartition, mut follower: Follower) {
        follower.forget_pending();
        self.delays.extend(follower.delayed_until().map(|until| (until, partition)));
        let replaced = self.followers.insert(partition, follower);
        assert!(replaced.is_none(), "two fetchers have followed {partition:?}");
        self.update(partition);
    }

    /// Makes the next request open a new session, and frees the memory of a fetcher without partitions.
    pub fn end_session(&mut self) {
        assert!(!self.request_in_flight, "the session is in use");
        self.session.handle_error();
        if self.followers.is_empty() {
            self.session = ClientSession::new();
            self.followers.shrink_to_fit();
        }
    }

    /// Returns the next request, if one may be sent. Report its result with
    /// [`handle_response`](Self::handle_response) or [`handle_failure`](Self::handle_failure).
    pub fn request(&mut self, now_ms: u64) -> Option<SessionRequest<TopicIdPartition>> {
        self.end_delays(now_ms);
        if self.request_in_flight || now_ms < self.connect_not_before_ms || self.session.is_empty() {
            return None;
        }
        let request = self.session.request();
        for (partition, position) in &request.partitions {
            if let Some(follower) = self.followers.get_mut(partition) {
                follower.set_requested(*position);
            }
            self.check(partition);
        }
        self.request_in_flight = true;
        Some(request)
    }

    /// The earliest time at which [`request`](Self::request) can make progress without another event.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<u64> {
        if self.request_in_flight {
            return None;
        }
        let delayed = self.delays.first().map(|&(until, _)| until);
        let ready = (!self.session.is_empty()
            || self.effects.iter().any(|(of, _)| !self.suspended.contains(of)))
        .then_some(0);
        delayed.into_iter().chain(ready).min().map(|at| at.max(self.connect_not_before_ms))
    }

    /// The end of the earliest partition backoff. A request's maximum wait should not extend past it.
    #[must_use]
    pub fn next_delay(&self) -> Option<u64> {
        self.delays.first().map(|&(until, _)| until)
    }

    /// Handles the top level of a response. If this returns true, pass each partition to
    /// [`handle_partition`](Self::handle_partition).
    pub fn handle_response(&mut self, now_ms: u64, error: ErrorCode, session_id: i32) -> bool {
        self.request_in_flight = false;
        if self.session.handle_response(error, session_id).is_ok() {
            self.failures = 0;
            return true;
        }
        let is_session_error = matches!(
            error,
            ErrorCode::None
                | ErrorCode::FetchSessionIdNotFound
                | ErrorCode::InvalidFetchSessionEpoch
                | ErrorCode::FetchSessionTopicIdError
        );
        if !is_session_error {
            self.back_off(now_ms);
        }
        false
    }

    /// Handles a connection failure or a request timeout.
    pub fn handle_failure(&mut self, now_ms: u64) {
        self.request_in_flight = false;
        self.session.handle_error();
        self.back_off(now_ms);
    }

    fn back_off(&mut self, now_ms: u64) {
        self.connect_not_before_ms = now_ms + backoff_ms(self.config, self.failures);
        self.failures = self.failures.saturating_add(1);
    }

    pub fn handle_partition(&mut self, now_ms: u64, partition: &TopicIdPartition, fetched: &FetchResult) {
        let config = self.config;
        self.with_follower(partition, |follower, effects| {
            follower.handle_fetched(now_ms, fetched, |failures| backoff_ms(config, failures), effects);
        });
    }

    /// The records of `fetched` were appended: the log now ends at `log_end_offset` with a record of
    /// `latest_epoch`.
    pub fn handle_appended(
        &mut self,
        partition: &TopicIdPartition,
        fetched: &FetchResult,
        log_end_offset: Offset,
        latest_epoch: LeaderEpoch,
    ) {
        self.with_follower(partition, |follower, effects| {
            follower.handle_appended(log_end_offset, latest_epoch, effects);
            follower.advance(fetched.high_watermark, fetched.log_start_offset, effects);
        });
    }

    /// Reports that the log was truncated or restarted at a new offset.
    pub fn handle_log_reset(&mut self, partition: &TopicIdPartition, log: FollowerLog) {
        self.with_follower(partition, |follower, effects| follower.handle_log_reset(log, effects));
    }

    /// Reports a failed append, truncation or sync. The follower always retries after a backoff: most causes
    /// are transient, and a metadata update removes a replica that is lost.
    pub fn handle_log_failure(&mut self, now_ms: u64, partition: &TopicIdPartition) {
        let config = self.config;
        self.with_follower(partition, |follower, _| {
            follower.delay(now_ms, |failures| backoff_ms(config, failures))
        });
    }

    /// Everything below `flushed_offset` is on disk.
    pub fn handle_flushed(&mut self, partition: &TopicIdPartition, flushed_offset: Offset) {
        self.with_follower(partition, |follower, effects| follower.handle_flushed(flushed_offset, effects));
    }

    /// A power loss cannot take the log start offset below `durable_offset`.
    pub fn handle_log_start_synced(&mut self, partition: &TopicIdPartition, durable_offset: Offset) {
        self.with_follower(partition, |follower, _| follower.handle_log_start_synced(durable_offset));
    }

    /// Applies a change of `flush.messages`; see [`InitialFetchState::flush_first`].
    pub fn set_flush_first(&mut self, partition: &TopicIdPartition, flush_first: bool) {
        self.with_follower(partition, |follower, effects| follower.set_flush_first(flush_first, effects));
    }

    /// This fetcher, if it still follows `partition` in `leader_epoch`. The outcome of an effect that took
    /// time is reported through this, so that it cannot reach the follower of a later epoch.
    pub fn in_epoch(&mut self, partition: &TopicIdPartition, leader_epoch: LeaderEpoch) -> Option<&mut Self> {
        (self.followers.get(partition)?.leader_epoch() == leader_epoch).then_some(self)
    }

    /// Reports the result of [`FollowerEffect::ListOffsets`].
    pub fn handle_leader_offsets(
        &mut self,
        now_ms: u64,
        partition: &TopicIdPartition,
        offsets: Result<LeaderOffsets, ErrorCode>,
    ) {
        let config = self.config;
        self.with_follower(partition, |follower, effects| match offsets {
            Ok(offsets) => follower.handle_leader_offsets(offsets, effects),
            Err(ErrorCode::FencedLeaderEpoch) => follower.stop(),
            Err(_) => follower.handle_list_offsets_failure(now_ms, |failures| backoff_ms(config, failures)),
        });
    }

    /// Sets whether `follower.replication.throttled.replicas` includes the partition.
    pub fn set_throttled(&mut self, partition: TopicIdPartition, is_throttled: bool) {
        let changed =
            if is_throttled { self.throttled.insert(partition) } else { self.throttled.remove(&partition) };
        if changed {
            self.update(partition);
        }
    }

    #[must_use]
    pub fn is_throttled(&self, partition: &TopicIdPartition) -> bool {
        self.throttled.contains(partition)
    }

    #[must_use]
    pub fn has_throttled(&self) -> bool {
        !self.throttled.is_empty()
    }

    /// Sets whether `follower.replication.throttled.rate` is exceeded. While it is, throttled partitions that
    /// lag are not fetched.
    pub fn set_over_quota(&mut self, over_quota: bool) {
        if self.over_quota != over_quota {
            self.over_quota = over_quota;
            let throttled: Vec<_> = self.throttled.iter().copied().collect();
            for partition in throttled {
                self.update(partition);
            }
        }
    }

    /// A suspended partition is not fetched, and only [`Self::next_effect_of`] returns its effects.
    pub fn set_suspended(&mut self, partition: TopicIdPartition, is_suspended: bool) {
        if is_suspended {
            self.suspended.insert(partition)
        } else {
            self.suspended.remove(&partition)
        };
        self.update(partition);
    }

    #[must_use]
    pub fn is_suspended(&self, partition: &TopicIdPartition) -> bool {
        self.suspended.contains(partition)
    }

    fn end_delays(&mut self, now_ms: u64) {
        while let Some(&(until, partition)) = self.delays.first() {
            if until > now_ms {
                return;
            }
            self.delays.remove(&(until, partition));
            self.with_follower(&partition, |follower, effects| follower.tick(now_ms, effects));
        }
    }

    fn with_follower(
        &mut self,
        partition: &TopicIdPartition,
        event: impl FnOnce(&mut Follower, &mut Vec<FollowerEffect>),
    ) {
        let Some(follower) = self.followers.get_mut(partition) else { return };
        let before = follower.delayed_until();
        event(follower, &mut self.scratch);
        let after = follower.delayed_until();
        if before != after {
            if let Some(until) = before {
                self.delays.remove(&(until, *partition));
            }
            if let Some(until) = after {
                self.delays.insert((until, *partition));
            }
        }
        self.effects.extend(self.scratch.drain(..).map(|effect| (*partition, effect)));
        self.update(*partition);
    }

    /// Updates the partition's entry in the fetch session.
    fn update(&mut self, partition: TopicIdPartition) {
        match self.fetch_position(&partition) {
            Some(position) => self.session.set(partition, position),
            None => self.session.remove(&partition),
        }
        self.check(&partition);
    }

    fn fetch_position(&self, partition: &TopicIdPartition) -> Option<FetchPartition> {
        let follower = self.followers.get(partition)?;
        let is_throttled = self.over_quota && follower.lag() != Some(0) && self.throttled.contains(partition);
        follower
            .fetch_position(self.config.partition_max_bytes)
            .filter(|_| !is_throttled && !self.suspended.contains(partition))
    }

    /// Asserts in debug builds the invariants for a partition that an event touched or a request includes.
    fn check(&self, partition: &TopicIdPartition) {
        if !cfg!(debug_assertions) {
            return;
        }
        assert_eq!(
            self.session.get(partition).copied(),
            self.fetch_position(partition),
            "stale fetch session entry for {partition:?}"
        );
        assert!(
            self.session.len() + self.delays.len() <= self.followers.len(),
            "more partitions are fetching or backing off than are followed"
        );
        let Some(follower) = self.followers.get(partition) else { return };
        follower.check();
        if let Some(until) = follower.delayed_until() {
            assert!(self.delays.contains(&(until, *partition)), "backoff of {partition:?} never ends");
        }
    }

    #[must_use]
    pub fn has_effects(&self) -> bool {
        !self.effects.is_empty()
    }

    /// Returns the next effect, with its partition and leader epoch.
    pub fn next_effect(&mut self) -> Option<(TopicIdPartition, LeaderEpoch, FollowerEffect)> {
        self.take_effect(self.effects.iter().position(|(of, _)| !self.suspended.contains(of))?)
    }

    /// Like [`Self::next_effect`], for one partition.
    pub fn next_effect_of(
        &mut self,
        partition: &TopicIdPartition,
    ) -> Option<(TopicIdPartition, LeaderEpoch, FollowerEffect)> {
        self.take_effect(self.effects.iter().position(|(of, _)| of == partition)?)
    }

    /// Takes a partition's [`FollowerEffect::Append`], which does not depend on the effects before it.
    pub fn take_append(&mut self, partition: &TopicIdPartition) -> bool {
        let index =
            self.effects.iter().position(|(of, effect)| of == partition && *effect == FollowerEffect::Append);
        index.and_then(|index| self.effects.remove(index)).is_some()
    }

    /// Takes each [`FollowerEffect::HighWatermarkAdvanced`] of a partition, and returns the last offset.
    pub fn take_high_watermark(&mut self, partition: &TopicIdPartition) -> Option<Offset> {
        let mut last = None;
        self.effects.retain(|(of, effect)| match effect {
            FollowerEffect::HighWatermarkAdvanced(offset) if of == partition => {
                last = Some(*offset);
                false
            }
            _ => true,
        });
        last
    }

    fn take_effect(&mut self, index: usize) -> Option<(TopicIdPartition, LeaderEpoch, FollowerEffect)> {
        let (partition, effect) = self.effects.remove(index)?;
        Some((partition, self.followers.get(&partition)?.leader_epoch(), effect))
    }

    #[must_use]
    pub fn follower(&self, partition: &TopicIdPartition) -> Option<&Follower> {
        self.followers.get(partition)
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.followers.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.followers.is_empty()
    }
}

fn backoff_ms(config: FetcherConfig, failures: u32) -> u64 {
    (FIRST_BACKOFF_MS << failures.min(16)).min(config.backoff_ms)
}
