//! The fetch loop of one stream.

use super::codec::{self, Received, ResponseHead};
use super::effects::Deferred;
use super::known_replicas::KnownReplicas;
use super::lanes::Lanes;
use super::link::Link;
use super::log_start::Syncing;
use super::{FetcherContext, ReplicaFetcherManager};
use crate::replicas::Partition;
use bytes::Bytes;
use ottla_client::Connection;
use ottla_node::rpc::outage::Outage;
use ottla_protocol::fetch_response::{Replicated, Tiered};
use ottla_protocol::wire::WireError;
use ottla_replication_core::fetch_session::SessionRequest;
use ottla_replication_core::streams::{StreamId, Traffic};
use ottla_replication_core::{FetchResult, Fetcher, Follower, InitialFetchState};
use ottla_types::{BrokerId, TopicIdPartition};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::ready;
use std::time::Duration;
use tokio::sync::Notify;

/// A stream without partitions closes its connection after this long.
const EMPTY_LINGER: Duration = Duration::from_secs(1);

/// The task yields after appending this many bytes,
const YIELD_AFTER_BYTES: usize = 512 << 10;
/// of which each partition counts as this many more.
const PARTITION_COST_BYTES: usize = 8 << 10;

/// Leaders reject fetches without a broker epoch, so the loop waits for registration.
const REGISTRATION_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Caps a throttle delay, so that a raised quota takes effect promptly.
const MAX_THROTTLE_DELAY: Duration = Duration::from_millis(500);

/// Replicates partitions of one leader, over one connection and one fetch session.
#[derive(Debug)]
pub struct ReplicaFetcher {
    pub(super) leader: BrokerId,
    pub(super) id: StreamId,
    pub(super) fetcher: Mutex<Fetcher>,
    /// The partitions to hand over to the manager before the next fetch.
    departures: Mutex<BTreeSet<TopicIdPartition>>,
    /// A partition has left the stream or is about to.
    has_departures: AtomicBool,
    pub(super) syncing: Syncing,
    manager: Weak<ReplicaFetcherManager>,
    /// Interrupts the idle wait when partitions or settings change.
    wake: Notify,
    /// Set while a fetch may be parked at the leader.
    fetch_in_flight: AtomicBool,
    pub(super) outage: Outage,
    pub(super) lanes: Lanes,
    stopped: AtomicBool,
    pub(super) context: Arc<FetcherContext>,
}

/// One partition of a fetch response.
#[derive(Debug)]
pub(super) struct FetchedPartition {
    pub(super) replica: Arc<Partition>,
    pub(super) fetched: FetchResult,
    pub(super) records: Bytes,
    pub(super) replicated: Option<Replicated>,
    pub(super) tiered: Option<Tiered>,
    pub(super) arrival_ms: Option<ottla_types::TimestampMs>,
}

enum Step {
    Fetch {
        request: SessionRequest<TopicIdPartition>,
        wait_ms: i32,
    },
    /// Wait until the stream is woken, and at most this long.
    Idle(Option<Duration>),
    /// The stream has no partitions.
    Empty,
}

impl ReplicaFetcher {
    pub(super) fn new(
        leader: BrokerId,
        id: StreamId,
        context: Arc<FetcherContext>,
        manager: Weak<ReplicaFetcherManager>,
    ) -> Arc<Self> {
        Arc::new(Self {
            leader,
            id,
            fetcher: Mutex::new(Fetcher::new(context.config)),
            departures: Mutex::default(),
            has_departures: AtomicBool::new(false),
            syncing: Syncing::default(),
            manager,
            wake: Notify::new(),
            fetch_in_flight: AtomicBool::new(false),
            outage: Outage::default(),
            lanes: Lanes::default(),
            stopped: AtomicBool::new(false),
            context,
        })
    }

    pub fn follow(&self, partition: TopicIdPartition, follow: InitialFetchState) {
        self.fetcher.lock().follow(partition, follow);
        self.fetch_again();
    }

    /// Sends a new fetch without delay, because a partition has joined the session.
    pub(super) fn fetch_again(&self) {
        self.wake.notify_one();
        if self.fetch_in_flight.swap(false, Ordering::AcqRel) {
            // The parked fetch omits this partition, so have the leader complete it now.
            self.context.peers.wake_fetch(self.leader);
        }
    }

    pub fn throttle(&self, partition: TopicIdPartition, is_throttled: bool) {
        self.fetcher.lock().set_throttled(partition, is_throttled);
        self.wake.notify_one();
    }

    /// Sets whether the partition's records are synced before the next fetch.
    pub fn set_flush_first(&self, partition: &TopicIdPartition, flush_first: bool) {
        self.fetcher.lock().set_flush_first(partition, flush_first);
        self.wake.notify_one();
    }

    pub fn unfollow(&self, partition: &TopicIdPartition) -> Option<Follower> {
        let mut fetcher = self.fetcher.lock();
        fetcher.set_throttled(*partition, false);
        let follower = fetcher.unfollow(partition);
        self.has_departures.store(true, Ordering::Release);
        self.wake.notify_one();
        follower
    }

    pub(super) fn request_departure(&self, partition: TopicIdPartition) {
        self.note_departure(partition);
        self.wake.notify_one();
    }

    /// Like [`Self::request_departure`], without ending a wait of the stream.
    pub(super) fn note_departure(&self, partition: TopicIdPartition) {
        self.departures.lock().insert(partition);
        self.has_departures.store(true, Ordering::Release);
    }

    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    pub(super) async fn run(self: Arc<Self>) {
        let mut link: Option<Link> = None;
        let mut partitions = Vec::new();
        while !self.is_stopped() {
            if self.context.registration.epoch().is_none() {
                tokio::time::sleep(REGISTRATION_POLL_INTERVAL).await;
                continue;
            }
            let mut deferred = Deferred::default();
            self.run_effects(None, &mut deferred).await;
            if !deferred.is_empty() {
                self.run_deferred(link.as_ref().map(|link| &link.connection), deferred).await;
            }
            if self.has_departures.load(Ordering::Relaxed)
                && self.has_departures.swap(false, Ordering::AcqRel)
            {
                self.hand_over_departures();
                if let Some(link) = &mut link {
                    link.known = KnownReplicas::default();
                }
            }
            match self.next_step() {
                Step::Fetch { request, wait_ms } => {
                    let response = self.fetch(&mut link, &request, wait_ms, &mut partitions).await;
                    self.fetch_in_flight.store(false, Ordering::Release);
                    self.handle(&mut link, response, &mut partitions).await;
                    partitions.clear();
                }
                Step::Idle(Some(pause)) => _ = tokio::time::timeout(pause, self.wake.notified()).await,
                Step::Idle(None) => self.wake.notified().await,
                Step::Empty => {
                    if tokio::time::timeout(EMPTY_LINGER, self.wake.notified()).await.is_err() {
                        link = None;
                        partitions = Vec::new();
                        self.fetcher.lock().end_session();
                        self.wake.notified().await;
                    }
                }
            }
        }
    }

    fn hand_over_departures(self: &Arc<Self>) {
        let departures = std::mem::take(&mut *self.departures.lock());
        if !departures.is_empty()
            && let Some(manager) = self.manager.upgrade()
        {
            manager.hand_over(self, departures);
        }
    }

    fn next_step(&self) -> Step {
        let now_ms = self.context.clock.recent_ms();
        let mut fetcher = self.fetcher.lock();
        let quota = &self.context.replicas.quotas.follower;
        let throttle_delay = if fetcher.has_throttled() { quota.wait(now_ms) } else { None };
        fetcher.set_over_quota(throttle_delay.is_some());
        if let Some(request) = fetcher.request(now_ms) {
            self.fetch_in_flight.store(true, Ordering::Release);
            // The fetch returns when the next partition's backoff expires.
            let delay_ms = fetcher.next_delay().and_then(|at| i32::try_from(at.saturating_sub(now_ms)).ok());
            return Step::Fetch {
                request,
                wait_ms: self.context.wait_max_ms.min(delay_ms.unwrap_or(i32::MAX)),
            };
        }
        if fetcher.is_empty() {
            return Step::Empty;
        }
        let pause = fetcher.poll_timeout().map(|at| Duration::from_millis(at.saturating_sub(now_ms)));
        Step::Idle(pause.into_iter().chain(throttle_delay.map(|wait| wait.min(MAX_THROTTLE_DELAY))).min())
    }

    /// Sends a request, and adds the local replicas of its response to `partitions`.
    async fn fetch(
        &self,
        link: &mut Option<Link>,
        request: &SessionRequest<TopicIdPartition>,
        wait_ms: i32,
        partitions: &mut Vec<FetchedPartition>,
    ) -> Result<ResponseHead, String> {
        let link = match link {
            Some(open) => open,
            None => link.insert(Box::pin(Link::open(self)).await?),
        };
        let is_bulk = self.is_bulk(link.last_response_bytes);
        let response = {
            let mut exchange = std::pin::pin!(link.fetch(request, self.id.traffic, wait_ms));
            poll_fn(|cx| {
                if is_bulk {
                    ready!(ottla_runtime::poll_bulk_thread(cx));
                }
                exchange.as_mut().poll(cx)
            })
            .await
        };
        let body = response.map_err(|error| {
            self.context.peers.suspect(self.leader);
            error.to_string()
        })?;
        self.decode(body, &mut link.known, partitions)
            .map_err(|error| format!("cannot decode the Fetch response: {error}"))
    }

    /// True if live records would wait while this stream receives or appends so many bytes.
    fn is_bulk(&self, bytes: usize) -> bool {
        self.id.traffic == Traffic::Copy
            && self.context.replicas.pacing.is_bulk(bytes, self.context.clock.recent_ms())
    }

    fn decode(
        &self,
        body: Bytes,
        known: &mut KnownReplicas,
        partitions: &mut Vec<FetchedPartition>,
    ) -> Result<ResponseHead, WireError> {
        codec::read_response(body, |id, Received { fetched, records, replicated, tiered, arrival_ms }| {
            let Some((replica, metrics)) = known.take(id, &self.context.replicas) else { return };
            if !records.is_empty() {
                metrics.replication_bytes_in.fetch_add(records.len() as u64, Ordering::Relaxed);
            }
            partitions.push(FetchedPartition { replica, fetched, records, replicated, tiered, arrival_ms });
        })
    }

    async fn handle(
        self: &Arc<Self>,
        link: &mut Option<Link>,
        response: Result<ResponseHead, String>,
        partitions: &mut Vec<FetchedPartition>,
    ) {
        let now_ms = self.context.clock.recent_ms();
        let head = match response {
            Ok(head) => head,
            Err(reason) => {
                tracing::debug!(target: super::LOG_TARGET, leader = %self.leader, reason, "replica fetch failed");
                *link = None;
                return self.fetcher.lock().handle_failure(now_ms);
            }
        };
        if !self.fetcher.lock().handle_response(now_ms, head.error, head.session_id) {
            return;
        }
        if self.id.traffic != Traffic::Copy
            && partitions.iter().any(|partition| !partition.records.is_empty())
        {
            self.context.replicas.pacing.record_replication(now_ms);
        }
        let Link { connection, known, .. } = link.as_mut().expect("a response has a link");
        if self.context.replicas.dirs.all().len() > 1 {
            partitions.iter().for_each(|partition| known.put_back(partition.replica.clone()));
            self.apply_by_directory(connection, std::mem::take(partitions)).await;
        } else {
            self.apply(connection, partitions).await;
            partitions.drain(..).for_each(|partition| known.put_back(partition.replica));
        }
    }

    /// Passes a response to the followers, and completes the resulting writes and syncs.
    pub(super) async fn apply(
        self: &Arc<Self>,
        connection: &Connection,
        partitions: &mut [FetchedPartition],
    ) {
        let now_ms = self.context.clock.recent_ms();
        let mut deferred = Deferred::default();
        let mut work_bytes = 0;
        for partition in partitions {
            if work_bytes >= YIELD_AFTER_BYTES {
                work_bytes = 0;
                tokio::task::yield_now().await;
            }
            if self.is_stopped() {
                // The logs are being synced and closed.
                return;
            }
            work_bytes += PARTITION_COST_BYTES + partition.records.len();
            if self.is_bulk(partition.records.len()) {
                ottla_runtime::move_to_bulk_thread().await;
            }
            if self.apply_partition(partition, now_ms) {
                self.run_effects(Some(&partition.replica), &mut deferred).await;
            }
        }
        if !deferred.is_empty() {
            self.run_deferred(Some(connection), deferred).await;
        }
    }
}
