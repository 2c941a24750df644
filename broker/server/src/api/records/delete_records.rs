//! DeleteRecords (key 21, KIP-107): advances the log start offset of partitions.

use crate::api::Context;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use ottla_replication::replicas::{Role, lock_log};
use ottla_storage::{LogHandle, sync_log_start};
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, Offset, TimestampMs, fail_point, is_internal_topic};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

const TO_HIGH_WATERMARK: Offset = -1;

/// The work that remains before a partition's deletion is acknowledged.
struct Pending {
    log: LogHandle,
    followers: Option<oneshot::Receiver<Result<(), ErrorCode>>>,
}

/// Syncs the new log start offsets while the followers do the same. Returns one outcome for each partition.
async fn complete(pending: Vec<Pending>, now: TimestampMs, deadline: Instant) -> Vec<Result<(), ErrorCode>> {
    let logs: Vec<LogHandle> = pending.iter().map(|it| it.log.clone()).collect();
    let sync =
        move || logs.iter().map(|log| sync_log_start(log, now).map_err(|error| error.code())).collect();
    let synced = ottla_runtime::spawn_blocking(sync).await;
    let mut outcomes = synced.unwrap_or_else(|_| vec![Err(ErrorCode::KafkaStorageError); pending.len()]);
    for (outcome, Pending { followers, .. }) in outcomes.iter_mut().zip(pending) {
        let Some(followers) = followers.filter(|_| outcome.is_ok()) else { continue };
        *outcome = match tokio::time::timeout_at(deadline, followers).await {
            Ok(replicated) => replicated.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)),
            Err(_) => Err(ErrorCode::RequestTimedOut),
        };
    }
    outcomes
}

/// Responds once every replica that is live or can be elected has durably advanced its log start offset.
pub async fn handle(context: &Context, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let deadline = Instant::now() + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    await_backup(context, &request, deadline).await;
    let mut response = DeleteRecordsResponse::default();
    let (mut places, mut pending) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let authorized = context.authorize(Operation::Delete, Resource::topic(&topic.name));
        let mut result = DeleteRecordsTopicResult::default().with_name(topic.name.clone());
        for requested in &topic.partitions {
            let entry =
                DeleteRecordsPartitionResult::default().with_partition_index(requested.partition_index);
            result.partitions.push(
                match authorized
                    .and_then(|()| delete(context, &topic.name, requested.partition_index, requested.offset))
                {
                    Ok((low_watermark, wait)) => {
                        places.push((response.topics.len(), result.partitions.len()));
                        pending.push(wait);
                        entry.with_low_watermark(low_watermark)
                    }
                    Err(error) => entry.with_low_watermark(-1).with_error_code(error.code()),
                },
            );
        }
        response.topics.push(result);
    }
    let outcomes = complete(pending, context.broker.clock.wall_ms(), deadline).await;
    for ((topic, partition), outcome) in places.into_iter().zip(outcomes) {
        if let Err(error) = outcome {
            let entry = &mut response.topics[topic].partitions[partition];
            entry.low_watermark = -1;
            entry.error_code = error.code();
        }
    }
    response
}

/// Waits for at most half of the time that remains.
async fn await_backup(context: &Context, request: &DeleteRecordsRequest, deadline: Instant) {
    let Some(tier) = &context.broker.tier else { return };
    let deadline = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
    let mut deletions = Vec::new();
    for topic in
        request.topics.iter().filter(|topic| context.may(Operation::Delete, Resource::topic(&topic.name)))
    {
        for requested in &topic.partitions {
            let offset = if requested.offset == TO_HIGH_WATERMARK { Offset::MAX } else { requested.offset };
            deletions.extend(
                context.replica(&topic.name, requested.partition_index).map(|replica| (replica, offset)),
            );
        }
    }
    context.connection.in_order(tier.await_backup_of(deletions, deadline)).await;
}

fn delete(
    context: &Context,
    topic: &str,
    partition: i32,
    offset: Offset,
) -> Result<(Offset, Pending), ErrorCode> {
    let replica = context.replica(topic, partition)?;
    let mut guard = replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?;
    let state = &mut *guard;
    let Role::Leader(leader) = &mut state.role else { return Err(ErrorCode::NotLeaderOrFollower) };
    let mut log = lock_log(&state.log)?;
    if !log.config().delete || is_internal_topic(topic) || state.mirrored.is_some() {
        // As in Kafka, deleting by offset requires `delete` in `cleanup.policy`.
        return Err(ErrorCode::PolicyViolation);
    }
    let target = if offset == TO_HIGH_WATERMARK { leader.high_watermark() } else { offset };
    let limit = leader.high_watermark();
    fail_point!("delete-uncommitted", let limit = leader.log_end_offset());
    if target < 0 || target > limit {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let previous_start = log.log_start_offset();
    state.tier.mark.is_lost |= state.tier.backup_needs(&log, target);
    log.delete_records_before(target).map_err(|error| {
        tracing::error!(%error, "deleting records failed");
        error.code()
    })?;
    ottla_node::probe!(RecordsDeleted { id: replica.id, log: &log, high_watermark: leader.high_watermark() });
    let start = log.log_start_offset();
    drop(log);
    if start > previous_start {
        context.audit_change("delete records", &format!("{topic}-{partition} before offset {start}"));
    }
    leader.handle_log_start_change(start);
    let low_watermark = leader.low_watermark();
    fail_point!("ack-deletion-before-replication", let low_watermark = start);
    replica.run_effects(state);
    let log = state.log.clone().map_err(|_| ErrorCode::KafkaStorageError)?;
    let followers = (low_watermark < target).then(|| state.low_watermark.wait_for(target));
    // The followers would otherwise learn the new offset only with the next record or full scan.
    state.data.wake_all();
    state.followers.wake_all();
    Ok((low_watermark.max(target), Pending { log, followers }))
}
