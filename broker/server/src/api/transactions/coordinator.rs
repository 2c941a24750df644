//! Passes a producer's request to the transaction coordinator on this broker.

use crate::api::Context;
use ottla_protocol::ApiKey;
use ottla_transactions_core::{Operation, Reply, Request};
use ottla_types::{ErrorCode, ProducerIdAndEpoch};

/// Returns the identity with which the producer continues, or an error that its API version knows.
pub(super) async fn execute(
    context: &Context,
    transactional_id: &str,
    producer: ProducerIdAndEpoch,
    operation: Operation,
) -> Result<ProducerIdAndEpoch, ErrorCode> {
    if transactional_id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let broker = &context.broker;
    let mut request =
        Request { transactional_id: transactional_id.into(), producer, operation, new_producer_id: None };
    loop {
        let shard = broker.transactions.shard_of(&context.image(), transactional_id)?;
        match ottla_transactions::submit(&shard, request.clone())
            .await
            .map_err(|error| for_version(context, error))?
        {
            Reply::Producer(producer) => return Ok(producer),
            Reply::NeedsProducerId => {
                let id = broker.producer_ids.next(&broker.metadata, broker.id()).await;
                // This is the error that every client retries while the controller is unavailable.
                request.new_producer_id = Some(id.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?);
            }
            Reply::Verified(_) => unreachable!("only partition leaders verify partitions"),
        }
    }
}

/// Replaces `PRODUCER_FENCED` for clients that predate it (KIP-588).
pub(super) fn for_version(context: &Context, error: ErrorCode) -> ErrorCode {
    let known_from = if context.key == ApiKey::InitProducerId { 4 } else { 2 };
    match error {
        ErrorCode::ProducerFenced if context.version < known_from => ErrorCode::InvalidProducerEpoch,
        other => other,
    }
}
