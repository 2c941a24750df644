//! ConsumerGroupHeartbeat (key 68, KIP-848): updates a member's state and returns its assignment.

use crate::api::Context;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use ottla_groups_core::Refusal;
use ottla_groups_core::classic::Client;
use ottla_groups_core::consumer::{HeartbeatReply, HeartbeatRequest, Partitions, TopicFilter};
use ottla_protocol::StrBytes;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, TopicId, random_uuid};

/// From this version on, clients generate their member id (KIP-1082).
const CLIENT_MEMBER_IDS_FROM: i16 = 1;

/// Responds once the resulting state changes are committed.
pub async fn handle(
    context: &Context,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    match heartbeat(context, &request).await {
        Ok(reply) => {
            let assignment = reply.assignment.map(|owned| {
                let topics = owned.into_iter().map(|(topic, partitions)| {
                    TopicPartitions::default()
                        .with_topic_id(topic.0)
                        .with_partitions(partitions.into_iter().collect())
                });
                Assignment::default().with_topic_partitions(topics.collect())
            });
            ConsumerGroupHeartbeatResponse::default()
                .with_member_id(Some(StrBytes::from_string(reply.member_id.to_string())))
                .with_member_epoch(reply.member_epoch)
                .with_heartbeat_interval_ms(reply.heartbeat_interval_ms)
                .with_assignment(assignment)
        }
        Err((error, message)) => ConsumerGroupHeartbeatResponse::default()
            .with_error_code(error.code())
            .with_error_message(message.map(StrBytes::from_string)),
    }
}

fn authorize(context: &Context, request: &ConsumerGroupHeartbeatRequest) -> Result<(), ErrorCode> {
    context.authorize(Operation::Read, Resource::group(&request.group_id))?;
    let mut topics = request.subscribed_topic_names.iter().flatten();
    topics.try_for_each(|topic| context.authorize(Operation::Describe, Resource::topic(topic)))
}

async fn heartbeat(
    context: &Context,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<HeartbeatReply, (ErrorCode, Option<String>)> {
    context.broker.groups.check_consumer_protocol().map_err(|error| (error, None))?;
    authorize(context, request).map_err(|error| (error, None))?;
    if context.version >= CLIENT_MEMBER_IDS_FROM && request.member_id.is_empty() {
        return Err((ErrorCode::InvalidRequest, Some("MemberId can't be empty.".to_owned())));
    }
    let shard = context.broker.groups.shard_of(&context.image(), &request.group_id);
    let shard = shard.map_err(|error| (error, None))?;
    if request.member_epoch == 0 {
        context.broker.mirrors.admit_member(&request.group_id).await.map_err(|error| (error, None))?;
    }
    let host = context.client_host();
    let topics = request.subscribed_topic_names.as_ref();
    let may_describe = |topic: &str| context.may_describe_topic(topic);
    let command = HeartbeatRequest {
        group_id: &request.group_id,
        member_id: &request.member_id,
        member_epoch: request.member_epoch,
        instance_id: request.instance_id.as_deref(),
        rack_id: request.rack_id.as_deref(),
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        subscribed_topics: topics.map(|names| names.iter().map(|name| name.as_str()).collect()),
        subscribed_regex: request.subscribed_topic_regex.as_deref(),
        visible_topics: TopicFilter(&may_describe),
        server_assignor: request.server_assignor.as_deref(),
        owned: request.topic_partitions.as_ref().map(|topics| {
            let topics = topics.iter();
            topics
                .map(|topic| (TopicId(topic.topic_id), topic.partitions.iter().copied().collect()))
                .collect::<Partitions>()
        }),
        client: Client { id: &context.client_id, host: &host },
        fresh_id: random_uuid(),
    };
    let mut message = None;
    let pending = shard.heartbeat(
        Some(command.group_id),
        |machine, call| {
            machine.consumer_heartbeat(call, &command).map_err(|refusal: Refusal| {
                message = Some(refusal.message().to_owned());
                refusal.code()
            })
        },
        |reply| reply.only_confirms(command.member_epoch),
    );
    let result = pending.await;
    result.map_err(|error| (error, message))
}
