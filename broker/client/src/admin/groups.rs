//! Groups, their members and their committed offsets.
//!
//! Requests are sent to the group's coordinator and retried while it moves or loads.

use super::coordinator::CoordinatorKey::Group;
use super::{Admin, check_error, missing, text};
use crate::connection::Connection;
use crate::error::{ApiError, ClientError};
use bytes::Bytes;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, GroupId, ListGroupsRequest,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, TopicName,
};
use ottla_protocol::ApiKey;
use ottla_protocol::wire::{Reader, WireError};
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupListing {
    pub id: String,
    /// The group type, such as `classic` or `consumer`. Empty for brokers that do not report it.
    pub kind: String,
    /// The group state, such as `Stable`. Empty for brokers that do not report it.
    pub state: String,
    /// The embedded protocol, such as `consumer` or `connect`.
    pub protocol_type: String,
    pub coordinator: i32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    pub id: String,
    /// The group type: `classic`, `consumer` or `share`.
    pub kind: &'static str,
    pub state: String,
    pub assignor: String,
    pub coordinator: i32,
    pub members: Vec<GroupMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    pub id: String,
    /// Set for static members (KIP-345).
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub assignment: Vec<TopicPartition>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// Offset of the next record to read.
    pub offset: i64,
    /// Leader epoch of the last record read, or -1 if unknown.
    pub leader_epoch: i32,
    /// Opaque text that the consumer committed with the offset.
    pub metadata: String,
}

impl Admin {
    /// Lists the groups of all brokers, sorted by id. Waits for a broker that loads its groups, and fails after any
    /// other error.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, ClientError> {
        let mut groups = BTreeMap::new();
        for broker in self.client.broker_ids().await? {
            // Only the outer error is retried, so that an unreachable broker fails the call at once.
            let attempt = async || match self.groups_of(broker, &[]).await {
                Err(error) if error.code() == Some(ErrorCode::CoordinatorLoadInProgress) => Err(error),
                listed => Ok(listed),
            };
            let listed = self.with_retries(attempt).await??;
            groups.extend(listed.into_iter().map(|group| (group.id.clone(), group)));
        }
        Ok(groups.into_values().collect())
    }

    /// Empty `kinds` select all groups.
    pub(crate) async fn groups_of(
        &self,
        broker: i32,
        kinds: &[&str],
    ) -> Result<Vec<GroupListing>, ClientError> {
        let request =
            ListGroupsRequest::default().with_types_filter(kinds.iter().map(|kind| text(kind)).collect());
        let response = self.client.broker(broker).await?.send(request).await?;
        ApiError::check_code(response.error_code)
            .map_err(|error| ClientError::refused(format!("groups of broker {broker}"), error))?;
        let groups = response.groups.into_iter().map(|group| GroupListing {
            id: group.group_id.as_str().to_owned(),
            kind: group.group_type.as_str().to_owned(),
            state: group.group_state.as_str().to_owned(),
            protocol_type: group.protocol_type.as_str().to_owned(),
            coordinator: broker,
        });
        Ok(groups.collect())
    }

    /// Describes a group of any type. Fails with `GROUP_ID_NOT_FOUND` if it does not exist.
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        self.with_coordinator(Group(group), async |connection, broker| {
            describe(&connection, broker, group).await
        })
        .await
    }

    /// Returns all committed offsets of a group.
    pub async fn group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError> {
        self.with_coordinator(Group(group), async |connection, _| {
            fetch_offsets(&connection, group, false).await
        })
        .await
    }

    /// Commits offsets on behalf of a group. Fails if the group has members.
    pub async fn commit_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), ClientError> {
        let plain = |offset| CommittedOffset { offset, leader_epoch: -1, metadata: String::new() };
        let offsets = offsets.iter().map(|(at, offset)| (at.clone(), plain(*offset))).collect();
        self.commit_with_metadata(group, &offsets).await
    }

    /// Leaves out the leader epochs, which may be those of another cluster.
    pub(crate) async fn commit_with_metadata(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), ClientError> {
        let what = || format!("committing offsets of group {group:?}");
        self.with_coordinator(Group(group), async |connection, _| {
            let request = OffsetCommitRequest::default().with_group_id(GroupId(text(group)));
            let offsets = offsets
                .iter()
                .map(|(at, committed)| (at, committed.offset, committed.metadata.as_str()))
                .collect();
            let code = commit(&connection, request, offsets).await?;
            ApiError::check_code(code).map_err(|error| explain_commit_error(what(), error))
        })
        .await
    }

    /// Deletes committed offsets. Fails if the group is subscribed to one of the topics.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<(), ClientError> {
        let what = || format!("deleting offsets of group {group:?}");
        self.with_coordinator(Group(group), async |connection, _| {
            let mut topics: BTreeMap<&str, Vec<OffsetDeleteRequestPartition>> = BTreeMap::new();
            for at in partitions {
                let partition = OffsetDeleteRequestPartition::default().with_partition_index(at.partition);
                topics.entry(&at.topic).or_default().push(partition);
            }
            let topics = topics.into_iter().map(|(topic, partitions)| {
                OffsetDeleteRequestTopic::default()
                    .with_name(TopicName(text(topic)))
                    .with_partitions(partitions)
            });
            let request = OffsetDeleteRequest::default()
                .with_group_id(GroupId(text(group)))
                .with_topics(topics.collect());
            let response = connection.send(request).await?;
            let codes = response.topics.iter().flat_map(|topic| &topic.partitions);
            let all = std::iter::once(response.error_code).chain(codes.map(|partition| partition.error_code));
            let failed = all.into_iter().find(|code| *code != 0);
            ApiError::check_code(failed.unwrap_or(0)).map_err(|error| ClientError::refused(what(), error))
        })
        .await
    }

    /// Deletes a group and its offsets. Fails if the group has members or does not exist.
    pub async fn delete_group(&self, group: &str) -> Result<(), ClientError> {
        let what = || format!("deleting group {group:?}");
        self.with_coordinator(Group(group), async |connection, _| {
            let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(group))]);
            let response = connection.send(request).await?;
            let result = response.results.first().ok_or_else(|| missing(&what()))?;
            ApiError::check_code(result.error_code).map_err(|error| ClientError::refused(what(), error))
        })
        .await
    }
}

/// Sends `request` with these offsets and their metadata. Returns the first error code, or 0.
pub(crate) async fn commit(
    connection: &Connection,
    request: OffsetCommitRequest,
    offsets: Vec<(&TopicPartition, i64, &str)>,
) -> Result<i16, ClientError> {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for (at, offset, metadata) in offsets {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(at.partition)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text(metadata)));
        topics.entry(&at.topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| {
        OffsetCommitRequestTopic::default().with_name(TopicName(text(topic))).with_partitions(partitions)
    });
    let response = connection.send(request.with_topics(topics.collect())).await?;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.map(|partition| partition.error_code).find(|code| *code != 0).unwrap_or(0))
}

/// The coordinator treats an admin commit to an active group as one from an unknown member. This replaces the
/// misleading message.
fn explain_commit_error(what: String, error: ApiError) -> ClientError {
    let message = match error.code {
        ErrorCode::UnknownMemberId | ErrorCode::RebalanceInProgress | ErrorCode::StaleMemberEpoch => {
            Some("the group has members; stop them first".to_owned())
        }
        _ => error.message,
    };
    ClientError::refused(what, ApiError { code: error.code, message })
}

pub(crate) async fn fetch_offsets(
    connection: &Connection,
    group: &str,
    require_stable: bool,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError> {
    /// Kafka 2.5 added this version, and Kafka 3.0 the next, which has a list of groups.
    const STABLE_FROM: i16 = 7;
    let check = |code| check_offsets(group, code);
    let version = connection.version(ApiKey::OffsetFetch, STABLE_FROM)?;
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(None)
        .with_require_stable(require_stable && version == STABLE_FROM);
    let response = connection.send_with(request, version, std::time::Duration::ZERO).await?;
    check(response.error_code)?;
    let mut offsets = BTreeMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            check(partition.error_code)?;
            let committed = CommittedOffset {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
            };
            offsets.insert(TopicPartition::new(topic.name.as_str(), partition.partition_index), committed);
        }
    }
    offsets.retain(|_, committed| committed.offset >= 0);
    Ok(offsets)
}

pub(crate) fn check_offsets(group: &str, code: i16) -> Result<(), ClientError> {
    ApiError::check_code(code)
        .map_err(|error| ClientError::refused(format!("offsets of group {group:?}"), error))
}

pub(crate) async fn describe(
    connection: &Connection,
    broker: i32,
    group: &str,
) -> Result<GroupDescription, ClientError> {
    if connection.offered(ApiKey::ConsumerGroupDescribe).is_some() {
        match describe_consumer(connection, broker, group).await {
            // Kafka 3.7 to 3.9 offer the API even if the protocol is disabled.
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)
                ) => {}
            described => return described,
        }
    }
    match describe_classic(connection, broker, group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
            super::share_groups::describe(connection, broker, group).await?.ok_or(error)
        }
        described => described,
    }
}

async fn describe_consumer(
    connection: &Connection,
    broker: i32,
    group: &str,
) -> Result<GroupDescription, ClientError> {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(group))]);
    let response = connection.send(request).await?;
    let what = format!("group {group:?}");
    let found = response.groups.into_iter().next().ok_or_else(|| missing(&what))?;
    check_error(found.error_code, found.error_message.as_ref())
        .map_err(|error| ClientError::refused(what, error))?;
    let members = found.members.iter().map(|member| GroupMember {
        id: member.member_id.as_str().to_owned(),
        instance_id: member.instance_id.as_ref().map(|id| id.as_str().to_owned()),
        client_id: member.client_id.as_str().to_owned(),
        host: member.client_host.as_str().to_owned(),
        assignment: member
            .assignment
            .topic_partitions
            .iter()
            .flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|partition| TopicPartition::new(topic.topic_name.as_str(), *partition))
            })
            .collect(),
    });
    Ok(GroupDescription {
        id: group.to_owned(),
        kind: "consumer",
        state: found.group_state.as_str().to_owned(),
        assignor: found.assignor_name.as_str().to_owned(),
        coordinator: broker,
        members: members.collect(),
    })
}

async fn describe_classic(
    connection: &Connection,
    broker: i32,
    group: &str,
) -> Result<GroupDescription, ClientError> {
    let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(text(group))]);
    let response = connection.send(request).await?;
    let what = format!("group {group:?}");
    let found = response.groups.into_iter().next().ok_or_else(|| missing(&what))?;
    check_error(found.error_code, found.error_message.as_ref())
        .map_err(|error| ClientError::refused(what.clone(), error))?;
    // Before version 6, an unknown group is reported as `Dead`.
    if found.group_state.as_str() == "Dead" {
        let error = ApiError { code: ErrorCode::GroupIdNotFound, message: None };
        return Err(ClientError::refused(what, error));
    }
    let members = found.members.iter().map(|member| GroupMember {
        id: member.member_id.as_str().to_owned(),
        instance_id: member.group_instance_id.as_ref().map(|id| id.as_str().to_owned()),
        client_id: member.client_id.as_str().to_owned(),
        host: member.client_host.as_str().to_owned(),
        assignment: assignment(member.member_assignment.clone()).unwrap_or_default(),
    });
    Ok(GroupDescription {
        id: group.to_owned(),
        kind: "classic",
        state: found.group_state.as_str().to_owned(),
        assignor: found.protocol_data.as_str().to_owned(),
        coordinator: broker,
        members: members.collect(),
    })
}

/// Decodes a `ConsumerProtocolAssignment`. Other protocol types, such as Connect, use other formats.
pub(crate) fn assignment(bytes: Bytes) -> Result<Vec<TopicPartition>, WireError> {
    let mut reader = Reader::new(bytes, false);
    reader.i16()?;
    let mut partitions = Vec::new();
    for _ in 0..reader.count(6)? {
        let topic = reader.string()?;
        for _ in 0..reader.count(4)? {
            partitions.push(TopicPartition::new(topic.as_str(), reader.i32()?));
        }
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_classic_assignment_is_read_and_garbage_is_not() {
        let bytes =
            [&[0, 1, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3][..], &[255; 4]].concat();
        let expected = vec![TopicPartition::new("t", 0), TopicPartition::new("t", 3)];
        assert_eq!(assignment(bytes.into()), Ok(expected));
        assert!(assignment(Bytes::from_static(&[0, 0, 127, 255, 255, 255])).is_err());
    }
}
