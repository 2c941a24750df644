//! AddPartitionsToTxn (key 24). Producers send versions 0 to 3 for their own transaction. Partition leaders
//! send later versions for many transactions, to add or only to verify partitions (KIP-890).
//!
//! The response lists transactions and partitions in the order of the request.

use super::coordinator::for_version;
use crate::api::Context;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use ottla_metadata::Image;
use ottla_transactions::ASKS_AGAIN_TAG;
use ottla_transactions_core::PartitionsRequest;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, ProducerIdAndEpoch, TopicPartition, TransactionVersion, is_internal_topic};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const BATCHED_FROM: i16 = 4;
/// A leader that asks again gets `REQUEST_TIMED_OUT` after this time, so that one stalled shard does not
/// hold up the connection that all its transactions share.
const BROKER_TIMEOUT: Duration = Duration::from_millis(250);

pub async fn handle(context: &Context, request: &AddPartitionsToTxnRequest) -> AddPartitionsToTxnResponse {
    let response = AddPartitionsToTxnResponse::default();
    if context.version < BATCHED_FROM {
        let codes = for_producer(context, request).await.into_iter().map(|code| for_version(context, code));
        return response.with_results_by_topic_v3_and_below(results(&request.v3_and_below_topics, codes));
    }
    match context.authorize(Operation::ClusterAction, Resource::CLUSTER) {
        Ok(()) => response.with_results_by_transaction(for_leader(context, request).await),
        Err(error) => response.with_error_code(error.code()),
    }
}

async fn for_producer(context: &Context, request: &AddPartitionsToTxnRequest) -> Vec<ErrorCode> {
    let (id, topics) = (&request.v3_and_below_transactional_id, &request.v3_and_below_topics);
    let partitions = partitions(topics);
    if let Err(error) = context.authorize(Operation::Write, Resource::transactional_id(id)) {
        return vec![error; partitions.len()];
    }
    let image = context.image();
    let codes: Vec<_> = partitions.iter().map(|partition| check(context, &image, partition).err()).collect();
    if codes.iter().any(Option::is_some) {
        return codes.into_iter().map(|code| code.unwrap_or(ErrorCode::OperationNotAttempted)).collect();
    }
    let request = PartitionsRequest {
        transactional_id: id.as_str().into(),
        producer: ProducerIdAndEpoch::new(
            request.v3_and_below_producer_id.0,
            request.v3_and_below_producer_epoch,
        ),
        verify_only: false,
        partitions,
    };
    context.broker.transactions.add_or_verify_here(&image, request, TransactionVersion::V0).await
}

fn check(context: &Context, image: &Image, partition: &TopicPartition) -> Result<(), ErrorCode> {
    if is_internal_topic(&partition.topic) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    context.authorize_topic_name(image, Operation::Write, &partition.topic)?;
    image.partition_by_name(partition).map(drop).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// All transactions are submitted before the first wait, so that their records share appends.
async fn for_leader(context: &Context, request: &AddPartitionsToTxnRequest) -> Vec<AddPartitionsToTxnResult> {
    let image = context.image();
    let submitted = request.transactions.iter().map(|transaction| {
        let request = PartitionsRequest {
            transactional_id: transaction.transactional_id.as_str().into(),
            producer: ProducerIdAndEpoch::new(transaction.producer_id.0, transaction.producer_epoch),
            verify_only: transaction.verify_only,
            partitions: partitions(&transaction.topics),
        };
        context.broker.transactions.add_or_verify_here(&image, request, TransactionVersion::V2)
    });
    let submitted: Vec<_> = submitted.collect();
    let mut all = Vec::with_capacity(submitted.len());
    let deadline = Instant::now() + BROKER_TIMEOUT;
    for (transaction, codes) in request.transactions.iter().zip(submitted) {
        let codes = if request.unknown_tagged_fields.contains_key(&ASKS_AGAIN_TAG) {
            timeout_at(deadline, codes).await.unwrap_or_default()
        } else {
            codes.await
        };
        let codes = codes.into_iter().chain(std::iter::repeat(ErrorCode::RequestTimedOut));
        all.push(
            AddPartitionsToTxnResult::default()
                .with_transactional_id(transaction.transactional_id.clone())
                .with_topic_results(results(&transaction.topics, codes)),
        );
    }
    all
}

fn partitions(topics: &[AddPartitionsToTxnTopic]) -> Vec<TopicPartition> {
    topics.iter().flat_map(|topic| TopicPartition::of_topic(&topic.name, &topic.partitions)).collect()
}

fn results(
    topics: &[AddPartitionsToTxnTopic],
    mut codes: impl Iterator<Item = ErrorCode>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let result = |topic: &AddPartitionsToTxnTopic| {
        let partitions = topic.partitions.iter().zip(&mut codes).map(|(index, code)| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(*index)
                .with_partition_error_code(code.code())
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    };
    topics.iter().map(result).collect()
}
