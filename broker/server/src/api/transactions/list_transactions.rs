//! ListTransactions (key 66): the transactional ids that this broker coordinates (KIP-664).

use crate::api::Context;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use ottla_coordinator_core::{Alphabet, Pattern};
use ottla_node::network::Response;
use ottla_protocol::StrBytes;
use ottla_protocol::list_response::Entries;
use ottla_transactions_core::ListFilter;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, ProducerId};
use std::sync::Arc;

/// Runs off the network threads, because matching the pattern can take long.
pub async fn handle(context: &Context, request: &ListTransactionsRequest) -> Response {
    let failed =
        |error: ErrorCode| context.reply(ListTransactionsResponse::default().with_error_code(error.code()));
    context.broker.admission.run_heavy(|| list(context, request).unwrap_or_else(failed)).await
}

fn list(context: &Context, request: &ListTransactionsRequest) -> Result<Response, ErrorCode> {
    let filter = filter(context, request);
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let compiled = pattern.map(|pattern| Pattern::compile(pattern, Alphabet::Unicode));
    let mut pattern = compiled.transpose().map_err(|error| error.code())?;
    let mut matches =
        |id: &str| pattern.as_mut().map_or(Ok(true), |it| it.matches(id)).map_err(|error| error.code());
    let mut states = Entries::new(context.version);
    for shard in context.broker.transactions.led_shards(&context.image())? {
        // Network threads wait for the shard's lock, so the ACLs and the pattern are applied to a copy.
        let mut copied = Vec::new();
        let listed = shard.inspect(|machine| {
            let matching = machine.list()?.filter(|(_, transaction)| filter.matches(transaction));
            copied.extend(matching.map(|(id, it)| (Arc::clone(id), it.producer.id, it.state.name())));
            Ok(())
        });
        // Admin clients retry this error, which also fits a shard that is being replaced.
        listed.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        for (id, producer_id, state) in copied {
            // The ACL is checked first, or a refusal of the pattern would reveal something about a hidden id.
            if context.may(Operation::Describe, Resource::transactional_id(&id)) && matches(&id)? {
                states.push(&to_wire(&id, producer_id, state));
            }
        }
    }
    let unknown_states = filter.unknown_states().cloned().map(StrBytes::from_string).collect();
    let response = ListTransactionsResponse::default().with_unknown_state_filters(unknown_states);
    Ok(context.reply_with_list(response, states))
}

fn filter(context: &Context, request: &ListTransactionsRequest) -> ListFilter {
    let duration_ms = request.duration_filter;
    ListFilter {
        states: request.state_filters.iter().map(ToString::to_string).collect(),
        producer_ids: request.producer_id_filters.iter().map(|id| ProducerId(id.0)).collect(),
        started_before_ms: (duration_ms >= 0).then(|| context.broker.clock.wall_ms() - duration_ms),
    }
}

fn to_wire(id: &str, producer_id: ProducerId, state: &'static str) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(StrBytes::from_string(id.to_owned()).into())
        .with_producer_id(producer_id.0.into())
        .with_transaction_state(StrBytes::from_static_str(state))
}
