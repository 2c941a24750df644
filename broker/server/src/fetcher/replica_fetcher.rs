//! The fetch loop for one leader broker.

use super::effects::{Deferred, Scope};
use super::lanes::Lanes;
use super::{FetcherContext, requests};
use crate::replicas::{Partition, Replicas, Role};
use crate::rpc::outage::Outage;
use bytes::Bytes;
use kafka_protocol::messages::FetchResponse;
use kafka_protocol::messages::fetch_response;
use ottla_client::Connection;
use ottla_core::fetch_session::SessionRequest;
use ottla_core::replication::{FetchResult, Fetcher, FetcherConfig, InitialFetchState};
use ottla_protocol::fetch_response::Replicated;
use ottla_runtime::pooled;
use ottla_types::{BrokerId, ErrorCode, TopicId, TopicIdPartition};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// Leaders reject fetches without a broker epoch, so the loop waits for registration.
const REGISTRATION_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Caps a throttle delay, so that a raised quota takes effect promptly.
const MAX_THROTTLE_DELAY: Duration = Duration::from_millis(500);

/// Replicates all partitions that one broker leads, over one connection and one fetch session.
#[derive(Debug)]
pub struct ReplicaFetcher {
    pub(super) leader: BrokerId,
    pub(super) fetcher: Mutex<Fetcher>,
    /// Interrupts the idle wait when partitions or settings change.
    wake: Notify,
    /// Set while a fetch may be parked at the leader.
    fetch_in_flight: AtomicBool,
    outage: Outage,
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
    replicated: Option<Replicated>,
}

impl ReplicaFetcher {
    /// Spawns the fetch loop, initially without partitions.
    pub fn start(
        leader: BrokerId,
        config: FetcherConfig,
        context: Arc<FetcherContext>,
        runtime: &tokio::runtime::Handle,
    ) -> Arc<Self> {
        let this = Arc::new(Self {
            leader,
            fetcher: Mutex::new(Fetcher::new(config)),
            wake: Notify::new(),
            fetch_in_flight: AtomicBool::new(false),
            outage: Outage::default(),
            lanes: Lanes::default(),
            stopped: AtomicBool::new(false),
            context,
        });
        runtime.spawn(pooled(this.clone().run()));
        this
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

    pub fn unfollow(&self, partition: &TopicIdPartition) {
        self.fetcher.lock().unfollow(partition);
    }

    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    async fn run(self: Arc<Self>) {
        let mut connection = None;
        while !self.stopped.load(Ordering::Acquire) {
            if self.context.registration.epoch().is_none() {
                tokio::time::sleep(REGISTRATION_POLL_INTERVAL).await;
                continue;
            }
            let mut deferred = Deferred::default();
            self.run_effects(Scope::All, &mut deferred).await;
            self.run_deferred(connection.as_ref(), deferred).await;
            let throttle_delay = self.context.replicas.quotas.follower.wait(self.context.clock.now_ms());
            let (request, next) = {
                let mut fetcher = self.fetcher.lock();
                fetcher.set_over_quota(throttle_delay.is_some());
                let request = fetcher.request(self.context.clock.now_ms());
                self.fetch_in_flight.store(request.is_some(), Ordering::Release);
                (request, fetcher.poll_timeout())
            };
            match request {
                Some(request) => self.exchange(&mut connection, &request).await,
                None => self.idle(next, throttle_delay).await,
            }
        }
    }

    async fn idle(&self, until_ms: Option<u64>, throttle_delay: Option<Duration>) {
        let pause = until_ms.map(|at| Duration::from_millis(at.saturating_sub(self.context.clock.now_ms())));
        match pause.into_iter().chain(throttle_delay.map(|wait| wait.min(MAX_THROTTLE_DELAY))).min() {
            None => self.wake.notified().await,
            Some(pause) => {
                let _ = tokio::time::timeout(pause, self.wake.notified()).await;
            }
        }
    }

    async fn exchange(
        self: &Arc<Self>,
        connection: &mut Option<Connection>,
        request: &SessionRequest<TopicIdPartition>,
    ) {
        let response = self.send_fetch(connection, request).await;
        self.fetch_in_flight.store(false, Ordering::Release);
        if self.stopped.load(Ordering::Acquire) {
            // The logs are being synced and closed.
            return;
        }
        let now_ms = self.context.clock.now_ms();
        let response = match response {
            Ok(response) => response,
            Err(reason) => {
                tracing::debug!(leader = %self.leader, reason, "replica fetch failed");
                *connection = None;
                return self.fetcher.lock().handle_failure(now_ms);
            }
        };
        let error = ErrorCode::from_code(response.error_code);
        if !self.fetcher.lock().handle_response(now_ms, error, response.session_id) {
            return;
        }
        let partitions = fetched_partitions(&self.context.replicas, response);
        if self.context.replicas.dirs.all().len() > 1 {
            self.apply_by_directory(connection.as_ref(), partitions).await;
        } else {
            self.apply(connection.as_ref(), &partitions).await;
        }
    }

    /// Passes a response to the followers, and completes the resulting writes and syncs.
    pub(super) async fn apply(&self, connection: Option<&Connection>, partitions: &[FetchedPartition]) {
        let now_ms = self.context.clock.now_ms();
        let mut deferred = Deferred::default();
        for partition in partitions {
            self.fetcher.lock().handle_partition(now_ms, &partition.replica.id, &partition.fetched);
            self.update_replicated_offset(partition);
            self.run_effects(Scope::Response(partition), &mut deferred).await;
        }
        self.run_deferred(connection, deferred).await;
    }

    async fn send_fetch(
        &self,
        connection: &mut Option<Connection>,
        request: &SessionRequest<TopicIdPartition>,
    ) -> Result<FetchResponse, String> {
        let open = match connection.take().filter(|open| !open.is_closed()) {
            Some(open) => open,
            None => requests::connect(&self.context, self.leader, &self.outage).await?,
        };
        let response = requests::fetch(&self.context, &open, request, self.wait_ms()).await;
        let response = response.map_err(|error| {
            self.context.peers.suspect(self.leader);
            error.to_string()
        })?;
        *connection = Some(open);
        Ok(response)
    }

    /// The fetch's `max_wait_ms`, shortened so that it returns when the next partition's backoff expires.
    fn wait_ms(&self) -> i32 {
        let max_wait_ms = self.context.wait_max_ms;
        let Some(at) = self.fetcher.lock().next_delay() else { return max_wait_ms };
        let left = at.saturating_sub(self.context.clock.now_ms());
        i32::try_from(left).unwrap_or(i32::MAX).min(max_wait_ms)
    }

    fn update_replicated_offset(&self, partition: &FetchedPartition) {
        let Some(replicated) = partition.replicated else { return };
        let mut state = partition.replica.lock();
        if matches!(state.role, Role::Follower { leader, .. } if leader == self.leader) {
            state.handle_replicated(replicated);
        }
    }
}

fn fetched_partitions(replicas: &Replicas, response: FetchResponse) -> Vec<FetchedPartition> {
    let mut partitions = Vec::new();
    for fetched in response.responses {
        let Some(topic) = replicas.topic_by_id(TopicId(fetched.topic_id)) else { continue };
        partitions.reserve(fetched.partitions.len());
        for data in fetched.partitions {
            partitions.extend(
                topic.partition(data.partition_index).map(|replica| fetched_partition(replica, data)),
            );
        }
    }
    partitions
}

fn fetched_partition(replica: Arc<Partition>, data: fetch_response::PartitionData) -> FetchedPartition {
    let fetched = super::wire::fetch_result(&data);
    let records = data.records.unwrap_or_default();
    let replicated =
        data.unknown_tagged_fields.get(&Replicated::TAG).and_then(|field| Replicated::decode(field));
    FetchedPartition { replica, fetched, records, replicated }
}
