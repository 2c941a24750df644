//! DescribeProducers (key 61, KIP-664): the producer state of partitions. Followers respond too, because
//! `kafka-transactions find-hanging --broker-id` asks one broker about all of its replicas.

use crate::api::Context;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, ProducerId as WireProducerId,
};
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};

pub fn handle(context: &Context, request: &DescribeProducersRequest) -> DescribeProducersResponse {
    let topics = request.topics.iter().map(|topic| {
        let authorized = context.authorize(Operation::Read, Resource::topic(&topic.name));
        let partitions = topic.partition_indexes.iter().map(|&index| {
            let entry = PartitionResponse::default().with_partition_index(index);
            match authorized.and_then(|()| producers(context, &topic.name, index)) {
                Ok(producers) => entry.with_active_producers(producers),
                Err(error) => entry.with_error_code(error.code()),
            }
        });
        let partitions = partitions.collect();
        TopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions)
    });
    DescribeProducersResponse::default().with_topics(topics.collect())
}

fn producers(context: &Context, topic: &str, index: i32) -> Result<Vec<ProducerState>, ErrorCode> {
    let replica = context.replica(topic, index)?;
    let state = replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?;
    let log = state.log()?;
    let known = log.producers();
    let described = known.into_iter().map(|producer| {
        ProducerState::default()
            .with_producer_id(WireProducerId(producer.producer_id.0))
            .with_producer_epoch(i32::from(producer.producer_epoch.0))
            .with_last_sequence(producer.last_sequence)
            .with_last_timestamp(producer.last_timestamp)
            .with_coordinator_epoch(producer.coordinator_epoch)
            .with_current_txn_start_offset(producer.transaction_start_offset)
    });
    Ok(described.collect())
}
