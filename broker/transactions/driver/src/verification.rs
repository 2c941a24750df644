//! Adds partitions to transactions, or verifies them, on behalf of partition leaders (KIP-890, Kafka's
//! `AddPartitionsToTxnManager`).

use super::TransactionCoordinator;
use super::peer_client::PeerClient;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, TopicName};
use ottla_coordinator::StateTopic;
use ottla_coordinator::batcher::Exchange;
use ottla_metadata::Image;
use ottla_node::rpc::versions::ADD_PARTITIONS_TO_TXN_VERSION;
use ottla_protocol::StrBytes;
use ottla_transactions_core::{Operation, PartitionsRequest, Reply, Request};
use ottla_types::{BrokerId, ErrorCode, TopicPartition, TransactionVersion};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// An empty tagged field, by which a leader announces that it repeats a request after `REQUEST_TIMED_OUT`.
pub const ASKS_AGAIN_TAG: i32 = 10_000;

/// The longest wait for another broker, including the time in the queue.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(6);

impl TransactionCoordinator {
    /// Asks the coordinator of a transaction, on any broker, and returns one code per partition. A fenced
    /// producer gets `InvalidProducerEpoch`, and a partition outside the transaction `TransactionAbortable`.
    pub async fn add_or_verify(&self, request: PartitionsRequest) -> Vec<ErrorCode> {
        let (image, count) = (self.metadata.image(), request.partitions.len());
        let codes = match StateTopic::TRANSACTIONS.coordinator_of(&image, &request.transactional_id) {
            Err(error) => vec![error; count],
            Ok(_) if request.transactional_id.len() > i16::MAX as usize => {
                vec![ErrorCode::InvalidRequest; count]
            }
            Ok(broker) if broker == self.config.node_id => {
                self.add_or_verify_here(&image, request, TransactionVersion::V2).await
            }
            Ok(broker) => {
                drop(image);
                let response = tokio::time::timeout(REMOTE_TIMEOUT, self.ask_remote(broker, request)).await;
                response.ok().flatten().unwrap_or_else(|| vec![ErrorCode::CoordinatorNotAvailable; count])
            }
        };
        let for_leader =
            |code| if code == ErrorCode::ProducerFenced { ErrorCode::InvalidProducerEpoch } else { code };
        codes.into_iter().map(for_leader).collect()
    }

    /// Repeats the request for as long as the coordinator responds that its decision awaits replication.
    async fn ask_remote(&self, broker: BrokerId, request: PartitionsRequest) -> Option<Vec<ErrorCode>> {
        let request = Arc::new(request);
        loop {
            let (sender, receiver) = oneshot::channel();
            self.remote.submit(broker, (request.clone(), sender));
            let codes = receiver.await.ok()?;
            if !codes.contains(&ErrorCode::RequestTimedOut) {
                return Some(codes);
            }
        }
    }

    /// Passes the request to a local shard before it returns. If a partition is unknown, none is added.
    pub fn add_or_verify_here(
        &self,
        image: &Image,
        request: PartitionsRequest,
        version: TransactionVersion,
    ) -> impl Future<Output = Vec<ErrorCode>> + use<> {
        let PartitionsRequest { transactional_id, producer, verify_only, partitions } = request;
        let count = partitions.len();
        let is_unknown = |partition: &TopicPartition| image.partition_by_name(partition).is_none();
        let submitted = if partitions.iter().any(is_unknown) {
            let code = |it| {
                if is_unknown(it) {
                    ErrorCode::UnknownTopicOrPartition
                } else {
                    ErrorCode::OperationNotAttempted
                }
            };
            Err(partitions.iter().map(code).collect())
        } else {
            let operation = if verify_only {
                Operation::Verify { partitions }
            } else {
                Operation::Add { partitions, version }
            };
            let shard = self.shard_of(image, &transactional_id).map_err(|error| vec![error; count]);
            shard.map(|shard| {
                super::submit(
                    &shard,
                    Request { transactional_id, producer, operation, new_producer_id: None },
                )
            })
        };
        async move {
            let code = |is_added| if is_added { ErrorCode::None } else { ErrorCode::TransactionAbortable };
            match submitted {
                Err(codes) => codes,
                Ok(response) => match response.await {
                    Ok(Reply::Verified(added)) => added.into_iter().map(code).collect(),
                    other => vec![other.err().unwrap_or(ErrorCode::None); count],
                },
            }
        }
    }
}

/// Sends AddPartitionsToTxn to the coordinators on other brokers.
#[derive(Debug)]
pub(super) struct RemoteCoordinator(pub PeerClient);

impl Exchange for RemoteCoordinator {
    type Item = (Arc<PartitionsRequest>, oneshot::Sender<Vec<ErrorCode>>);
    type Output = ErrorCode;

    fn partition_count((request, _): &Self::Item) -> usize {
        request.partitions.len()
    }

    fn is_withdrawn((_, sender): &Self::Item) -> bool {
        sender.is_closed()
    }

    fn complete((_, sender): Self::Item, codes: Option<&[ErrorCode]>) {
        if let Some(codes) = codes {
            let _ = sender.send(codes.to_vec());
        }
    }

    async fn send(&self, to: BrokerId, items: &[Self::Item]) -> Option<Vec<ErrorCode>> {
        let transactions = items.iter().map(|(request, _)| to_wire(request));
        let request = AddPartitionsToTxnRequest::default()
            .with_transactions(transactions.collect())
            .with_unknown_tagged_field(ASKS_AGAIN_TAG, bytes::Bytes::new());
        let response: AddPartitionsToTxnResponse =
            self.0.request(to, &request.into(), ADD_PARTITIONS_TO_TXN_VERSION).await?;
        let topics = response.results_by_transaction.iter().flat_map(|result| &result.topic_results);
        let partitions = topics.flat_map(|topic| &topic.results_by_partition);
        Some(partitions.map(|partition| ErrorCode::from_code(partition.partition_error_code)).collect())
    }
}

fn to_wire(request: &PartitionsRequest) -> AddPartitionsToTxnTransaction {
    let topics = TopicPartition::by_topic(&request.partitions).map(|(topic, indexes)| {
        AddPartitionsToTxnTopic::default()
            .with_name(TopicName(StrBytes::from_string(topic.to_owned())))
            .with_partitions(indexes)
    });
    AddPartitionsToTxnTransaction::default()
        .with_transactional_id(StrBytes::from_string(request.transactional_id.to_string()).into())
        .with_producer_id(request.producer.id.0.into())
        .with_producer_epoch(request.producer.epoch.0)
        .with_verify_only(request.verify_only)
        .with_topics(topics.collect())
}
