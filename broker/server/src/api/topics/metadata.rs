//! Metadata (key 3): brokers, topics and partition leaders, with optional topic auto-creation.

use crate::api::topics::auto_create;
use crate::api::{Context, listing};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId as WireBrokerId, MetadataRequest, MetadataResponse, TopicName};
use ottla_controller::is_valid_topic_name;
use ottla_metadata::{BrokerImage, Image, PartitionImage, TopicImage};
use ottla_node::network::Response;
use ottla_protocol::StrBytes;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{BrokerId, ErrorCode, TopicId, is_internal_topic};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;

/// The first version that can request a topic by id.
const TOPIC_IDS_FROM: i16 = 12;

pub async fn handle_unless_outdated(context: &Context, request: MetadataRequest) -> Response {
    if context.broker.registration.is_hung.load(Acquire) {
        return context
            .refuse_by_closing(ErrorCode::KafkaStorageError, "a log directory hangs; ask another broker");
    }
    if context.broker.registration.is_stale(&context.image()) {
        let reason = "this broker is fenced and its metadata is out of date; ask another broker";
        return context.refuse_by_closing(ErrorCode::BrokerNotAvailable, reason);
    }
    // This broker would only name itself as the leader again, and a client keeps asking where it has a connection.
    // Other connections get an answer, because without any quorum no broker has a better one.
    if context.broker.registration.isolation.is_isolated() && context.connection.was_turned_away.load(Acquire)
    {
        let reason = "this broker is cut off from the controller; ask another broker";
        return context.refuse_by_closing(ErrorCode::BrokerNotAvailable, reason);
    }
    handle(context, request).await
}

async fn handle(context: &Context, mut request: MetadataRequest) -> Response {
    // The id takes precedence: Kafka's Java client sends an empty name beside it.
    for topic in request.topics.iter_mut().flatten().filter(|topic| !topic.topic_id.is_nil()) {
        topic.name = None;
    }
    context.broker.metadata.await_elections().await;
    let Some(topics) = wanted_topics(&request, context.version) else {
        let entries = context.image().topics().len() + context.image().partition_count();
        let build = async { respond(context, &request, |image| describe_all(context, image)) };
        return listing::sized(context, entries * listing::ENTRY_BYTES, build).await;
    };
    let image = context.image();
    let authorized: Vec<_> = topics.iter().map(|topic| authorize(context, &image, topic)).collect();
    let partitions: usize =
        topics.iter().filter_map(|topic| find(&image, topic)).map(|topic| topic.partitions.len()).sum();
    let mut failed = BTreeMap::new();
    // Versions 0 to 3 lack the flag, and Kafka treats it as set.
    let may_create = context.version < 4 || request.allow_auto_topic_creation;
    if may_create && context.broker.config.auto_create_topics {
        let visible = topics.iter().zip(&authorized).filter(|(_, authorized)| authorized.is_ok());
        let names = visible.filter_map(|(topic, _)| topic.name.as_ref());
        let missing: Vec<String> =
            names.filter(|name| image.topic_id(name).is_none()).map(|name| name.to_string()).collect();
        if !missing.is_empty() {
            failed = auto_create::topics(context, missing).await;
        }
    }
    drop(image);
    let build =
        async { respond(context, &request, |image| describe_each(image, topics, authorized, &failed)) };
    listing::sized(context, partitions * listing::ENTRY_BYTES, build).await
}

/// The whole response reflects one image.
fn respond(
    context: &Context,
    request: &MetadataRequest,
    describe: impl FnOnce(&Image) -> Vec<MetadataResponseTopic>,
) -> MetadataResponse {
    let image = context.image();
    let mut topics = describe(&image);
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    for topic in topics.iter_mut().filter(|topic| topic.error_code != denied) {
        if let Some(name) = &topic.name {
            topic.topic_authorized_operations = context
                .authorized_operations(request.include_topic_authorized_operations, Resource::topic(name));
        }
    }
    let me = context.broker.metadata.broker_id();
    MetadataResponse::default()
        .with_brokers(brokers(&image, &context.listener, me, &topics))
        .with_cluster_id(Some(StrBytes::from_string(image.cluster_id().to_owned())))
        .with_controller_id(WireBrokerId(context.broker.metadata.controller_for_clients().0))
        .with_topics(topics)
        .with_cluster_authorized_operations(
            context.authorized_operations(request.include_cluster_authorized_operations, Resource::CLUSTER),
        )
}

/// Returns `None` for all topics, which version 0 encodes as an empty list.
fn wanted_topics(request: &MetadataRequest, version: i16) -> Option<&[MetadataRequestTopic]> {
    match request.topics.as_deref() {
        Some([]) if version == 0 => None,
        topics => topics,
    }
}

fn describe_all(context: &Context, image: &Image) -> Vec<MetadataResponseTopic> {
    let visible = image.topic_ids().iter().filter(|(name, _)| context.may_describe_topic(name));
    visible.filter_map(|(_, &id)| image.topic(id)).map(|topic| describe(image, topic)).collect()
}

fn describe_each(
    image: &Image,
    topics: &[MetadataRequestTopic],
    authorized: Vec<Result<(), ErrorCode>>,
    failed: &BTreeMap<String, ErrorCode>,
) -> Vec<MetadataResponseTopic> {
    let described = topics.iter().zip(authorized).map(|(topic, authorized)| match authorized {
        Ok(()) => describe_requested(image, topic, failed),
        // Names are not nullable in the versions that cannot request a topic by id.
        Err(ErrorCode::InvalidRequest) => {
            refused(topic, ErrorCode::InvalidRequest).with_name(Some(TopicName::default()))
        }
        Err(error) => refused(topic, error),
    });
    described.collect()
}

fn authorize(context: &Context, image: &Image, wanted: &MetadataRequestTopic) -> Result<(), ErrorCode> {
    let name: &str = match &wanted.name {
        Some(name) => name,
        None if context.version < TOPIC_IDS_FROM => return Err(ErrorCode::InvalidRequest),
        None => &image.topic(TopicId(wanted.topic_id)).ok_or(ErrorCode::UnknownTopicId)?.name,
    };
    context.authorize(Operation::Describe, Resource::topic(name))
}

/// Repeats only what the client sent, so the entry reveals neither the topic's id nor its name.
fn refused(wanted: &MetadataRequestTopic, error: ErrorCode) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(error.code())
        .with_name(wanted.name.clone())
        .with_topic_id(wanted.topic_id)
}

/// The unfenced brokers. If there is none, a response with topics names the broker that sends it.
///
/// librdkafka retries a response that has neither brokers nor topics. After one that has only topics, it forgets all
/// its brokers, and never connects again.
fn brokers(
    image: &Image,
    listener: &str,
    me: BrokerId,
    topics: &[MetadataResponseTopic],
) -> Vec<MetadataResponseBroker> {
    let unfenced =
        image.brokers().values().filter(|broker| !broker.fenced && !broker.is_exclusive_controller());
    let mut listed: Vec<_> = unfenced.filter_map(|broker| describe_broker(broker, listener)).collect();
    if listed.is_empty() && !topics.is_empty() {
        listed.extend(image.broker(me).and_then(|broker| describe_broker(broker, listener)));
    }
    listed
}

fn describe_broker(broker: &BrokerImage, listener: &str) -> Option<MetadataResponseBroker> {
    let endpoint = broker.endpoint(listener)?;
    let described = MetadataResponseBroker::default()
        .with_node_id(WireBrokerId(broker.id.0))
        .with_host(StrBytes::from_string(endpoint.host.clone()))
        .with_port(i32::try_from(endpoint.port).unwrap_or_default())
        .with_rack(broker.rack.clone().map(StrBytes::from_string));
    Some(described)
}

fn find<'a>(image: &'a Image, wanted: &MetadataRequestTopic) -> Option<&'a Arc<TopicImage>> {
    match &wanted.name {
        Some(name) => image.topic_by_name(name),
        None => image.topic(TopicId(wanted.topic_id)),
    }
}

fn describe_requested(
    image: &Image,
    wanted: &MetadataRequestTopic,
    failed: &BTreeMap<String, ErrorCode>,
) -> MetadataResponseTopic {
    if let Some(topic) = find(image, wanted) {
        return describe(image, topic);
    }
    let error = match &wanted.name {
        None => ErrorCode::UnknownTopicId,
        Some(name) if !is_valid_topic_name(name) => ErrorCode::InvalidTopicException,
        Some(name) => failed.get(name.as_str()).copied().unwrap_or(ErrorCode::UnknownTopicOrPartition),
    };
    refused(wanted, error).with_is_internal(wanted.name.as_ref().is_some_and(|name| is_internal_topic(name)))
}

fn describe(image: &Image, topic: &TopicImage) -> MetadataResponseTopic {
    let partitions = topic.partitions.iter().enumerate();
    MetadataResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.to_string()))))
        .with_topic_id(topic.id.0)
        .with_is_internal(is_internal_topic(&topic.name))
        .with_partitions(
            partitions.map(|(index, partition)| describe_partition(image, index, partition)).collect(),
        )
}

pub(super) fn describe_partition(
    image: &Image,
    index: usize,
    partition: &PartitionImage,
) -> MetadataResponsePartition {
    let error = if partition.leader.is_none() { ErrorCode::LeaderNotAvailable } else { ErrorCode::None };
    MetadataResponsePartition::default()
        .with_error_code(error.code())
        .with_partition_index(i32::try_from(index).unwrap_or(i32::MAX))
        .with_leader_id(WireBrokerId(partition.leader.0))
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(wire_ids(&partition.replicas))
        .with_isr_nodes(wire_ids(&partition.isr))
        .with_offline_replicas(wire_ids(&offline_replicas(image, partition)))
}

/// The replicas on fenced or unregistered brokers.
fn offline_replicas(image: &Image, partition: &PartitionImage) -> Vec<BrokerId> {
    let is_live = |id: &BrokerId| image.broker(*id).is_some_and(|broker| !broker.fenced);
    partition.replicas.iter().copied().filter(|id| !is_live(id)).collect()
}

pub fn wire_ids(ids: &[BrokerId]) -> Vec<WireBrokerId> {
    ids.iter().map(|id| WireBrokerId(id.0)).collect()
}
