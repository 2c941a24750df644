//! Transactions, answered as by a Kafka broker that has none.
//!
//! Administration tools and MirrorMaker list these on every cluster and fail if the APIs are missing.

use super::Context;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::*;
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};

pub(super) fn list_transactions() -> ListTransactionsResponse {
    ListTransactionsResponse::default()
}

pub(super) fn describe_transactions(
    context: &Context,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let states = request.transactional_ids.into_iter().map(|id| {
        let denied = context.authorize(Operation::Describe, Resource::transactional_id(&id)).err();
        TransactionState::default()
            .with_transactional_id(id)
            .with_error_code(denied.unwrap_or(ErrorCode::TransactionalIdNotFound).code())
    });
    DescribeTransactionsResponse::default().with_transaction_states(states.collect())
}
