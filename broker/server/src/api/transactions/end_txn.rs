//! EndTxn (key 26): commits or aborts a transaction. The response precedes the markers.

use super::coordinator;
use crate::api::Context;
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse};
use ottla_transactions_core::Operation;
use ottla_types::acl::{self, Resource};
use ottla_types::{ErrorCode, ProducerIdAndEpoch, TransactionVersion};

/// From this version on, every transaction has its own epoch (KIP-890).
const EPOCH_BUMP_FROM: i16 = 5;

pub async fn handle(context: &Context, request: &EndTxnRequest) -> EndTxnResponse {
    context.broker.stall_watch.end_wait(&context.connection);
    let response = EndTxnResponse::default();
    match end(context, request).await {
        Ok(next) if context.version >= EPOCH_BUMP_FROM => {
            response.with_producer_id(next.id.0.into()).with_producer_epoch(next.epoch.0)
        }
        Ok(_) => response,
        Err(error) => response.with_error_code(error.code()),
    }
}

async fn end(context: &Context, request: &EndTxnRequest) -> Result<ProducerIdAndEpoch, ErrorCode> {
    context.authorize(acl::Operation::Write, Resource::transactional_id(&request.transactional_id))?;
    let version =
        if context.version >= EPOCH_BUMP_FROM { TransactionVersion::V2 } else { TransactionVersion::V0 };
    let producer = ProducerIdAndEpoch::new(request.producer_id.0, request.producer_epoch);
    let operation = Operation::End { is_commit: request.committed, version };
    coordinator::execute(context, &request.transactional_id, producer, operation).await
}
