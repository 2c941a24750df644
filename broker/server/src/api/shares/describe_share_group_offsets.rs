//! DescribeShareGroupOffsets (key 90): start offsets and lag, with the records by state in a tagged field.

use crate::api::Context;
use crate::api::errors::{WithResult, or_error};
use futures::future::join_all;
use ottla_groups_core::share::Group;
use ottla_node::rpc::wire::to_json;
use ottla_protocol::StrBytes;
use ottla_protocol::newer_messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as Requested;
use ottla_protocol::newer_messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as GroupEntry,
    DescribeShareGroupOffsetsResponsePartition as PartitionEntry,
    DescribeShareGroupOffsetsResponseTopic as TopicEntry,
};
use ottla_protocol::newer_messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use ottla_queues::Progress;
use ottla_queues_core::ShareKey;
use ottla_types::acl::{Operation, Resource};
use ottla_types::share::{DueJobs, LetterStarts, QueueStatus, RecordCounts, UNRESOLVED};
use ottla_types::{ApiError, ErrorCode, TopicIdPartition, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

const CONCURRENT_PARTITIONS: usize = 200;

pub async fn handle(
    context: &Context,
    request: &DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut response = DescribeShareGroupOffsetsResponse::default();
    for requested in &request.groups {
        response.groups.push(GroupEntry {
            group_id: requested.group_id.clone(),
            ..or_error(describe(context, requested).await)
        });
    }
    response
}

/// As in Kafka, an unknown group, topic or partition has no offset rather than an error.
async fn describe(context: &Context, requested: &Requested) -> Result<GroupEntry, ApiError> {
    let (id, mut entry) = (Arc::<str>::from(&*requested.group_id), GroupEntry::default());
    super::check_group(context, Operation::Describe, &id)?;
    let group = match context.broker.queues.group(&id).await {
        Err(error) if error.code == ErrorCode::GroupIdNotFound => Group::default(),
        found => found?,
    };
    let queues = &context.broker.queues;
    let mut described = Vec::new();
    for (topic_name, indexes) in topics(context, requested, &group) {
        let authorized = context.authorize(Operation::Describe, Resource::topic(&topic_name));
        let topic_id =
            authorized.ok().and_then(|()| context.image().topic_id(&topic_name)).unwrap_or_default();
        let mut found = Vec::new();
        for some in indexes.chunks(CONCURRENT_PARTITIONS) {
            let keys = some
                .iter()
                .map(|&partition| ShareKey::of_jobs(id.clone(), TopicIdPartition { topic_id, partition }));
            let progress = join_all(keys.map(|key| progress(context, &group, key))).await;
            found.extend(
                some.iter().copied().zip(progress.into_iter().map(|progress| authorized.and(progress))),
            );
        }
        described.push((topic_name, topic_id, found));
    }
    // The dead jobs are counted last, so that one which dies meanwhile is not missing from both counts.
    let has_progress =
        described.iter().flat_map(|(_, _, found)| found).any(|(_, found)| matches!(found, Ok(Some(_))));
    let dead = if has_progress { queues.count_dead(&id).await } else { None };
    for (topic_name, topic_id, found) in described {
        let partitions = found.into_iter().map(|(index, progress)| {
            partition(TopicPartition::new(&*topic_name, index), progress, dead.as_ref())
        });
        let partitions = partitions.collect();
        entry.topics.push(TopicEntry { topic_name, topic_id: topic_id.0, partitions, ..Default::default() });
    }
    if requested.topics.is_none()
        && let Some(starts) =
            queues.letter_starts(&id).await.filter(|starts| context.may_describe_topic(&starts.topic))
    {
        entry.unknown_tagged_fields.insert(LetterStarts::TAG, to_json(&starts));
    }
    let mut status = queues.status(&id);
    status.topics.retain(|topic| context.may_describe_topic(topic));
    status.missing_topics.retain(|topic| context.may_describe_topic(topic));
    entry.unknown_tagged_fields.insert(QueueStatus::TAG, to_json(&status));
    Ok(entry)
}

fn topics(context: &Context, requested: &Requested, group: &Group) -> Vec<(StrBytes, Vec<i32>)> {
    if let Some(topics) = &requested.topics {
        return topics.iter().map(|topic| (topic.topic_name.clone(), topic.partitions.clone())).collect();
    }
    let image = context.image();
    let visible = group.state.initialized.iter().filter_map(|(id, indexes)| {
        let topic = image.topic(*id).filter(|topic| context.may_describe_topic(&topic.name))?;
        Some((topic.name.to_string().into(), indexes.iter().copied().collect()))
    });
    visible.collect()
}

async fn progress(context: &Context, group: &Group, key: ShareKey) -> Result<Option<Progress>, ErrorCode> {
    if group.is_initialized(key.id) { context.broker.queues.describe(&key).await } else { Ok(None) }
}

fn partition(
    at: TopicPartition,
    progress: Result<Option<Progress>, ErrorCode>,
    dead: Option<&Result<BTreeMap<TopicPartition, u64>, ErrorCode>>,
) -> PartitionEntry {
    let entry =
        PartitionEntry { partition_index: at.partition, start_offset: UNRESOLVED, ..Default::default() };
    let Ok(Some(mut progress)) = progress else {
        return entry.with_result(progress.map(drop).map_err(Into::into));
    };
    if let Some(due) = &mut progress.due {
        due.dead = match dead {
            Some(counts) => counts.as_ref().ok().map(|counts| counts.get(&at).map_or(0, |jobs| *jobs as i64)),
            None => progress.counts.map(|counts| counts.dead),
        };
    }
    PartitionEntry {
        start_offset: progress.start_offset,
        leader_epoch: progress.leader_epoch.0,
        lag: progress.counts.map_or(-1, |counts| counts.lag()),
        unknown_tagged_fields: progress
            .counts
            .iter()
            .map(|counts| (RecordCounts::TAG, to_json(counts)))
            .chain(progress.due.iter().map(|due| (DueJobs::TAG, to_json(due))))
            .collect(),
        ..entry
    }
}
