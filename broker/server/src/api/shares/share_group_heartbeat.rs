//! ShareGroupHeartbeat (key 76): updates a member's state and returns its assignment.

use crate::api::Context;
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use ottla_groups_core::classic::Client;
use ottla_groups_core::share::HeartbeatRequest;
use ottla_types::ApiError;
use ottla_types::acl::{Operation, Resource};

/// Responds once the resulting state changes are committed.
pub async fn handle(
    context: &Context,
    request: &ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, ApiError> {
    let (group_id, topics) = (request.group_id.as_str(), request.subscribed_topic_names.as_ref());
    super::check_group(context, Operation::Read, group_id)?;
    topics
        .into_iter()
        .flatten()
        .try_for_each(|topic| context.authorize(Operation::Describe, Resource::topic(topic)))?;
    let command = HeartbeatRequest {
        group_id,
        member_id: &request.member_id,
        member_epoch: request.member_epoch,
        rack_id: request.rack_id.as_deref(),
        subscribed_topics: topics.map(|names| names.iter().map(|name| name.as_str()).collect()),
        client: Client { id: &context.client_id, host: &context.client_host() },
    };
    let (shard, mut refusal) = (context.broker.groups.shard_of(&context.image(), group_id)?, None);
    if let Some(topics) = command.subscribed_topics.as_ref().filter(|_| command.member_epoch == 0) {
        let topics: Vec<&str> = topics.iter().map(AsRef::as_ref).collect();
        Box::pin(context.broker.mirrors.admit_worker(group_id, &topics)).await;
    }
    let pending = shard.heartbeat(
        Some(group_id),
        |machine, call| machine.share_heartbeat(call, &command).map_err(|it| refusal.insert(it).code()),
        |(reply, _)| reply.only_confirms(command.member_epoch),
    );
    let (reply, needs_state) = pending.await.map_err(|code| refusal.map_or(code.into(), ApiError::from))?;
    if needs_state {
        context.broker.queues.initialize(group_id, Vec::new());
    }
    let assignment = reply.assignment.map(|assigned| {
        let topics = assigned.into_iter().map(|(topic, indexes)| {
            TopicPartitions::default().with_topic_id(topic.0).with_partitions(Vec::from_iter(indexes))
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    Ok(ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(request.member_id.clone()))
        .with_member_epoch(reply.member_epoch)
        .with_heartbeat_interval_ms(reply.heartbeat_interval_ms)
        .with_assignment(assignment))
}
