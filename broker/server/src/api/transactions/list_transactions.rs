//! ListTransactions (key 66): the transactional ids that this broker coordinates (KIP-664).

use crate::api::Context;
use crate::network::Response;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use ottla_core::transaction::{ListFilter, Transaction};
use ottla_protocol::StrBytes;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, ProducerId};

/// Builds one listing at a time, because each may copy most of the ids.
pub async fn handle(context: &Context, request: &ListTransactionsRequest) -> Response {
    let failed = |error: ErrorCode| ListTransactionsResponse::default().with_error_code(error.code());
    context.broker.admission.run_heavy(|| context.reply(&list(context, request).unwrap_or_else(failed))).await
}

fn list(context: &Context, request: &ListTransactionsRequest) -> Result<ListTransactionsResponse, ErrorCode> {
    let filter = filter(context, request)?;
    let mut states = Vec::new();
    for shard in context.broker.transactions.led_shards(&context.image())? {
        let listed = shard.inspect(|machine| {
            let matching = machine.list()?.filter(|(id, transaction)| filter.matches(id, transaction));
            states.extend(matching.map(|(id, transaction)| to_wire(id, transaction)));
            Ok(())
        });
        // Admin clients retry this error, which also fits a shard that is being replaced.
        listed.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
    }
    states.retain(|state| {
        context.may(Operation::Describe, Resource::transactional_id(&state.transactional_id))
    });
    Ok(ListTransactionsResponse::default()
        .with_unknown_state_filters(filter.unknown_states().cloned().map(StrBytes::from_string).collect())
        .with_transaction_states(states))
}

fn filter(context: &Context, request: &ListTransactionsRequest) -> Result<ListFilter, ErrorCode> {
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let duration_ms = request.duration_filter;
    Ok(ListFilter {
        states: request.state_filters.iter().map(ToString::to_string).collect(),
        producer_ids: request.producer_id_filters.iter().map(|id| ProducerId(id.0)).collect(),
        started_before_ms: (duration_ms >= 0).then(|| context.broker.clock.wall_ms() - duration_ms),
        pattern: pattern.map(ListFilter::compile).transpose()?,
    })
}

fn to_wire(id: &str, transaction: &Transaction) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(StrBytes::from_string(id.to_owned()).into())
        .with_producer_id(transaction.producer.id.0.into())
        .with_transaction_state(StrBytes::from_static_str(transaction.state.name()))
}
