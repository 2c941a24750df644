//! The Fetch and ListOffsets requests that a follower sends.

use super::effects::EffectTarget;
use super::{FetcherContext, wire};
use crate::process::response_memory::response_memory;
use crate::replicas::Role;
use crate::rpc::connector::SILENCE_TIMEOUT;
use crate::rpc::outage::Outage;
use crate::rpc::versions::{FETCH_VERSION, LIST_OFFSETS_VERSION};
use kafka_protocol::messages::fetch_request::ReplicaState;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId as WireBrokerId, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, TopicName,
};
use kafka_protocol::protocol::Decodable;
use ottla_client::{ClientError, ClientOptions, Connection};
use ottla_core::fetch_session::SessionRequest;
use ottla_core::memory::Use;
use ottla_core::replication::LeaderOffsets;
use ottla_protocol::{RequestBody, StrBytes};
use ottla_types::{BrokerId, ErrorCode, Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::time::Duration;

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Connects to a leader and records the result in `outage`.
pub async fn connect(
    context: &FetcherContext,
    leader: BrokerId,
    outage: &Outage,
) -> Result<Connection, String> {
    let address = context.peers.data.addresses().address(leader).ok_or("the leader's address is unknown")?;
    let options = ClientOptions {
        client_id: format!("broker-{}-fetcher", context.me),
        connect_timeout: CONNECT_TIMEOUT,
        request_timeout: context.socket_timeout,
        silence_timeout: Some(SILENCE_TIMEOUT),
        max_response_bytes: usize::try_from(context.response_max_bytes).unwrap_or(0).max(1 << 26) * 2,
        response_memory: Some(response_memory(&context.memory, Use::Replication)),
        ..ClientOptions::default()
    };
    let attempt = context.peers.open(leader, &options).await;
    outage.record(leader, &address, &attempt);
    if attempt.as_ref().is_err_and(ottla_storage::is_out_of_descriptors) {
        report_starved_followers(context, leader);
    }
    attempt.map_err(|error| error.to_string())
}

/// Without a connection no append fails, so nothing else would take these replicas out of their ISRs.
fn report_starved_followers(context: &FetcherContext, of_leader: BrokerId) {
    for replica in context.replicas.partitions() {
        let is_starved_follower = replica.lock_unless_hung().is_some_and(|state| {
            matches!(state.role, Role::Follower { leader, .. } if leader == of_leader)
                && state.log().is_ok_and(|log| log.log_dir().is_starved())
        });
        if is_starved_follower {
            replica.report_stall();
        }
    }
}

pub async fn fetch(
    context: &FetcherContext,
    connection: &Connection,
    request: &SessionRequest<TopicIdPartition>,
    wait_ms: i32,
) -> Result<FetchResponse, ClientError> {
    let body = RequestBody::Fetch(fetch_request(context, request, wait_ms));
    let mut response = connection.exchange(&body, FETCH_VERSION, context.socket_timeout).await?;
    FetchResponse::decode(&mut response, FETCH_VERSION).map_err(|error| ClientError::Protocol {
        what: "cannot decode the Fetch response".to_owned(),
        reason: error.to_string(),
    })
}

fn fetch_request(
    context: &FetcherContext,
    request: &SessionRequest<TopicIdPartition>,
    wait_ms: i32,
) -> FetchRequest {
    let replica = ReplicaState::default()
        .with_replica_id(WireBrokerId(context.me.0))
        .with_replica_epoch(context.registration.epoch().0);
    wire::session_request(request, |id| (TopicName::default(), id))
        .with_replica_state(replica)
        .with_max_wait_ms(wait_ms)
        .with_min_bytes(context.min_bytes)
        .with_max_bytes(context.fetch_bytes())
}

/// Looks up the leader's log start and log end offsets in one round trip. The results are in the order of `targets`.
pub(super) async fn leader_offsets(
    context: &FetcherContext,
    connection: &Connection,
    targets: &[EffectTarget],
) -> Vec<Result<LeaderOffsets, ErrorCode>> {
    // A request may name a partition only once. The leader handles the two in order, so no start exceeds its end.
    let (starts, ends) = tokio::join!(
        biased;
        list_offsets(context, connection, targets, EARLIEST),
        list_offsets(context, connection, targets, LATEST),
    );
    let both = |(start, end): (Result<Offset, ErrorCode>, Result<Offset, ErrorCode>)| {
        Ok(LeaderOffsets { log_start_offset: start?, log_end_offset: end? })
    };
    starts.into_iter().zip(ends).map(both).collect()
}

async fn list_offsets(
    context: &FetcherContext,
    connection: &Connection,
    targets: &[EffectTarget],
    timestamp: i64,
) -> Vec<Result<Offset, ErrorCode>> {
    let body = RequestBody::ListOffsets(list_offsets_request(context.me, targets, timestamp));
    let response = connection.exchange(&body, LIST_OFFSETS_VERSION, context.socket_timeout).await.ok();
    let response =
        response.and_then(|mut body| ListOffsetsResponse::decode(&mut body, LIST_OFFSETS_VERSION).ok());
    let mut results = BTreeMap::new();
    for topic in response.iter().flat_map(|response| &response.topics) {
        for partition in &topic.partitions {
            let result = match ErrorCode::from_code(partition.error_code) {
                ErrorCode::None => Ok(partition.offset),
                error => Err(error),
            };
            results.insert((topic.name.as_str(), partition.partition_index), result);
        }
    }
    let result_of = |target: &EffectTarget| {
        let key = (&*target.replica.topic, target.replica.id.partition);
        results.get(&key).copied().unwrap_or(Err(ErrorCode::NetworkException))
    };
    targets.iter().map(result_of).collect()
}

fn list_offsets_request(me: BrokerId, targets: &[EffectTarget], timestamp: i64) -> ListOffsetsRequest {
    let mut by_topic: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for target in targets {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(target.replica.id.partition)
            .with_current_leader_epoch(target.leader_epoch.0)
            .with_timestamp(timestamp);
        by_topic.entry(&target.replica.topic).or_default().push(partition);
    }
    let topics = by_topic.into_iter().map(|(name, partitions)| {
        ListOffsetsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.to_owned())))
            .with_partitions(partitions)
    });
    ListOffsetsRequest::default().with_replica_id(WireBrokerId(me.0)).with_topics(topics.collect())
}
