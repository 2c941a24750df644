//! ACLs and transactions, answered as by a Kafka broker that has none of them.
//!
//! Administration tools and MirrorMaker list these on every cluster and fail if the APIs are missing.

use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::*;
use ottla_protocol::StrBytes;
use ottla_types::ErrorCode;

fn no_authorizer() -> Option<StrBytes> {
    Some(StrBytes::from_static_str("No Authorizer is configured on the broker"))
}

pub(super) fn describe_acls() -> DescribeAclsResponse {
    DescribeAclsResponse::default()
        .with_error_code(ErrorCode::SecurityDisabled.code())
        .with_error_message(no_authorizer())
}

pub(super) fn create_acls(request: &CreateAclsRequest) -> CreateAclsResponse {
    let refused = AclCreationResult::default()
        .with_error_code(ErrorCode::SecurityDisabled.code())
        .with_error_message(no_authorizer());
    CreateAclsResponse::default().with_results(vec![refused; request.creations.len()])
}

pub(super) fn delete_acls(request: &DeleteAclsRequest) -> DeleteAclsResponse {
    let refused = DeleteAclsFilterResult::default()
        .with_error_code(ErrorCode::SecurityDisabled.code())
        .with_error_message(no_authorizer());
    DeleteAclsResponse::default().with_filter_results(vec![refused; request.filters.len()])
}

pub(super) fn list_transactions() -> ListTransactionsResponse {
    ListTransactionsResponse::default()
}

pub(super) fn describe_transactions(request: DescribeTransactionsRequest) -> DescribeTransactionsResponse {
    let states = request.transactional_ids.into_iter().map(|id| {
        TransactionState::default()
            .with_transactional_id(id)
            .with_error_code(ErrorCode::TransactionalIdNotFound.code())
    });
    DescribeTransactionsResponse::default().with_transaction_states(states.collect())
}
