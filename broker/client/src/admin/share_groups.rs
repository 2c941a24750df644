//! Share groups (KIP-932), their members and their start offsets.

use super::coordinator::CoordinatorKey::Group;
use super::{Admin, ConfigEntry, ConfigResource, GroupDescription, GroupMember, check_error, missing, text};
use crate::connection::Connection;
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, GroupId, ShareGroupDescribeRequest,
    TopicName,
};
use ottla_protocol::cluster_admin::from_bytes;
use ottla_protocol::newer_messages::DescribeShareGroupOffsetsRequest;
use ottla_protocol::newer_messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::newer_messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
};
use ottla_protocol::{ApiKey, StrBytes};
use ottla_types::share::{DueJobs, QueueStatus, RecordCounts};
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;

/// The progress of a share group in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOffset {
    /// All earlier records are finished or were skipped. `None` until the brokers have chosen the start.
    pub start_offset: Option<i64>,
    /// The number of unfinished records.
    pub lag: Option<i64>,
    /// Only Ottla's brokers report these.
    pub counts: Option<RecordCounts>,
    /// Apache Kafka does not report this.
    pub due: Option<DueJobs>,
}

impl Admin {
    /// Whether `group` exists and is a share group.
    pub async fn is_share_group(&self, group: &str) -> Result<bool, ClientError> {
        self.with_coordinator(Group(group), async |connection, broker| {
            match describe(&connection, broker, group).await {
                // Only the assignment of a share group causes this error.
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(true),
                described => Ok(described?.is_some()),
            }
        })
        .await
    }

    /// Returns a result for each partition that the group has been assigned. An unknown group has none.
    pub async fn share_group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Result<ShareOffset, ApiError>>, ClientError> {
        let found = self.describe_share_offsets(group, true).await?;
        let offsets = found.topics.iter().flat_map(|topic| {
            let name = topic.topic_name.as_str();
            topic
                .partitions
                .iter()
                .map(move |entry| (TopicPartition::new(name, entry.partition_index), offset(entry)))
        });
        Ok(offsets.collect())
    }

    /// Returns what decides whether a share group can work, even if the group does not exist yet. It is `None` for
    /// Apache Kafka, which does not report it.
    pub async fn queue_status(&self, group: &str) -> Result<Option<QueueStatus>, ClientError> {
        let found = self.describe_share_offsets(group, false).await?;
        let Some(json) = found.unknown_tagged_fields.get(&QueueStatus::TAG) else { return Ok(None) };
        from_bytes(json).map(Some).map_err(|error| ClientError::Protocol {
            what: format!("the status of share group {group:?}"),
            reason: error.to_string(),
        })
    }

    /// Without partitions, the coordinator does not have to wait for their leaders.
    async fn describe_share_offsets(
        &self,
        group: &str,
        with_partitions: bool,
    ) -> Result<DescribeShareGroupOffsetsResponseGroup, ClientError> {
        let what = format!("offsets of share group {group:?}");
        self.with_coordinator(Group(group), async |connection, _| {
            let topics = if with_partitions { None } else { Some(Vec::new()) };
            let requested =
                DescribeShareGroupOffsetsRequestGroup { group_id: text(group), topics, ..Default::default() };
            let request = DescribeShareGroupOffsetsRequest { groups: vec![requested], ..Default::default() };
            let found = connection.send(request).await?.groups.pop().ok_or_else(|| missing(&what))?;
            check(&what, found.error_code, &found.error_message)?;
            Ok(found)
        })
        .await
    }

    /// Sets start offsets, and forgets the acknowledgements in those partitions. Fails if the group has members.
    pub async fn alter_share_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), ClientError> {
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (at, offset) in offsets {
            let partition = AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(at.partition)
                .with_start_offset(*offset);
            topics.entry(&at.topic).or_default().push(partition);
        }
        let topics = topics.into_iter().map(|(topic, partitions)| {
            AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(TopicName(text(topic)))
                .with_partitions(partitions)
        });
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_topics(topics.collect());
        let what = format!("resetting offsets of share group {group:?}");
        self.with_coordinator(Group(group), async |connection, _| {
            let response = connection.send(request.clone()).await?;
            check(&what, response.error_code, &response.error_message)?;
            let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
            results.try_for_each(|result| check(&what, result.error_code, &result.error_message))
        })
        .await
    }

    /// Deletes the start offsets and acknowledgements of whole topics. Fails if the group has members.
    pub async fn delete_share_group_offsets(
        &self,
        group: &str,
        topics: &[String],
    ) -> Result<(), ClientError> {
        let topics = topics.iter().map(|topic| {
            DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(TopicName(text(topic)))
        });
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_topics(topics.collect());
        let what = format!("deleting offsets of share group {group:?}");
        let results = self.with_coordinator(Group(group), async |connection, _| {
            let response = connection.send(request.clone()).await?;
            check(&what, response.error_code, &response.error_message).map(|()| response.responses)
        });
        results.await?.iter().try_for_each(|it| {
            check(&format!("{what} for {:?}", it.topic_name.as_str()), it.error_code, &it.error_message)
        })
    }

    /// Returns one setting of a group, or `None` if the broker does not know the key.
    pub async fn group_setting(&self, group: &str, key: &str) -> Result<Option<ConfigEntry>, ClientError> {
        let resource = ConfigResource::group(group);
        Ok(self.describe_configs(&resource, Some(&[key.to_owned()]), false).await?.pop())
    }
}

fn check(what: &str, code: i16, message: &Option<StrBytes>) -> Result<(), ClientError> {
    check_error(code, message.as_ref()).map_err(|error| ClientError::refused(what, error))
}

fn offset(entry: &DescribeShareGroupOffsetsResponsePartition) -> Result<ShareOffset, ApiError> {
    check_error(entry.error_code, entry.error_message.as_ref())?;
    let [start_offset, lag] = [entry.start_offset, entry.lag].map(|value| (value >= 0).then_some(value));
    let counts = entry.unknown_tagged_fields.get(&RecordCounts::TAG).and_then(|json| from_bytes(json).ok());
    let due = entry.unknown_tagged_fields.get(&DueJobs::TAG).and_then(|json| from_bytes(json).ok());
    Ok(ShareOffset { start_offset, lag, counts, due })
}

/// Returns `None` if there is no such share group, as in a cluster without that feature.
pub(super) async fn describe(
    connection: &Connection,
    coordinator: i32,
    group: &str,
) -> Result<Option<GroupDescription>, ClientError> {
    if connection.version(ApiKey::ShareGroupDescribe, i16::MAX).is_err() {
        return Ok(None);
    }
    let what = format!("group {group:?}");
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(group))]);
    let found = connection.send(request).await?.groups.pop().ok_or_else(|| missing(&what))?;
    match ErrorCode::from_code(found.error_code) {
        ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion | ErrorCode::InvalidGroupId => {
            return Ok(None);
        }
        _ => check(&what, found.error_code, &found.error_message)?,
    }
    let members = found.members.iter().map(|member| {
        let assignment = member.assignment.topic_partitions.iter().flat_map(|topic| {
            topic.partitions.iter().map(|index| TopicPartition::new(topic.topic_name.as_str(), *index))
        });
        GroupMember {
            id: member.member_id.as_str().to_owned(),
            instance_id: None,
            client_id: member.client_id.as_str().to_owned(),
            host: member.client_host.as_str().to_owned(),
            assignment: assignment.collect(),
        }
    });
    Ok(Some(GroupDescription {
        id: group.to_owned(),
        kind: "share",
        state: found.group_state.as_str().to_owned(),
        assignor: found.assignor_name.as_str().to_owned(),
        coordinator,
        members: members.collect(),
    }))
}
