//! OffsetForLeaderEpoch (key 23): the end offset of a leader epoch (KIP-101, KIP-320).

use crate::api::Context;
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use ottla_replication_core::check_leader_epoch;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, LeaderEpoch, Offset};

pub fn handle(context: &Context, request: &OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
    let is_broker = context.has_cluster_permission(Operation::ClusterAction);
    let topics = request.topics.iter().map(|topic| {
        let authorized = if is_broker {
            Ok(())
        } else {
            context.authorize(Operation::Describe, Resource::topic(&topic.topic))
        };
        let partitions = topic.partitions.iter().map(|requested| {
            let entry = EpochEndOffset::default().with_partition(requested.partition);
            match authorized.and_then(|()| end_of(context, &topic.topic, requested)) {
                Ok((epoch, end)) => entry.with_leader_epoch(epoch.0).with_end_offset(end),
                Err(error) => entry.with_error_code(error.code()).with_leader_epoch(-1).with_end_offset(-1),
            }
        });
        let partitions = partitions.collect();
        OffsetForLeaderTopicResult::default().with_topic(topic.topic.clone()).with_partitions(partitions)
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}

fn end_of(
    context: &Context,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> Result<(LeaderEpoch, Offset), ErrorCode> {
    let replica = context.replica(topic, requested.partition)?;
    let state = replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?;
    check_leader_epoch(state.leader_epoch(), LeaderEpoch(requested.current_leader_epoch))
        .map_err(|error| error.code())?;
    let current = state.leader()?.leader_epoch();
    let wanted = LeaderEpoch(requested.leader_epoch);
    let log = state.log()?;
    if wanted == current {
        // The epoch may not have a record yet.
        return Ok((current, log.log_end_offset()));
    }
    Ok(log.end_offset_for_epoch(wanted).unwrap_or((LeaderEpoch::NONE, -1)))
}
