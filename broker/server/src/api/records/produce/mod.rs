//! Produce (key 0): validates and appends batches, then waits as `acks` requires.
//!
//! All appends happen in request order before the first suspension.

use crate::api::Context;
use crate::api::admission::ELEMENT_BYTES;
use crate::membership::isolation::Isolation;
use crate::network::Response;
use crate::replicas::{AppendInfo, AppendOptions, Partition, ProduceFailed, Topic, Wait};
use bytes::Bytes;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{BrokerId as WireBrokerId, ProduceResponse, TopicName};
use ottla_protocol::StrBytes;
use ottla_protocol::produce_request::{PartitionRecords, ProduceRequest, TopicRecords};
use ottla_records::Compression;
use ottla_records::validate::{self, ProduceError};
use ottla_storage::{AppendError, AppendOrigin, Verification};
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, TopicId, TopicIdPartition, is_internal_topic};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;

mod validation;

const TOPIC_IDS_FROM: i16 = 13;
const ZSTD_FROM: i16 = 7;
const LEADER_HINTS_FROM: i16 = 10;
const RECORD_ERRORS_FROM: i16 = 8;

/// An append that awaits acknowledgement, with its indexes in the response.
struct PendingAppend {
    topic: usize,
    partition: usize,
    replica: Arc<Partition>,
    wait: Wait,
}

pub async fn handle(context: &Context, request: ProduceRequest) -> Response {
    let acks = request.acks;
    if let Some(id) = &request.transactional_id
        && let Err(error) = context.authorize(Operation::Write, Resource::transactional_id(id))
    {
        return if acks == 0 {
            Response::Close
        } else {
            context.reply(&refuse_all(&request, error, context.version))
        };
    }
    if let Some(error) = request_error(&request) {
        context.log_refusal(error, "acks must be -1, 0 or 1, and transactions are not supported");
        return context.reply(&refuse_all(&request, error, context.version));
    }
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let mut waiting = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for records in request.topics {
        let topic = match authorize(context, &records) {
            Ok(()) => append_topic(context, acks, records, topics.len(), &mut waiting),
            Err(error) => refuse_topic(&records, error, context.version),
        };
        topics.push(topic);
    }
    if acks == 0 {
        context.waive_request_time();
        // As in Kafka, closing the connection is the only way to report a failure with acks=0.
        let failed =
            topics.iter().flat_map(|topic| &topic.partition_responses).any(|entry| entry.error_code != 0);
        return if failed { Response::Close } else { Response::None };
    }
    if !waiting.is_empty() {
        context.retained.set(
            topics
                .iter()
                .map(|topic| topic.name.len() + topic.partition_responses.len() * ELEMENT_BYTES / 2)
                .sum(),
        );
        wait_for_all(Instant::now() + timeout, waiting, &mut topics).await;
    }
    let mut response = ProduceResponse::default().with_responses(topics);
    if context.version < RECORD_ERRORS_FROM {
        for entry in response.responses.iter_mut().flat_map(|topic| &mut topic.partition_responses) {
            entry.record_errors.clear();
        }
    }
    if context.version >= LEADER_HINTS_FROM {
        add_leader_hints(context, &mut response);
    }
    context.reply(&response)
}

fn request_error(request: &ProduceRequest) -> Option<ErrorCode> {
    if !(-1..=1).contains(&request.acks) {
        Some(ErrorCode::InvalidRequiredAcks)
    } else if request.transactional_id.is_some() {
        // Transactions are unsupported, so no transactional record may reach a log.
        Some(ErrorCode::UnsupportedVersion)
    } else {
        None
    }
}

fn authorize(context: &Context, records: &TopicRecords) -> Result<(), ErrorCode> {
    if !context.has_authorizer() {
        Ok(())
    } else if context.version >= TOPIC_IDS_FROM {
        context.authorize_topic_id(&context.image(), Operation::Write, TopicId(records.topic_id))
    } else {
        context.authorize_topic_name(&context.image(), Operation::Write, &records.name)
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

fn append_topic(
    context: &Context,
    acks: i16,
    records: TopicRecords,
    topic_index: usize,
    waiting: &mut Vec<PendingAppend>,
) -> TopicProduceResponse {
    let replicas = &context.broker.replicas;
    let by_id = context.version >= TOPIC_IDS_FROM;
    let topic =
        if by_id { replicas.topic_by_id(TopicId(records.topic_id)) } else { replicas.topic(&records.name) };
    let mut response = topic_response(&records, context.version);
    for partition in records.partitions {
        let index = partition.index;
        let replica = topic.as_ref().and_then(|topic| topic.partition(index));
        let entry = match (&topic, replica) {
            (Some(topic), Some(replica)) => {
                let Appended { entry, wait } = append_partition(context, acks, topic, &replica, partition);
                if let Some(wait) = wait {
                    let partition = response.partition_responses.len();
                    waiting.push(PendingAppend { topic: topic_index, partition, replica, wait });
                }
                entry
            }
            _ => {
                let missing = if by_id {
                    context.replica_by_id(&context.image(), TopicId(records.topic_id), index)
                } else {
                    context.replica(&records.name, index)
                };
                // The replica may have been created since the first lookup; the client retries.
                failed(index, missing.err().unwrap_or(ErrorCode::NotLeaderOrFollower), None)
            }
        };
        response.partition_responses.push(entry);
    }
    response
}

struct Appended {
    entry: PartitionProduceResponse,
    wait: Option<Wait>,
}

fn append_partition(
    context: &Context,
    acks: i16,
    topic: &Topic,
    replica: &Arc<Partition>,
    records: PartitionRecords,
) -> Appended {
    let index = records.index;
    let broker = &context.broker;
    let refusal = (broker.registration.isolation.is_isolated() && replica.has_other_isr_members())
        .then_some(Isolation::REFUSAL);
    let bytes = records.records.unwrap_or_default();
    let size = bytes.len() as u64;
    topic.metrics.produce_requests.fetch_add(1, Relaxed);
    match validate_and_append(topic, replica, acks, refusal, bytes, context) {
        Ok((produced, record_count)) => {
            topic.metrics.messages_in.fetch_add(record_count, Relaxed);
            topic.metrics.bytes_in.fetch_add(size, Relaxed);
            let entry = PartitionProduceResponse::default()
                .with_index(index)
                .with_base_offset(produced.base_offset)
                .with_log_append_time_ms(produced.log_append_time)
                .with_log_start_offset(produced.log_start_offset);
            let wait = (!matches!(produced.wait, Wait::Nothing)).then_some(produced.wait);
            Appended { entry, wait }
        }
        Err(error) => {
            report_failure(context, topic, replica, &error, size);
            let mut entry = failed(index, error.code(), Some(&error));
            if error.code() == ErrorCode::NotEnoughReplicas
                && let Ok(leader) = replica.lock().leader()
            {
                let (isr, required) = (leader.isr().len(), leader.required_in_sync());
                let message = format!(
                    "only {isr} of the {required} replicas that min.insync.replicas requires are in sync"
                );
                entry.error_message = Some(StrBytes::from_string(message));
            }
            Appended { entry, wait: None }
        }
    }
}

fn report_failure(context: &Context, topic: &Topic, replica: &Partition, error: &ProduceFailed, bytes: u64) {
    let code = error.code();
    // A leader change is routine, and Kafka does not count it in FailedProduceRequestsPerSec either.
    if code == ErrorCode::NotLeaderOrFollower {
        return;
    }
    let is_invalid = matches!(error, ProduceFailed::Invalid(_));
    topic.metrics.failed_produce_requests.fetch_add(1, Relaxed);
    topic.metrics.bytes_rejected.fetch_add(bytes, Relaxed);
    topic.metrics.invalid_batches.fetch_add(is_invalid.into(), Relaxed);
    if matches!(error, ProduceFailed::Append(AppendError::DiskFull { .. })) {
        context.broker.registration.report_disk_full();
    } else if is_invalid
        || code == ErrorCode::KafkaStorageError
        || !code.is_retriable() && code != ErrorCode::OutOfOrderSequenceNumber
    {
        context.log_refusal(code, format_args!("{replica}: {error}"));
    }
}

fn validate_and_append(
    topic: &Topic,
    replica: &Arc<Partition>,
    acks: i16,
    refusal: Option<ErrorCode>,
    records: Bytes,
    context: &Context,
) -> Result<(AppendInfo, u64), ProduceFailed> {
    if is_internal_topic(&replica.topic) {
        return Err(ProduceFailed::InternalTopic(replica.topic.to_string()));
    }
    let now = context.broker.clock.now();
    let batch = validate::sole_batch(&records)?;
    if let Some(code) = refusal {
        return Err(replica.refuse(&batch.header, code, now));
    }
    let compression = batch.header.compression();
    if compression == Compression::Zstd && context.version < ZSTD_FROM {
        return Err(ProduceFailed::Refused(ErrorCode::UnsupportedCompressionType));
    }
    if batch.header.is_transactional() {
        return Err(ProduceFailed::Refused(ErrorCode::InvalidTxnState));
    }
    let settings = topic.settings.load();
    let validated = validation::check(context, &batch, &settings.produce_rules(now.wall_ms), now.now_ms)
        .ok_or_else(|| replica.refuse(&batch.header, ErrorCode::RequestTimedOut, now))??;
    if validated.was_rewritten() {
        topic.metrics.produce_conversions.fetch_add(1, Relaxed);
    }
    let record_count = u64::try_from(batch.header.record_count).unwrap_or(0);
    let options =
        AppendOptions { acks, origin: AppendOrigin::Client, verification: Verification::Required(None) };
    Ok((replica.produce(&validated, options, now)?, record_count))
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
        Some(other @ (ProduceFailed::Append(_) | ProduceFailed::InternalTopic(_))) => {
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

async fn wait_for_all(deadline: Instant, waiting: Vec<PendingAppend>, topics: &mut [TopicProduceResponse]) {
    for PendingAppend { topic, partition, replica, wait } in waiting {
        let result = match wait {
            Wait::Nothing => Ok(()),
            Wait::Failed(error) => Err(error),
            Wait::Flushed(receiver) => wait_until(deadline, receiver).await,
            Wait::Committed(receiver, ack) => match wait_until(deadline, receiver).await {
                Ok(()) => replica.check_ack(ack),
                Err(error) => Err(error),
            },
        };
        if let Err(code) = result {
            let entry = &mut topics[topic].partition_responses[partition];
            *entry = failed(entry.index, code, None);
        }
    }
}

async fn wait_until(
    deadline: Instant,
    receiver: tokio::sync::oneshot::Receiver<Result<(), ErrorCode>>,
) -> Result<(), ErrorCode> {
    match tokio::time::timeout_at(deadline, receiver).await {
        Ok(Ok(result)) => result,
        // The replica was dropped during the wait.
        Ok(Err(_)) => Err(ErrorCode::NotLeaderOrFollower),
        Err(_) => Err(ErrorCode::RequestTimedOut),
    }
}

/// Adds the current leaders, which saves the producer a Metadata request (KIP-951).
fn add_leader_hints(context: &Context, response: &mut ProduceResponse) {
    let image = context.image();
    let mut leaders = Vec::new();
    for topic in &mut response.responses {
        for entry in &mut topic.partition_responses {
            if entry.error_code != ErrorCode::NotLeaderOrFollower.code() {
                continue;
            }
            let id = match image.topic_id(&topic.name) {
                Some(id) => id,
                None => TopicId(topic.topic_id),
            };
            let Some(partition) = image.partition(TopicIdPartition { topic_id: id, partition: entry.index })
            else {
                continue;
            };
            entry.current_leader = LeaderIdAndEpoch::default()
                .with_leader_id(WireBrokerId(partition.leader.0))
                .with_leader_epoch(partition.leader_epoch.0);
            leaders.push(partition.leader);
        }
    }
    leaders.sort_unstable();
    leaders.dedup();
    for leader in leaders {
        if let Some(broker) = image.broker(leader)
            && let Some(endpoint) = broker.endpoint(&context.listener)
        {
            response.node_endpoints.push(
                NodeEndpoint::default()
                    .with_node_id(WireBrokerId(leader.0))
                    .with_host(StrBytes::from_string(endpoint.host.clone()))
                    .with_port(i32::try_from(endpoint.port).unwrap_or_default())
                    .with_rack(broker.rack.clone().map(StrBytes::from_string)),
            );
        }
    }
}
