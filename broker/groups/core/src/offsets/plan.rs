//! Builds the records and replies for offset requests that the group has already validated.

use super::request::{CommitReply, CommitRequest, DeleteRequest, FetchGroup, FetchedPartition, FetchedTopic};
use super::store::{Committed, Store};
use crate::context::HandlerContext;
use crate::records::{OffsetKey, OffsetValue, Record};
use ottla_types::ErrorCode;
use std::sync::Arc;

/// Writes one record per partition, except where the metadata is too large.
pub fn commit(
    ctx: &mut HandlerContext<'_>,
    store: &Store,
    group: &Arc<str>,
    request: &CommitRequest<'_>,
) -> CommitReply {
    let max_metadata = ctx.settings.broker.offset_metadata_max_bytes;
    let commit_timestamp_ms = ctx.at.wall_ms;
    let expire_timestamp_ms =
        request.retention_ms.map(|retention| commit_timestamp_ms.saturating_add(retention));
    let mut reply = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let name = store.topic_name(group, topic.name);
        let mut errors = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            if is_longer(partition.metadata, max_metadata) {
                errors.push(ErrorCode::OffsetMetadataTooLarge);
                continue;
            }
            let key = OffsetKey {
                group: Arc::clone(group),
                topic: Arc::clone(&name),
                partition: partition.partition,
            };
            let value = OffsetValue {
                offset: partition.offset,
                leader_epoch: partition.leader_epoch,
                metadata: Some(partition.metadata).filter(|text| !text.is_empty()).map(Arc::from),
                commit_timestamp_ms,
                expire_timestamp_ms,
                topic_id: topic.topic_id,
                is_mirrored: false,
                mirror_era: ctx.topics.mirror_era(topic.topic_id, partition.partition),
            };
            ctx.records.push(Record::Offset(key, Some(value)));
            errors.push(ErrorCode::None);
        }
        reply.push(errors);
    }
    ctx.counters.offset_commits += ctx.records.len() as u64;
    reply
}

/// Despite its name, Kafka's `offset.metadata.max.bytes` counts UTF-16 code units.
fn is_longer(metadata: &str, max: usize) -> bool {
    metadata.len() > max && metadata.encode_utf16().nth(max).is_some()
}

/// Returns the committed offsets, with -1 and no error for a partition that has none. Offsets of a deleted
/// or unknown topic are hidden, so that another topic of the same name never inherits them.
pub fn fetch(store: &Store, cluster: &dyn crate::Topics, request: &FetchGroup<'_>) -> Vec<FetchedTopic> {
    let is_current = |topic: &str, known: &Committed| cluster.has(topic, known.value.topic_id);
    let fetch_partition = |topic: &str, partition: i32, known: Option<&Committed>| {
        if request.require_stable && store.is_pending(request.group_id, topic, partition) {
            return FetchedPartition::without_offset(partition, ErrorCode::UnstableOffsetCommit);
        }
        known.filter(|known| is_current(topic, known)).map_or_else(
            || FetchedPartition::without_offset(partition, ErrorCode::None),
            |known| fetched(partition, known),
        )
    };
    let Some(topics) = &request.topics else {
        let all = store.group(request.group_id).into_iter().flatten();
        let all = all.map(|(name, known)| FetchedTopic {
            name: Arc::clone(name),
            partitions: known
                .iter()
                .filter(|(_, known)| is_current(name, known))
                .map(|(partition, known)| fetch_partition(name, *partition, Some(known)))
                .collect(),
        });
        return all.filter(|topic| !topic.partitions.is_empty()).collect();
    };
    let group = store.group(request.group_id);
    let requested = topics.iter().map(|topic| {
        let known = group.and_then(|topics| topics.get(topic.name));
        let partitions = topic.partitions.iter().map(|partition| {
            fetch_partition(topic.name, *partition, known.and_then(|partitions| partitions.get(partition)))
        });
        FetchedTopic { name: Arc::from(topic.name), partitions: partitions.collect() }
    });
    requested.collect()
}

fn fetched(partition: i32, known: &Committed) -> FetchedPartition {
    FetchedPartition {
        partition,
        offset: known.value.offset,
        leader_epoch: known.value.leader_epoch,
        metadata: known.value.metadata.clone(),
        commit_timestamp_ms: known.value.commit_timestamp_ms,
        error: ErrorCode::None,
    }
}

/// Writes tombstones for existing offsets, except for topics that the group subscribes to.
pub fn delete(
    ctx: &mut HandlerContext<'_>,
    store: &Store,
    request: &DeleteRequest<'_>,
    is_subscribed_to: impl Fn(&str) -> bool,
) -> CommitReply {
    let mut reply = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        if is_subscribed_to(topic.name) {
            reply.push(vec![ErrorCode::GroupSubscribedToTopic; topic.partitions.len()]);
            continue;
        }
        let name = store.topic_name(request.group_id, topic.name);
        for partition in &topic.partitions {
            if store.versions(request.group_id, topic.name, *partition).next().is_some() {
                let group = Arc::from(request.group_id);
                let key = OffsetKey { group, topic: Arc::clone(&name), partition: *partition };
                ctx.records.push(Record::Offset(key, None));
            }
        }
        reply.push(vec![ErrorCode::None; topic.partitions.len()]);
    }
    ctx.counters.offset_deletions += ctx.records.len() as u64;
    reply
}
