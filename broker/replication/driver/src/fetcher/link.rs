//! The connection of one stream to its leader, and the sizes of its fetches.

use super::FetcherContext;
use super::codec::{self, RequestFields};
use super::known_replicas::KnownReplicas;
use super::replica_fetcher::ReplicaFetcher;
use bytes::Bytes;
use ottla_client::{ClientError, ClientOptions, Connection};
use ottla_metadata::memory::{Claimant, Use};
use ottla_node::process::response_memory::response_memory;
use ottla_node::rpc::connector::{SILENCE_TIMEOUT, Verified};
use ottla_node::rpc::versions::FETCH_VERSION;
use ottla_protocol::ApiKey;
use ottla_replication_core::fetch_session::SessionRequest;
use ottla_replication_core::streams::{Distance, Traffic};
use ottla_runtime::clock;
use ottla_types::TopicIdPartition;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The share of the memory is calculated this often, because that reads the accounts of all other uses.
const SHARE_INTERVAL_MS: u64 = 100;
/// The size of a copy's fetch beside live records, which share the leader's threads and the network with it.
const PACED_COPY_BYTES: i32 = 1 << 20;

pub(super) struct Link {
    context: Arc<FetcherContext>,
    pub connection: Connection,
    pub known: KnownReplicas,
    pub last_response_bytes: usize,
    distance: Distance,
    /// The encoded request, whose allocation is reused.
    body: Vec<u8>,
    has_fetched: bool,
    share_bytes: i32,
    share_due_ms: u64,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.context.replicas.fetcher_connections.fetch_sub(1, Relaxed);
    }
}

impl Link {
    /// Connects a stream to its leader, and records the result in its outage.
    pub async fn open(stream: &ReplicaFetcher) -> Result<Self, String> {
        let context = &stream.context;
        let leader = stream.leader;
        let address =
            context.peers.data.addresses().address(leader).ok_or("the leader's address is unknown")?;
        let options = ClientOptions {
            client_id: format!("broker-{}-fetcher", context.me),
            connect_timeout: CONNECT_TIMEOUT,
            request_timeout: context.socket_timeout,
            silence_timeout: Some(SILENCE_TIMEOUT),
            max_response_bytes: usize::try_from(context.response_max_bytes).unwrap_or(0).max(1 << 26) * 2,
            response_memory: Some(response_memory(&context.memory, Use::Replication)),
            is_lock_step: true,
            ..ClientOptions::default()
        };
        let attempt = context.peers.open(leader, &options).await;
        stream.outage.record(leader, &address, &attempt);
        if attempt.as_ref().is_err_and(ottla_storage::is_out_of_descriptors) {
            report_starved_followers(stream);
        }
        let Verified { connection, round_trip, .. } = attempt.map_err(|error| error.to_string())?;
        context.replicas.fetcher_connections.fetch_add(1, Relaxed);
        Ok(Self {
            context: context.clone(),
            connection,
            distance: Distance::new(round_trip),
            known: KnownReplicas::default(),
            last_response_bytes: 0,
            body: Vec::new(),
            has_fetched: false,
            share_bytes: 0,
            share_due_ms: 0,
        })
    }

    /// Returns the body of the response.
    pub async fn fetch(
        &mut self,
        request: &SessionRequest<TopicIdPartition>,
        traffic: Traffic,
        wait_ms: i32,
    ) -> Result<Bytes, ClientError> {
        let fields = RequestFields {
            follower: self.context.me,
            broker_epoch: self.context.registration.epoch(),
            // An interrupt that was meant for the first request may have arrived long before it.
            max_wait_ms: if std::mem::replace(&mut self.has_fetched, true) { wait_ms } else { 0 },
            min_bytes: self.context.min_bytes,
            max_bytes: self.max_bytes(traffic),
            partition_bytes: if self.context.grows_with_distance {
                self.distance.partition_bytes()
            } else {
                0
            },
        };
        self.body.clear();
        codec::write_request(&mut self.body, &fields, request);
        let sent_at = clock::recent();
        let timeout = self.context.socket_timeout;
        let response =
            self.connection.exchange_raw(ApiKey::Fetch, FETCH_VERSION, &self.body, timeout).await?;
        let received_at = clock::recent();
        // A response within the same poll has no reading of the clock of its own.
        if received_at > sent_at {
            self.distance.record(received_at - sent_at);
        }
        self.last_response_bytes = response.len();
        Ok(response)
    }

    /// The size of a fetch: `replica.fetch.response.max.bytes`, unless the fetches of all streams would not fit.
    fn max_bytes(&mut self, traffic: Traffic) -> i32 {
        let context = &self.context;
        let now_ms = context.clock.recent_ms();
        if now_ms >= self.share_due_ms {
            let limit_bytes = context.memory.limit_of(Use::Replication, Claimant::Running);
            let share_bytes = limit_bytes / context.replicas.fetcher_connections.load(Relaxed);
            self.share_bytes = context.response_max_bytes.min(i32::try_from(share_bytes).unwrap_or(i32::MAX));
            self.share_due_ms = now_ms + SHARE_INTERVAL_MS;
        }
        if traffic == Traffic::Copy && context.replicas.pacing.has_live_records(now_ms) {
            return self.share_bytes.min(PACED_COPY_BYTES.max(self.distance.partition_bytes()));
        }
        self.share_bytes
    }
}

/// Without a connection no append fails, so nothing else would take these replicas out of their ISRs.
fn report_starved_followers(stream: &ReplicaFetcher) {
    for replica in stream.context.replicas.partitions() {
        let is_followed = stream.fetcher.lock().follower(&replica.id).is_some();
        let is_starved_follower = is_followed
            && replica
                .lock_unless_hung()
                .is_some_and(|state| state.log().is_ok_and(|log| log.log_dir().is_starved()));
        if is_starved_follower {
            replica.report_stall();
        }
    }
}
