//! Reads the positions of many groups in one request.

use super::Source;
use crate::admin::groups::{self, check_offsets};
use crate::admin::text;
use crate::mirror::queues::is_earliest;
use crate::{ClientError, CommittedOffset, ConfigResource, ResourceKind};
use futures::future::join_all;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{GroupId, OffsetFetchRequest};
use ottla_protocol::ApiKey;
use ottla_protocol::cluster_admin::from_bytes;
use ottla_protocol::newer_messages::DescribeShareGroupOffsetsRequest;
use ottla_protocol::newer_messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::newer_messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use ottla_types::ErrorCode;
use ottla_types::TopicPartition;
use ottla_types::share::LetterStarts;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The version of OffsetFetch that Kafka 3.0 added (KIP-709).
const MANY_GROUPS_FROM: i16 = 8;
const CONCURRENT_GROUPS: usize = 32;

type Positions = Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError>;

impl Source {
    /// False if [`Self::offsets_of_groups`] takes a request for each group.
    pub async fn reads_many_groups(&self, coordinator: i32) -> Result<bool, ClientError> {
        let connection = self.admin.client().broker(coordinator).await?;
        Ok(connection.version(ApiKey::OffsetFetch, MANY_GROUPS_FROM)? == MANY_GROUPS_FROM)
    }

    /// The committed offsets of consumer groups that have one coordinator.
    pub async fn offsets_of_groups(
        &self,
        coordinator: i32,
        ids: &[String],
    ) -> Result<Vec<(String, Positions)>, ClientError> {
        let connection = self.admin.client().broker(coordinator).await?;
        if !self.reads_many_groups(coordinator).await? {
            let mut found = Vec::new();
            for some in ids.chunks(CONCURRENT_GROUPS) {
                let requests: Vec<_> =
                    some.iter().map(|id| groups::fetch_offsets(&connection, id, false)).collect();
                let responses = join_all(requests).await;
                found.extend(some.iter().cloned().zip(responses));
            }
            return Ok(found);
        }
        let requested = |id: &String| {
            OffsetFetchRequestGroup::default().with_group_id(GroupId(text(id))).with_topics(None)
        };
        let request = OffsetFetchRequest::default().with_groups(ids.iter().map(requested).collect());
        let response = connection.send_with(request, MANY_GROUPS_FROM, Duration::ZERO).await?;
        Ok(response
            .groups
            .iter()
            .map(|group| (group.group_id.to_string(), committed_offsets(group)))
            .collect())
    }

    /// The start offsets of share groups that have one coordinator. An offset is -1 until the first delivery, unless
    /// the group is known to start at the earliest record.
    pub async fn offsets_of_queues(
        &self,
        coordinator: i32,
        ids: &[String],
    ) -> Result<Vec<(String, Positions)>, ClientError> {
        let requested =
            |id: &String| DescribeShareGroupOffsetsRequestGroup { group_id: text(id), ..Default::default() };
        let request = DescribeShareGroupOffsetsRequest {
            groups: ids.iter().map(requested).collect(),
            ..Default::default()
        };
        let response = self.admin.client().broker(coordinator).await?.send(request).await?;
        let mut found: Vec<_> =
            response.groups.iter().map(|group| (group.group_id.to_string(), start_offsets(group))).collect();
        // Group settings are not copied, so another cluster would start such a partition at its end.
        let from_earliest = self.unstarted_from_earliest(&found).await?;
        for (_, starts) in found.iter_mut().filter(|(id, _)| from_earliest.contains(id)) {
            for start in starts.iter_mut().flat_map(BTreeMap::values_mut) {
                start.offset = start.offset.max(0);
            }
        }
        Ok(found)
    }

    /// The queues that lack a start offset, and are known to begin at the first record. A handover warns of the others.
    async fn unstarted_from_earliest(
        &self,
        queues: &[(String, Positions)],
    ) -> Result<BTreeSet<String>, ClientError> {
        let unstarted: Vec<_> = queues
            .iter()
            .filter(|(_, starts)| starts.iter().flat_map(BTreeMap::values).any(|start| start.offset < 0))
            .map(|(id, _)| ConfigResource { kind: ResourceKind::Group, name: id.clone() })
            .collect();
        let mut from_earliest = BTreeSet::new();
        if unstarted.is_empty() {
            return Ok(from_earliest);
        }
        for (queue, settings) in self.admin.describe_configs_of(&unstarted).await? {
            match settings
                .map_err(|error| ClientError::refused(format!("share group {:?}", queue.name), error))
            {
                Ok(settings) if settings.iter().any(is_earliest) => _ = from_earliest.insert(queue.name),
                Err(error) if error.is_retriable() => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(from_earliest)
    }
}

fn committed_offsets(group: &OffsetFetchResponseGroup) -> Positions {
    check_offsets(&group.group_id, group.error_code)?;
    let mut offsets = BTreeMap::new();
    for topic in &group.topics {
        for partition in &topic.partitions {
            check_offsets(&group.group_id, partition.error_code)?;
            let committed = CommittedOffset {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
            };
            if committed.offset >= 0 {
                offsets
                    .insert(TopicPartition::new(topic.name.as_str(), partition.partition_index), committed);
            }
        }
    }
    Ok(offsets)
}

fn start_offsets(group: &DescribeShareGroupOffsetsResponseGroup) -> Positions {
    check_offsets(&group.group_id, group.error_code)?;
    let mut offsets = BTreeMap::new();
    for topic in &group.topics {
        for partition in &topic.partitions {
            check_offsets(&group.group_id, partition.error_code)?;
            let start = CommittedOffset {
                offset: partition.start_offset.max(-1),
                leader_epoch: -1,
                metadata: String::new(),
            };
            offsets.insert(TopicPartition::new(topic.topic_name.as_str(), partition.partition_index), start);
        }
    }
    let Some(json) = group.unknown_tagged_fields.get(&LetterStarts::TAG) else { return Ok(offsets) };
    let letters: LetterStarts = from_bytes(json).map_err(|reason| ClientError::Protocol {
        what: format!("the dead letters of {:?}", &*group.group_id),
        reason,
    })?;
    for (partition, offset) in (0..).zip(letters.offsets) {
        let Some(offset) = offset else {
            return check_offsets(&group.group_id, ErrorCode::CoordinatorNotAvailable.code())
                .map(|()| offsets);
        };
        let start = CommittedOffset { offset, leader_epoch: -1, metadata: LetterStarts::MARK.to_owned() };
        offsets.entry(TopicPartition::new(&letters.topic, partition)).or_insert(start);
    }
    Ok(offsets)
}
