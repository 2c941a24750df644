//! AddOffsetsToTxn (key 25): adds a group's partition of `__consumer_offsets` to a transaction.

use super::coordinator;
use crate::api::Context;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use ottla_coordinator::StateTopic;
use ottla_transactions_core::Operation;
use ottla_types::acl::{self, Resource};
use ottla_types::{ErrorCode, OFFSETS_TOPIC, ProducerIdAndEpoch, TopicPartition, TransactionVersion};

pub async fn handle(context: &Context, request: &AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    let error = add(context, request).await.err().unwrap_or(ErrorCode::None);
    AddOffsetsToTxnResponse::default().with_error_code(error.code())
}

async fn add(context: &Context, request: &AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    context.authorize(acl::Operation::Write, Resource::transactional_id(&request.transactional_id))?;
    context.authorize(acl::Operation::Read, Resource::group(&request.group_id))?;
    // Producers look up the group's coordinator only afterwards, so its topic may not exist yet.
    StateTopic::GROUPS.create_if_missing(&context.broker.metadata).await;
    let partition = StateTopic::GROUPS.partition_of(&context.image(), &request.group_id)?;
    let partitions = vec![TopicPartition::new(OFFSETS_TOPIC, partition)];
    let producer = ProducerIdAndEpoch::new(request.producer_id.0, request.producer_epoch);
    let operation = Operation::Add { partitions, version: TransactionVersion::V0 };
    coordinator::execute(context, &request.transactional_id, producer, operation).await?;
    context.broker.stall_watch.begin_wait(&context.connection, producer.id, partition);
    Ok(())
}
