//! The Fetch and ListOffsets requests that a follower sends.

use super::{FetcherContext, wire};
use crate::replicas::Partition;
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
use ottla_core::replication::LeaderOffsets;
use ottla_protocol::{RequestBody, StrBytes};
use ottla_types::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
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
        ..ClientOptions::default()
    };
    let attempt = context.peers.open(leader, &options).await.map_err(|error| error.to_string());
    outage.record(leader, &address, &attempt);
    attempt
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
        .with_max_bytes(context.response_max_bytes)
}

/// Looks up the leader's log start and log end offsets.
pub async fn leader_offsets(
    context: &FetcherContext,
    connection: &Connection,
    replica: &Partition,
    epoch: LeaderEpoch,
) -> Result<LeaderOffsets, ErrorCode> {
    let log_start_offset = offset(context, connection, replica, epoch, EARLIEST).await?;
    let log_end_offset = offset(context, connection, replica, epoch, LATEST).await?;
    Ok(LeaderOffsets { log_start_offset, log_end_offset })
}

async fn offset(
    context: &FetcherContext,
    connection: &Connection,
    replica: &Partition,
    epoch: LeaderEpoch,
    timestamp: i64,
) -> Result<Offset, ErrorCode> {
    let requested = ListOffsetsPartition::default()
        .with_partition_index(replica.id.partition)
        .with_current_leader_epoch(epoch.0)
        .with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(StrBytes::from_string(replica.topic.to_string())))
        .with_partitions(vec![requested]);
    let request =
        ListOffsetsRequest::default().with_replica_id(WireBrokerId(context.me.0)).with_topics(vec![topic]);
    let body = RequestBody::ListOffsets(request);
    let lost = |_: ClientError| ErrorCode::NetworkException;
    let mut response =
        connection.exchange(&body, LIST_OFFSETS_VERSION, context.socket_timeout).await.map_err(lost)?;
    let response = ListOffsetsResponse::decode(&mut response, LIST_OFFSETS_VERSION)
        .map_err(|_| ErrorCode::NetworkException)?;
    let found = response.topics.first().and_then(|topic| topic.partitions.first());
    let found = found.ok_or(ErrorCode::NetworkException)?;
    match ErrorCode::from_code(found.error_code) {
        ErrorCode::None => Ok(found.offset),
        error => Err(error),
    }
}
