//! ListOffsets (key 2): looks up the earliest or latest offset, or an offset by timestamp.

use crate::api::Context;
use crate::replicas::Partition;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use ottla_core::replication::check_leader_epoch;
use ottla_storage::cache_only;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TimestampMs};
use std::collections::BTreeSet;

/// Sentinel timestamps, as defined in Kafka's `ListOffsetsRequest`.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
const UNKNOWN: i64 = -1;
const READ_COMMITTED: i8 = 1;
const LEADER_EPOCH_FROM: i16 = 4;
const OFFSET_NOT_AVAILABLE_FROM: i16 = 5;

/// Whether this request version allows the timestamp or sentinel.
fn is_supported(timestamp: i64, version: i16) -> bool {
    match timestamp {
        MAX_TIMESTAMP => version >= 7,
        EARLIEST_LOCAL => version >= 8,
        LATEST_TIERED => version >= 9,
        EARLIEST_PENDING_UPLOAD => version >= 11,
        LATEST | EARLIEST | 0.. => true,
        _ => false,
    }
}

struct ListedOffset {
    timestamp: TimestampMs,
    offset: Offset,
    leader_epoch: LeaderEpoch,
}

impl ListedOffset {
    const NONE: ListedOffset =
        ListedOffset { timestamp: UNKNOWN, offset: UNKNOWN, leader_epoch: LeaderEpoch::NONE };
}

pub fn handle(context: &Context, request: &ListOffsetsRequest) -> ListOffsetsResponse {
    let mut response = ListOffsetsResponse::default();
    for topic in &request.topics {
        let authorized = context.authorize(Operation::Describe, Resource::topic(&topic.name));
        let mut seen = BTreeSet::new();
        let mut reported = BTreeSet::new();
        let duplicated: BTreeSet<i32> = topic
            .partitions
            .iter()
            .map(|requested| requested.partition_index)
            .filter(|index| !seen.insert(*index))
            .collect();
        let once = topic.partitions.iter().filter(|requested| reported.insert(requested.partition_index));
        let partitions = once.map(|requested| {
            let found = if let Err(error) = authorized {
                Err(error)
            } else if duplicated.contains(&requested.partition_index) {
                Err(ErrorCode::InvalidRequest)
            } else {
                find(context, request, &topic.name, requested)
            };
            entry(context.version, requested, found)
        });
        let partitions = partitions.collect();
        response.topics.push(
            ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions),
        );
    }
    response
}

fn entry(
    version: i16,
    requested: &ListOffsetsPartition,
    found: Result<ListedOffset, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let entry = ListOffsetsPartitionResponse::default().with_partition_index(requested.partition_index);
    match found {
        Ok(found) => {
            let entry = entry.with_timestamp(found.timestamp).with_offset(found.offset);
            if version >= LEADER_EPOCH_FROM { entry.with_leader_epoch(found.leader_epoch.0) } else { entry }
        }
        Err(error) => entry.with_error_code(error.code()).with_timestamp(UNKNOWN).with_offset(UNKNOWN),
    }
}

fn find(
    context: &Context,
    request: &ListOffsetsRequest,
    topic: &str,
    requested: &ListOffsetsPartition,
) -> Result<ListedOffset, ErrorCode> {
    if !is_supported(requested.timestamp, context.version) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let replica = context.replica(topic, requested.partition_index)?;
    let is_consumer = request.replica_id.0 < 0;
    let committed_only = request.isolation_level == READ_COMMITTED;
    cache_only::retry(|| look_up(&replica, requested, is_consumer, committed_only)).map_err(|error| {
        match error {
            ErrorCode::OffsetNotAvailable if context.version < OFFSET_NOT_AVAILABLE_FROM => {
                ErrorCode::LeaderNotAvailable
            }
            error => error,
        }
    })
}

fn look_up(
    replica: &Partition,
    requested: &ListOffsetsPartition,
    is_consumer: bool,
    committed_only: bool,
) -> Result<ListedOffset, ErrorCode> {
    let state = replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?;
    check_leader_epoch(state.leader_epoch(), LeaderEpoch(requested.current_leader_epoch))
        .map_err(|error| error.code())?;
    let leader_epoch = state.leader()?.leader_epoch();
    let high_watermark = state.high_watermark();
    // KIP-207: a new leader's high watermark may be below an end offset that consumers have already seen.
    let end_is_known = if is_consumer { state.leader()?.latest_offset().map(drop) } else { Ok(()) };
    let mut log = state.log()?;
    let end = match (is_consumer, committed_only) {
        (false, _) => log.log_end_offset(),
        (true, false) => high_watermark,
        (true, true) => log.last_stable_offset(high_watermark),
    };
    let at =
        |offset: Offset, epoch: LeaderEpoch| ListedOffset { timestamp: UNKNOWN, offset, leader_epoch: epoch };
    let storage_error = |error: ottla_storage::ReadError| {
        if !cache_only::has_missed() {
            tracing::error!(%error, %replica, "looking up a timestamp failed");
        }
        error.code()
    };
    let found = match requested.timestamp {
        LATEST => return end_is_known.map(|()| at(end, leader_epoch)),
        EARLIEST | EARLIEST_LOCAL => {
            let start = log.log_start_offset();
            return Ok(at(start, log.epoch_at(start).unwrap_or(LeaderEpoch::NONE)));
        }
        // Ottla has no tiered storage.
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => return Ok(ListedOffset::NONE),
        MAX_TIMESTAMP => log.max_timestamp_offset().map_err(storage_error)?,
        timestamp => log.offset_for_timestamp(timestamp).map_err(storage_error)?,
    };
    let found = found.filter(|found| found.offset < end).map(|found| ListedOffset {
        timestamp: found.timestamp,
        offset: found.offset,
        leader_epoch: log.epoch_at(found.offset).unwrap_or(LeaderEpoch::NONE),
    });
    found.map_or(end_is_known.map(|()| ListedOffset::NONE), Ok)
}
