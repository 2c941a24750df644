//! Produce (key 0): validates and appends batches, then waits as `acks` requires.
//!
//! Appends happen in request order. The connection is paused while a request waits for its turn at a slow log
//! directory, and while a batch that opens a transaction waits for the coordinator.

use self::append::Appends;
use crate::api::Context;
use crate::api::admission::ELEMENT_BYTES;
use crate::api::leader_hint::{LeaderHint, endpoints};
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{BrokerId as WireBrokerId, ProduceResponse, TopicName};
use ottla_node::disk::DirActivity;
use ottla_node::network::{Response, STUCK_WRITE};
use ottla_protocol::StrBytes;
use ottla_protocol::produce_request::{ProduceRequest, TopicRecords};
use ottla_records::validate::ProduceError;
use ottla_replication::replicas::ProduceFailed;
use ottla_runtime::clock;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, TopicId, TopicIdPartition};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::SemaphorePermit;

mod append;
mod transaction;
mod validation;

const TOPIC_IDS_FROM: i16 = 13;
const LEADER_HINTS_FROM: i16 = 10;
const RECORD_ERRORS_FROM: i16 = 8;
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub async fn handle(context: &Context, mut request: ProduceRequest) -> Response {
    let acks = request.acks;
    // As in Kafka, the id means nothing without a transactional batch, and then needs no permission.
    if request.transactional_id.is_some() && transaction::producers(&request).next().is_none() {
        request.transactional_id = None;
    }
    if let Err(error) = check_request(context, &request) {
        return if acks == 0 {
            Response::Close
        } else {
            context.reply(refuse_all(&request, error, context.version))
        };
    }
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let slow_dir = slowest_dir(context, &request);
    let turn = match &slow_dir {
        None => None,
        Some(dir) => match context.connection.await_disk(turn_at(dir)).await {
            None => return close(context, dir),
            turn => turn,
        },
    };
    let mut appends = Appends::new(context, &request);
    for records in request.topics {
        match authorize(context, &records) {
            Ok(()) => appends.append_topic(records),
            Err(error) => appends.refuse_topic(&records, error),
        }
    }
    drop(turn);
    // The id is a slice of the request, and must not keep its records in memory during replication.
    if let Some(id) = request.transactional_id.take() {
        transaction::verify(context, &id, &mut appends).await;
    }
    if acks == 0 {
        context.waive_request_time();
        // As in Kafka, closing the connection is the only way to report a failure with acks=0.
        let mut entries = appends.topics.iter().flat_map(|topic| &topic.partition_responses);
        return if entries.any(|entry| entry.error_code != 0) { Response::Close } else { Response::None };
    }
    if appends.awaits_acknowledgement() {
        let bytes = |topic: &TopicProduceResponse| {
            topic.name.len() + topic.partition_responses.len() * ELEMENT_BYTES / 2
        };
        context.retained.set(appends.topics.iter().map(bytes).sum());
        appends.acknowledge(clock::recent() + timeout).await;
    }
    let mut response = ProduceResponse::default().with_responses(appends.topics);
    if context.version < RECORD_ERRORS_FROM {
        for entry in response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses) {
            entry.record_errors.clear();
        }
    }
    let mut entries = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    if context.version >= LEADER_HINTS_FROM && entries.any(|entry| entry.error_code != 0) {
        add_leader_hints(context, &mut response);
    }
    context.reply(response)
}

/// Waits in line for as long as the directory completes its writes.
async fn turn_at(dir: &DirActivity) -> Option<SemaphorePermit<'_>> {
    if dir.stall() >= STUCK_WRITE {
        // The pause keeps a producer without another leader from reconnecting in a tight loop.
        tokio::time::sleep(STALL_CHECK_INTERVAL).await;
        return None;
    }
    let mut turn = std::pin::pin!(dir.appends.acquire());
    loop {
        match tokio::time::timeout(STALL_CHECK_INTERVAL, &mut turn).await {
            Ok(turn) => return turn.ok(),
            Err(_) if dir.stall() >= STUCK_WRITE => return None,
            Err(_) => {}
        }
    }
}

/// The log cannot record a refusal, so the batches behind this request must not be appended either.
fn close(context: &Context, dir: &DirActivity) -> Response {
    context.connection.stop_reading();
    context.refuse_by_closing(
        ErrorCode::KafkaStorageError,
        format_args!("the log directory {} hangs", dir.path.display()),
    )
}

/// The directory in which the request's appends are most likely to occupy a thread for long.
fn slowest_dir(context: &Context, request: &ProduceRequest) -> Option<Arc<DirActivity>> {
    let replicas = &context.broker.replicas;
    replicas.dirs.all().iter().find(|dir| dir.is_slow())?;
    let targets = request.topics.iter().flat_map(|records| {
        let topic = replicas.topic_by_id(TopicId(records.topic_id)).or_else(|| replicas.topic(&records.name));
        records.partitions.iter().filter_map(move |partition| topic.as_ref()?.partition(partition.index))
    });
    let led = targets.filter(|replica| replica.lock_promptly().is_none_or(|state| state.leader().is_ok()));
    led.map(|replica| replica.dir.load_full()).filter(|dir| dir.is_slow()).max_by_key(|dir| dir.stall())
}

fn check_request(context: &Context, request: &ProduceRequest) -> Result<(), ErrorCode> {
    if let Some(id) = &request.transactional_id {
        context.authorize(Operation::Write, Resource::transactional_id(id))?;
    }
    let checked = match request.acks {
        -1..=1 => transaction::check_request(request),
        _ => Err((ErrorCode::InvalidRequiredAcks, "acks must be -1, 0 or 1")),
    };
    checked.map_err(|(error, reason)| {
        context.log_refusal(error, reason);
        error
    })
}

fn authorize(context: &Context, records: &TopicRecords) -> Result<(), ErrorCode> {
    if !context.has_authorizer() {
        Ok(())
    } else if context.version >= TOPIC_IDS_FROM {
        context.authorize_topic_id(
            &context.broker.metadata.peek(),
            Operation::Write,
            TopicId(records.topic_id),
        )
    } else {
        context.authorize_topic_name(&context.broker.metadata.peek(), Operation::Write, &records.name)
    }
}

fn refuse_all(request: &ProduceRequest, error: ErrorCode, version: i16) -> ProduceResponse {
    let topics = request.topics.iter().map(|records| refuse_topic(records, error, version));
    ProduceResponse::default().with_responses(topics.collect())
}

fn refuse_topic(records: &TopicRecords, error: ErrorCode, version: i16) -> TopicProduceResponse {
    let partitions = records.partitions.iter().map(|partition| failed(partition.index, error, None));
    topic_response(records, version).with_partition_responses(partitions.collect())
}

fn topic_response(records: &TopicRecords, version: i16) -> TopicProduceResponse {
    if version >= TOPIC_IDS_FROM {
        TopicProduceResponse::default().with_topic_id(records.topic_id)
    } else {
        // A slice of the request would keep all its records in memory while the response waits for the
        // replicas.
        TopicProduceResponse::default().with_name(TopicName(StrBytes::from_string(records.name.to_string())))
    }
}

fn failed(index: i32, code: ErrorCode, error: Option<&ProduceFailed>) -> PartitionProduceResponse {
    let mut entry = PartitionProduceResponse::default()
        .with_index(index)
        .with_error_code(code.code())
        .with_base_offset(-1)
        .with_log_append_time_ms(-1)
        .with_log_start_offset(-1);
    match error {
        Some(ProduceFailed::Invalid(invalid)) => {
            entry.record_errors = record_errors(invalid);
            entry.error_message = Some(StrBytes::from_string(invalid.to_string()));
        }
        Some(
            other @ (ProduceFailed::Append(_)
            | ProduceFailed::Backlog
            | ProduceFailed::Closed
            | ProduceFailed::InternalTopic(_)
            | ProduceFailed::Mirrored { .. }
            | ProduceFailed::ReadOnly
            | ProduceFailed::Unverified { .. }),
        ) => {
            entry.error_message = Some(StrBytes::from_string(other.to_string()));
        }
        Some(ProduceFailed::Refused(_)) | None => {}
    }
    entry
}

fn record_errors(error: &ProduceError) -> Vec<BatchIndexAndErrorMessage> {
    let errors = error.record_errors().iter();
    errors
        .map(|error| {
            BatchIndexAndErrorMessage::default()
                .with_batch_index(error.index)
                .with_batch_index_error_message(Some(StrBytes::from_string(error.message.clone())))
        })
        .collect()
}

/// Adds the current leaders, which saves the producer a Metadata request (KIP-951).
fn add_leader_hints(context: &Context, response: &mut ProduceResponse) {
    let image = context.broker.metadata.peek();
    let mut leaders = Vec::new();
    for topic in &mut response.responses {
        for entry in &mut topic.partition_responses {
            let error = ErrorCode::from_code(entry.error_code);
            if !LeaderHint::accompanies(error) {
                continue;
            }
            let topic_id = image.topic_id(&topic.name).unwrap_or(TopicId(topic.topic_id));
            let id = TopicIdPartition { topic_id, partition: entry.index };
            let Some(hint) = LeaderHint::of(context, &image, id, error) else { continue };
            entry.current_leader = LeaderIdAndEpoch::default()
                .with_leader_id(WireBrokerId(hint.leader.0))
                .with_leader_epoch(hint.leader_epoch.0);
            leaders.push(hint.leader);
        }
    }
    for endpoint in endpoints(context, &image, leaders) {
        response.node_endpoints.push(
            NodeEndpoint::default()
                .with_node_id(WireBrokerId(endpoint.node_id))
                .with_host(endpoint.host)
                .with_port(endpoint.port)
                .with_rack(endpoint.rack),
        );
    }
}
