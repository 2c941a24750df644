//! DescribeTransactions (key 65): the state and partitions of transactional ids (KIP-664).

use crate::api::Context;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse, TopicName};
use ottla_protocol::StrBytes;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, TopicPartition};

pub fn handle(context: &Context, request: DescribeTransactionsRequest) -> DescribeTransactionsResponse {
    let states = request.transactional_ids.into_iter().map(|id| {
        let failed = |error: ErrorCode| TransactionState::default().with_error_code(error.code());
        describe(context, &id).unwrap_or_else(failed).with_transactional_id(id)
    });
    DescribeTransactionsResponse::default().with_transaction_states(states.collect())
}

fn describe(context: &Context, id: &str) -> Result<TransactionState, ErrorCode> {
    context.authorize(Operation::Describe, Resource::transactional_id(id))?;
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let shard = context.broker.transactions.shard_of(&context.image(), id)?;
    let transaction = shard.inspect(|machine| machine.describe(id).cloned())?;
    let visible = TopicPartition::by_topic(&transaction.partitions)
        .filter(|(topic, _)| context.may_describe_topic(topic));
    let topics = visible.map(|(topic, indexes)| {
        TopicData::default()
            .with_topic(TopicName(StrBytes::from_string(topic.to_owned())))
            .with_partitions(indexes)
    });
    Ok(TransactionState::default()
        .with_transaction_state(StrBytes::from_static_str(transaction.state.name()))
        .with_transaction_timeout_ms(transaction.timeout_ms)
        .with_transaction_start_time_ms(transaction.start_ms)
        .with_producer_id(transaction.producer.id.0.into())
        .with_producer_epoch(transaction.producer.epoch.0)
        .with_topics(topics.collect()))
}
