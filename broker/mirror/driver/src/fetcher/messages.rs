//! Translates between a fetch session and Kafka's messages, in any version that a source may need.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, TopicName, fetch_response};
use ottla_protocol::fetch_response::PartitionData;
use ottla_replication_core::fetch_session::{self, SessionRequest};
use ottla_replication_core::{EpochEnd, FetchResult};
use ottla_types::{ErrorCode, LeaderEpoch, TimestampMs, TopicId, TopicIdPartition};

/// `identify` returns the name and the id by which the receiver knows a topic.
pub fn session_request(
    request: &SessionRequest<TopicIdPartition>,
    identify: impl Fn(TopicId) -> (TopicName, TopicId),
) -> FetchRequest {
    let topics = request.partitions.chunk_by(|a, b| a.0.topic_id == b.0.topic_id).map(|topic| {
        let (name, id) = identify(topic[0].0.topic_id);
        FetchTopic::default()
            .with_topic(name)
            .with_topic_id(id.0)
            .with_partitions(topic.iter().map(partition).collect())
    });
    let forgotten = request.forgotten.chunk_by(|a, b| a.topic_id == b.topic_id).map(|topic| {
        let ((name, id), partitions) = (identify(topic[0].topic_id), topic.iter().map(|it| it.partition));
        ForgottenTopic::default().with_topic(name).with_topic_id(id.0).with_partitions(partitions.collect())
    });
    FetchRequest::default()
        .with_session_id(request.header.id)
        .with_session_epoch(request.header.epoch)
        .with_topics(topics.collect())
        .with_forgotten_topics_data(forgotten.collect())
}

pub fn arrival_ms(data: &fetch_response::PartitionData) -> Option<TimestampMs> {
    let field = data.unknown_tagged_fields.get(&PartitionData::ARRIVAL_TAG)?;
    field[..].try_into().ok().map(i64::from_be_bytes)
}

fn partition((id, want): &(TopicIdPartition, fetch_session::FetchPartition)) -> FetchPartition {
    FetchPartition::default()
        .with_partition(id.partition)
        .with_current_leader_epoch(want.current_leader_epoch.0)
        .with_fetch_offset(want.fetch_offset)
        .with_last_fetched_epoch(want.last_fetched_epoch.0)
        .with_log_start_offset(want.log_start_offset)
        .with_partition_max_bytes(want.max_bytes)
}

pub fn fetch_result(data: &fetch_response::PartitionData) -> FetchResult {
    let (epoch, end_offset) = (LeaderEpoch(data.diverging_epoch.epoch), data.diverging_epoch.end_offset);
    let purged = data.unknown_tagged_fields.get(&PartitionData::PURGED_OFFSET_TAG);
    FetchResult {
        error: ErrorCode::from_code(data.error_code),
        high_watermark: data.high_watermark,
        log_start_offset: data.log_start_offset,
        diverging: (epoch.0 >= 0).then_some(EpochEnd { epoch, end_offset }),
        purged_offset: purged.and_then(|field| field[..].try_into().ok()).map_or(0, i64::from_be_bytes),
        records_bytes: data.records.as_ref().map_or(0, bytes::Bytes::len),
    }
}
