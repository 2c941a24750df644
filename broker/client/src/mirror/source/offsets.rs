//! Looks up the offsets of many partitions with one request to each leader.

use super::{Source, SourceMetadata};
use crate::admin::text;
use crate::{ClientError, Connection, Isolation, OffsetSpec};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

/// The last version without a timeout for remote storage, whose default of 0 would have to be replaced.
const MAX_VERSION: i16 = 9;

/// An offset is -1 if no record matches a timestamp.
pub type SourceOffsets = BTreeMap<TopicPartition, Result<Offset, ErrorCode>>;

/// Asks the leader of `partitions`, each in its current leader epoch.
pub async fn list_offsets(
    leader: &Connection,
    partitions: &[(TopicPartition, LeaderEpoch)],
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<SourceOffsets, ClientError> {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (at, epoch) in partitions {
        let partition = ListOffsetsPartition::default().with_partition_index(at.partition);
        topics
            .entry(&at.topic)
            .or_default()
            .push(partition.with_current_leader_epoch(epoch.0).with_timestamp(spec.code()));
    }
    let topic = |(name, partitions)| {
        ListOffsetsTopic::default().with_name(TopicName(text(name))).with_partitions(partitions)
    };
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(i8::from(isolation == Isolation::ReadCommitted))
        .with_topics(topics.into_iter().map(topic).collect());
    let mut offsets = SourceOffsets::new();
    for topic in leader.send_with(request, MAX_VERSION, Duration::ZERO).await?.topics {
        for found in topic.partitions {
            let offset = if found.error_code == 0 {
                Ok(found.offset)
            } else {
                Err(ErrorCode::from_code(found.error_code))
            };
            offsets.insert(TopicPartition::new(topic.name.as_str(), found.partition_index), offset);
        }
    }
    Ok(offsets)
}

impl Source {
    /// Returns an entry for each of `partitions`. An unreachable leader fails only its own.
    pub async fn offsets(
        &self,
        metadata: &SourceMetadata,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> SourceOffsets {
        let leader =
            |at: &TopicPartition| metadata.leader(&at.topic, at.partition).map(|it| (it.broker, it.epoch));
        let leaders = partitions.iter().map(|at| (at, leader(at))).collect();
        self.admin.offsets_at_leaders(leaders, spec, isolation).await
    }
}
