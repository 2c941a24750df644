//! InitProducerId (key 22): an id and epoch for an idempotent producer (KIP-98, KIP-360).

use crate::api::Context;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId as WireProducerId};
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, ProducerEpoch, ProducerId};

const NONE: i64 = -1;

/// Rejects transactional producers, because transactions are unsupported.
pub async fn handle(context: &Context, request: &InitProducerIdRequest) -> InitProducerIdResponse {
    match init(context, request).await {
        Ok((id, epoch)) => InitProducerIdResponse::default()
            .with_producer_id(WireProducerId(id.0))
            .with_producer_epoch(epoch.0),
        Err(error) => InitProducerIdResponse::default()
            .with_error_code(error.code())
            .with_producer_id(WireProducerId(-1))
            .with_producer_epoch(-1),
    }
}

async fn init(
    context: &Context,
    request: &InitProducerIdRequest,
) -> Result<(ProducerId, ProducerEpoch), ErrorCode> {
    authorize(context, request)?;
    // An epoch bump must carry both the id and the epoch (KIP-360).
    if (request.producer_id.0 == NONE) != (i64::from(request.producer_epoch) == NONE) {
        return Err(ErrorCode::InvalidRequest);
    }
    match request.transactional_id.as_ref().map(|id| id.as_str()) {
        Some("") => return Err(ErrorCode::InvalidRequest),
        Some(_) => return Err(ErrorCode::UnsupportedVersion),
        None => {}
    }
    // As in Kafka, a producer without a transactional id gets a new id instead of an epoch bump.
    let broker = &context.broker;
    let id = broker.producer_ids.next(&broker.metadata, broker.id()).await?;
    Ok((id, ProducerEpoch(0)))
}

/// A producer that may write to some topic needs no IdempotentWrite permission (KIP-679).
fn authorize(context: &Context, request: &InitProducerIdRequest) -> Result<(), ErrorCode> {
    match &request.transactional_id {
        Some(id) => context.authorize(Operation::Write, Resource::transactional_id(id)),
        None if context.has_permission_on_any_topic(Operation::Write) => Ok(()),
        None => context.authorize(Operation::IdempotentWrite, Resource::CLUSTER),
    }
}
