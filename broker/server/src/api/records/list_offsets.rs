//! ListOffsets (key 2): looks up the earliest or latest offset, or an offset by timestamp.

use crate::api::Context;
use futures::{StreamExt, stream};
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::remote::{RemoteRange, TimeQuery};
use ottla_replication_core::check_leader_epoch;
use ottla_storage::{Log, TimestampOffset, cache_only};
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TimestampMs, broker_key};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Sentinel timestamps, as defined in Kafka's `ListOffsetsRequest`.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
const UNKNOWN: i64 = -1;
const READ_COMMITTED: i8 = 1;
const CONCURRENT_SEARCHES: usize = 16;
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

/// A search of the bucket. If it finds a record, that replaces the answer from the local log.
struct RemoteSearch {
    replica: Arc<Partition>,
    range: RemoteRange,
    query: RemoteQuery,
}

enum RemoteQuery {
    LogStart,
    Time(TimeQuery),
}

impl RemoteSearch {
    async fn run(self) -> Result<Option<TimestampOffset>, ErrorCode> {
        match self.query {
            RemoteQuery::LogStart => Ok(self.replica.remote_log_start(self.range.stamp).await),
            RemoteQuery::Time(query) => self.replica.find_remote(self.range, query).await,
        }
    }
}

/// The local logs are read before the first wait, so requests that need no bucket are answered in order.
pub async fn handle(context: &Context, request: &ListOffsetsRequest) -> ListOffsetsResponse {
    let mut searches = Vec::new();
    let mut response = answer_locally(context, request, &mut searches);
    if searches.is_empty() {
        return response;
    }
    let config = &context.broker.config;
    let max_ms: u64 = context.image().broker_config(
        broker_key!("remote.list.offsets.request.timeout.ms"),
        config.node_id,
        &config.static_settings,
    );
    let wanted_ms = if request.timeout_ms > 0 { request.timeout_ms } else { i32::MAX };
    let deadline = Instant::now() + Duration::from_millis(max_ms.min(wanted_ms.unsigned_abs().into()));
    let run = |(place, search): ((usize, usize), RemoteSearch)| async move {
        if Instant::now() >= deadline {
            return (place, Err(ErrorCode::RequestTimedOut));
        }
        let found = timeout_at(deadline, search.run()).await;
        (place, found.unwrap_or(Err(ErrorCode::RequestTimedOut)))
    };
    let mut results = stream::iter(searches).map(run).buffer_unordered(CONCURRENT_SEARCHES).boxed();
    while let Some(((topic, partition), result)) = results.next().await {
        let Some(found) = result.transpose() else { continue };
        let answer = &mut response.topics[topic].partitions[partition];
        let listed = found.map(|found| ListedOffset {
            timestamp: found.timestamp,
            offset: found.offset,
            leader_epoch: found.leader_epoch,
        });
        *answer = entry(context.version, answer.partition_index, listed);
    }
    response
}

/// Adds each search that is still needed to `searches`, with the indexes of its topic and partition in the response.
fn answer_locally(
    context: &Context,
    request: &ListOffsetsRequest,
    searches: &mut Vec<((usize, usize), RemoteSearch)>,
) -> ListOffsetsResponse {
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
        let partitions = once.enumerate().map(|(index, requested)| {
            let mut search = None;
            let found = if let Err(error) = authorized {
                Err(error)
            } else if duplicated.contains(&requested.partition_index) {
                Err(ErrorCode::InvalidRequest)
            } else {
                find(context, request, &topic.name, requested, &mut search)
            };
            searches.extend(search.map(|search| ((response.topics.len(), index), search)));
            entry(context.version, requested.partition_index, found)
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
    partition: i32,
    found: Result<ListedOffset, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let entry = ListOffsetsPartitionResponse::default().with_partition_index(partition);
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
    search: &mut Option<RemoteSearch>,
) -> Result<ListedOffset, ErrorCode> {
    if !is_supported(requested.timestamp, context.version) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let replica = context.replica(topic, requested.partition_index)?;
    let is_consumer = request.replica_id.0 < 0;
    let committed_only = request.isolation_level == READ_COMMITTED;
    cache_only::retry(|| look_up(&replica, requested, is_consumer, committed_only, search)).map_err(|error| {
        match error {
            ErrorCode::OffsetNotAvailable if context.version < OFFSET_NOT_AVAILABLE_FROM => {
                ErrorCode::LeaderNotAvailable
            }
            error => error,
        }
    })
}

fn look_up(
    replica: &Arc<Partition>,
    requested: &ListOffsetsPartition,
    is_consumer: bool,
    committed_only: bool,
    search: &mut Option<RemoteSearch>,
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
    let in_log = |offset| Ok(at(offset, log.epoch_at(offset).unwrap_or(LeaderEpoch::NONE)));
    let remote_search = |log: &Log, query: RemoteQuery| {
        state.remote_range(log, 0).map(|range| RemoteSearch { replica: replica.clone(), range, query })
    };
    let found = match requested.timestamp {
        LATEST => return end_is_known.map(|()| at(end, leader_epoch)),
        EARLIEST => {
            // A consumer that is sent to a deleted offset would skip to the end by default.
            if is_consumer && state.tier.only_reads_bucket && state.tier.has_working_bucket {
                *search = remote_search(&log, RemoteQuery::LogStart);
            }
            return in_log(log.log_start_offset());
        }
        EARLIEST_LOCAL => return in_log(log.local_start_offset()),
        LATEST_TIERED if log.tiered_end_offset() > log.log_start_offset() => {
            return in_log(log.tiered_end_offset() - 1);
        }
        EARLIEST_PENDING_UPLOAD if state.tier.id.is_some() => return in_log(log.tiered_end_offset()),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => return Ok(ListedOffset::NONE),
        MAX_TIMESTAMP => log.max_timestamp_offset().map_err(storage_error)?,
        timestamp => log.offset_for_timestamp(timestamp).map_err(storage_error)?,
    };
    let query = match requested.timestamp {
        MAX_TIMESTAMP => TimeQuery::Greatest(found.map_or(0, |local| local.timestamp)),
        timestamp => TimeQuery::From(timestamp),
    };
    *search = remote_search(&log, RemoteQuery::Time(query));
    let found = found.filter(|found| found.offset < end).map(|found| ListedOffset {
        timestamp: found.timestamp,
        offset: found.offset,
        leader_epoch: log.epoch_at(found.offset).unwrap_or(LeaderEpoch::NONE),
    });
    found.map_or(end_is_known.map(|()| ListedOffset::NONE), Ok)
}
