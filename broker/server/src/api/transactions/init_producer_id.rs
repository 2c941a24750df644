//! InitProducerId (key 22): an id and epoch for an idempotent or transactional producer (KIP-98, KIP-360).

use super::coordinator;
use crate::api::Context;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, ProducerEpoch, ProducerIdAndEpoch};

pub async fn handle(context: &Context, request: &InitProducerIdRequest) -> InitProducerIdResponse {
    let result = init(context, request).await;
    let producer = result.unwrap_or(ProducerIdAndEpoch::NONE);
    InitProducerIdResponse::default()
        .with_error_code(result.err().unwrap_or(ErrorCode::None).code())
        .with_producer_id(producer.id.0.into())
        .with_producer_epoch(producer.epoch.0)
}

async fn init(context: &Context, request: &InitProducerIdRequest) -> Result<ProducerIdAndEpoch, ErrorCode> {
    authorize(context, request)?;
    let producer = ProducerIdAndEpoch::new(request.producer_id.0, request.producer_epoch);
    // An epoch bump must carry both the id and the epoch (KIP-360).
    if producer.id.is_none() != producer.epoch.is_none() {
        return Err(ErrorCode::InvalidRequest);
    }
    if let Some(id) = &request.transactional_id {
        let operation =
            ottla_transactions_core::Operation::Init { timeout_ms: request.transaction_timeout_ms };
        return coordinator::execute(context, id, producer, operation).await;
    }
    // As in Kafka, a producer without a transactional id gets a new id instead of an epoch bump.
    let broker = &context.broker;
    let id = broker.producer_ids.next(&broker.metadata, broker.id()).await?;
    Ok(ProducerIdAndEpoch { id, epoch: ProducerEpoch(0) })
}

/// A producer that may write to some topic needs no IdempotentWrite permission (KIP-679).
fn authorize(context: &Context, request: &InitProducerIdRequest) -> Result<(), ErrorCode> {
    match &request.transactional_id {
        Some(id) => context.authorize(Operation::Write, Resource::transactional_id(id)),
        None if context.has_permission_on_any_topic(Operation::Write) => Ok(()),
        None => context.authorize(Operation::IdempotentWrite, Resource::CLUSTER),
    }
}
