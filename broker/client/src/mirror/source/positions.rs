//! Reads the positions of many groups in one request.

use super::Source;
use crate::admin::groups::{self, check_offsets};
use crate::admin::text;
use crate::{ClientError, CommittedOffset};
use futures::future::join_all;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{GroupId, OffsetFetchRequest};
use ottla_protocol::ApiKey;
use ottla_protocol::newer_messages::DescribeShareGroupOffsetsRequest;
use ottla_protocol::newer_messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::newer_messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use ottla_types::TopicPartition;
use std::collections::BTreeMap;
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
        let mut found = Vec::new();
        for group in &response.groups {
            found.push((group.group_id.to_string(), self.effective_starts(group).await));
        }
        Ok(found)
    }

    /// Group settings are not copied, so another cluster would start such a partition at its end.
    async fn effective_starts(&self, group: &DescribeShareGroupOffsetsResponseGroup) -> Positions {
        let mut starts = start_offsets(group)?;
        if starts.values().all(|start| start.offset >= 0) {
            return Ok(starts);
        }
        match self.admin.group_setting(&group.group_id, "share.auto.offset.reset").await {
            Ok(Some(setting)) if setting.value.as_deref() == Some("earliest") => {
                starts.values_mut().for_each(|start| start.offset = start.offset.max(0));
            }
            Err(error) if error.is_retriable() => return Err(error),
            // A handover warns of the offsets that stay unknown.
            Ok(_) | Err(_) => {}
        }
        Ok(starts)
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
    Ok(offsets)
}
