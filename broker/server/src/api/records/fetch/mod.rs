//! Fetch (key 1): resolves the fetch session (KIP-227), reads, and responds with records or their file ranges.

mod consumer;
mod follower;

use crate::api::Context;
use crate::api::leader_hint::{LeaderHint, endpoints};
use crate::network::{Part, Response};
use crate::replicas::fetch::FetchLimits;
use crate::replicas::read::{ReadRequest, ReadResult, Reader};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::FetchTopic;
use ottla_core::fetch_session::{
    Context as SessionContext, FetchClient, FetchPartition, NO_SESSION, OpenResult, PartitionKey,
    PartitionResponse, SessionHeader, TopicRef,
};
use ottla_core::metadata::Image;
use ottla_protocol::StrBytes;
use ottla_protocol::fetch_response;
use ottla_protocol::fetch_response::{
    AbortedTransaction, EpochEnd, FetchResponse, LeaderAndEpoch, PartitionData, Records, TopicData, encode,
};
use ottla_types::limits::TOPIC_NAME_CHARS;
use ottla_types::{BrokerId, ErrorCode, LeaderEpoch, TopicId, TopicIdPartition};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;

const SESSIONS_FROM: i16 = 7;
const LEADER_HINTS_FROM: i16 = 12;
const TOPIC_IDS_FROM: i16 = 13;
const NODE_ENDPOINTS_FROM: i16 = 16;
const READ_COMMITTED: i8 = 1;

pub async fn handle(context: &Context, request: FetchRequest) -> Response {
    let reader = match follower::reader_of(context, &request) {
        Ok(reader) => reader,
        Err(error) => return follower::refuse(context, &request, error),
    };
    if request.topics.iter().any(|topic| topic.topic.len() > TOPIC_NAME_CHARS) {
        // A session would keep these names, and is limited only by its number of partitions.
        return follower::refuse(context, &request, ErrorCode::UnknownTopicOrPartition);
    }
    let header = match context.version {
        SESSIONS_FROM.. => SessionHeader { id: request.session_id, epoch: request.session_epoch },
        _ => SessionHeader::LEGACY,
    };
    let requested: Vec<_>;
    let opened = {
        let (requested_partitions, forgotten) = requested_partitions(&request, context.version);
        requested = requested_partitions.iter().map(|(key, _)| key.clone()).collect();
        let kind = FetchClient {
            uses_topic_ids: context.version >= TOPIC_IDS_FROM,
            is_follower: matches!(reader, Reader::Follower { .. }),
        };
        let now = context.broker.clock.now_ms();
        context.broker.fetch_sessions.lock().open(now, header, kind, requested_partitions, &forgotten)
    };
    let mut session = match opened {
        OpenResult::Refused(error) => {
            let refusal = FetchResponse { error_code: error.code(), ..FetchResponse::default() };
            return send(context, refusal, Vec::new());
        }
        OpenResult::Context(session) => OpenSession { context, session: Some(session) },
    };
    let (keys, results) = match reader {
        Reader::Follower { broker, epoch } => {
            let requested = requested.iter().filter_map(id_of).collect();
            let follower = follower::FollowerRequest { broker, epoch, is_full: header.is_full(), requested };
            follower::read(context, &request, session.get(), follower).await
        }
        Reader::Consumer | Reader::CommittedConsumer => {
            consumer::read(context, &request, session.get(), &requested, reader).await
        }
    };
    if !context.charge_fetch(|| results.iter().map(ReadResult::bytes).sum()) {
        // An empty response cannot start a session, because it would have to list every partition.
        let session_id = if header.is_full() { NO_SESSION } else { session.finish() };
        return send(context, FetchResponse { session_id, ..FetchResponse::default() }, Vec::new());
    }
    let (response, slices) = build_response(context, session, reader, &keys, results);
    send(context, response, slices)
}

/// A session checked out of the cache. It is abandoned if the request is cancelled.
struct OpenSession<'a> {
    context: &'a Context,
    session: Option<SessionContext>,
}

impl OpenSession<'_> {
    fn get(&mut self) -> &mut SessionContext {
        match &mut self.session {
            Some(session) => session,
            None => unreachable!("the session is taken only at the end"),
        }
    }

    fn finish(mut self) -> i32 {
        let now = self.context.broker.clock.now_ms();
        self.session
            .take()
            .map_or(0, |session| self.context.broker.fetch_sessions.lock().finish(now, session))
    }
}

impl Drop for OpenSession<'_> {
    fn drop(&mut self) {
        if let Some(session) = self.session.take() {
            self.context.broker.fetch_sessions.lock().abandon(session);
        }
    }
}

type RequestedPartitions = Vec<(PartitionKey, FetchPartition)>;

fn requested_partitions(request: &FetchRequest, version: i16) -> (RequestedPartitions, Vec<PartitionKey>) {
    let by_id = version >= TOPIC_IDS_FROM;
    let topic_ref = |name: &str, id| {
        if by_id { TopicRef::Id(TopicId(id)) } else { TopicRef::Name(Arc::from(name)) }
    };
    let mut requested_partitions = Vec::new();
    for FetchTopic { topic, topic_id, partitions, .. } in &request.topics {
        let topic = topic_ref(topic, *topic_id);
        for entry in partitions {
            let position = FetchPartition {
                fetch_offset: entry.fetch_offset,
                log_start_offset: entry.log_start_offset,
                max_bytes: entry.partition_max_bytes,
                current_leader_epoch: LeaderEpoch(entry.current_leader_epoch),
                last_fetched_epoch: LeaderEpoch(entry.last_fetched_epoch),
            };
            requested_partitions
                .push((PartitionKey { topic: topic.clone(), partition: entry.partition }, position));
        }
    }
    let forgotten = request.forgotten_topics_data.iter().flat_map(|forgotten| {
        let topic = topic_ref(&forgotten.topic, forgotten.topic_id);
        forgotten.partitions.iter().map(move |&partition| PartitionKey { topic: topic.clone(), partition })
    });
    (requested_partitions, forgotten.collect())
}

/// A partition's key and its index in the session.
type SessionEntry = (usize, PartitionKey);

fn id_of(key: &PartitionKey) -> Option<TopicIdPartition> {
    match key.topic {
        TopicRef::Id(topic_id) => Some(TopicIdPartition { topic_id, partition: key.partition }),
        TopicRef::Name(_) => None,
    }
}

fn read_request(reader: Reader, position: &FetchPartition, any_replica: bool) -> ReadRequest {
    ReadRequest {
        reader,
        fetch_offset: position.fetch_offset,
        max_bytes: u64::try_from(position.max_bytes).unwrap_or(0),
        min_one_batch: true,
        current_leader_epoch: position.current_leader_epoch,
        last_fetched_epoch: position.last_fetched_epoch,
        log_start_offset: position.log_start_offset,
        any_replica,
    }
}

fn limits(context: &Context, request: &FetchRequest, nothing_to_read: bool) -> FetchLimits {
    let broker_max = context.broker.config.fetch_max_bytes.min(context.max_fetch_bytes());
    let wait = u64::try_from(request.max_wait_ms).unwrap_or(0);
    // Responding immediately to an empty fetch would make the client spin.
    let min_bytes = if nothing_to_read { 1 } else { u64::try_from(request.min_bytes).unwrap_or(0) };
    let max_bytes = u64::try_from(request.max_bytes).unwrap_or(0).min(broker_max);
    FetchLimits {
        min_bytes: min_bytes.min(max_bytes),
        max_bytes,
        deadline: Instant::now() + Duration::from_millis(wait),
    }
}

fn build_response(
    context: &Context,
    mut session: OpenSession<'_>,
    reader: Reader,
    keys: &[SessionEntry],
    results: Vec<ReadResult>,
) -> (FetchResponse, Vec<Part>) {
    let image = context.image();
    let mut response = FetchResponse::default();
    let mut slices = Vec::new();
    let mut leaders = Vec::new();
    for ((index, key), result) in keys.iter().zip(results) {
        let leader = current_leader(context, &image, key, result.error);
        let summary = PartitionResponse {
            has_records: result.slice.is_some(),
            high_watermark: result.high_watermark,
            log_start_offset: result.log_start_offset,
            has_redirect: result.diverging.is_some() || leader.is_some() || !result.preferred.is_none(),
            error: result.error,
        };
        let must_respond =
            session.session.as_mut().is_none_or(|session| session.must_respond(*index, &summary));
        if !must_respond {
            continue;
        }
        leaders.extend(leader.map(|leader| BrokerId(leader.leader_id)));
        let data = partition_data(key.partition, reader, leader, &result);
        count(context, reader, &key.topic, &result);
        slices.extend(result.records.map(Part::Bytes).or(result.slice.map(Part::File)));
        topic_of(&mut response.topics, &key.topic).partitions.push(data);
    }
    if context.version >= NODE_ENDPOINTS_FROM {
        response.node_endpoints = endpoints(context, &image, leaders);
    }
    response.session_id = session.finish();
    (response, slices)
}

/// Counts one partition of a response. Idle partitions of a session are not in it, and cost nothing here.
fn count(context: &Context, reader: Reader, topic: &TopicRef, result: &ReadResult) {
    let replicas = &context.broker.replicas;
    replicas.fetched.count(result);
    let topic = match topic {
        TopicRef::Id(id) => replicas.topic_by_id(*id),
        TopicRef::Name(name) => replicas.topic(name),
    };
    let Some(metrics) = topic.as_ref().map(|topic| &topic.metrics) else { return };
    metrics.fetch_requests.fetch_add(1, Relaxed);
    match (result.error, reader) {
        (ErrorCode::None, Reader::Follower { .. }) => {
            metrics.replication_bytes_out.fetch_add(result.bytes(), Relaxed)
        }
        (ErrorCode::None, _) => metrics.bytes_out.fetch_add(result.bytes(), Relaxed),
        (
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch,
            _,
        ) => return,
        _ => metrics.failed_fetch_requests.fetch_add(1, Relaxed),
    };
}

fn topic_of<'a>(topics: &'a mut Vec<TopicData>, topic: &TopicRef) -> &'a mut TopicData {
    let is_same = |data: &TopicData| match topic {
        TopicRef::Id(id) => data.topic_id == id.0,
        TopicRef::Name(name) => *data.name == **name,
    };
    if !topics.last().is_some_and(is_same) {
        topics.push(match topic {
            TopicRef::Id(id) => TopicData { topic_id: id.0, ..TopicData::default() },
            TopicRef::Name(name) => {
                TopicData { name: StrBytes::from_string(name.to_string()), ..TopicData::default() }
            }
        });
    }
    match topics.last_mut() {
        Some(last) => last,
        None => unreachable!("one was pushed"),
    }
}

fn partition_data(
    index: i32,
    reader: Reader,
    current_leader: Option<LeaderAndEpoch>,
    result: &ReadResult,
) -> PartitionData {
    let bytes = result.bytes();
    let aborted = result.aborted.iter().map(|aborted| AbortedTransaction {
        producer_id: aborted.producer_id.0,
        first_offset: aborted.first_offset,
    });
    PartitionData {
        high_watermark: result.high_watermark,
        last_stable_offset: result.last_stable_offset,
        log_start_offset: result.log_start_offset,
        aborted_transactions: (reader == Reader::CommittedConsumer).then(|| aborted.collect()),
        diverging_epoch: result
            .diverging
            .map(|end| EpochEnd { epoch: end.epoch.0, end_offset: end.end_offset }),
        current_leader,
        replicated: result.replicated.filter(|_| matches!(reader, Reader::Follower { .. })),
        purged_offset: result.purged_offset.filter(|_| matches!(reader, Reader::Follower { .. })),
        preferred_read_replica: result.preferred.0,
        records: match usize::try_from(bytes) {
            Ok(bytes) if bytes > 0 => Records::Hole { bytes },
            _ => Records::Empty,
        },
        ..PartitionData::empty(index, result.error)
    }
}

/// The leader hint that accompanies a leadership error (KIP-951).
fn current_leader(
    context: &Context,
    image: &Image,
    key: &PartitionKey,
    error: ErrorCode,
) -> Option<LeaderAndEpoch> {
    if !LeaderHint::accompanies(error) || context.version < LEADER_HINTS_FROM {
        return None;
    }
    let topic_id = match &key.topic {
        TopicRef::Id(id) => *id,
        TopicRef::Name(name) => image.topic_id(name)?,
    };
    let hint =
        LeaderHint::of(context, image, TopicIdPartition { topic_id, partition: key.partition }, error)?;
    Some(LeaderAndEpoch { leader_id: hint.leader.0, leader_epoch: hint.leader_epoch.0 })
}

/// Encodes the response and fills its record holes with `slices`, in order.
fn send(context: &Context, mut response: FetchResponse, slices: Vec<Part>) -> Response {
    response.throttle_time_ms = context.throttle_time_ms();
    context.count_error(response.error_code);
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.for_each(|partition| context.count_error(partition.error_code));
    let parts = match encode(&response, context.version, context.correlation_id) {
        Ok(parts) => parts,
        Err(error) => {
            tracing::error!(%error, client = context.client_id, "cannot encode the Fetch response; closing the connection");
            return Response::Close;
        }
    };
    let mut slices = slices.into_iter();
    let parts = parts.into_iter().filter_map(|part| match part {
        fetch_response::Part::Bytes(bytes) => Some(Part::Bytes(bytes)),
        fetch_response::Part::Hole { .. } => slices.next(),
    });
    Response::Parts(parts.collect())
}
