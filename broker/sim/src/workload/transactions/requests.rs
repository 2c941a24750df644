//! The requests of an instance to its coordinators. Each is retried until it succeeds or is refused.

use super::instance::{Instance, TRANSACTION_TIMEOUT_MS, misbehaves};
use super::late::LateRequest;
use super::protocol::Protocol;
use crate::invariants::health::Work;
use crate::system::now_ms;
use crate::workload::session::{CoordinatorType, Target, sleep_ms};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiVersionsRequest, EndTxnRequest,
    InitProducerIdRequest, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::Request;
use ottla_metadata::feature::TRANSACTION_VERSION;
use ottla_protocol::RequestBody;
use ottla_records::control::Marker;
use ottla_types::{ErrorCode, Offset, ProducerIdAndEpoch};
use rand::random_range;
use std::time::Duration;

impl Instance {
    /// Obtains a new epoch. An instance that already has one presents it, and is refused if it is fenced
    /// (KIP-360).
    pub async fn init_producer_id(&mut self) -> Result<(), ErrorCode> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.name.clone().into()))
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS as i32)
            .with_producer_id(self.producer.id.0.into())
            .with_producer_epoch(self.producer.epoch.0);
        let version = self.protocol.init_producer_id;
        let response =
            self.call(CoordinatorType::Transaction, request, version, |response| response.error_code).await?;
        self.set_producer(ProducerIdAndEpoch::new(response.producer_id.0, response.producer_epoch));
        Ok(())
    }

    pub async fn follow_transaction_version(&mut self) {
        if self.protocol == Protocol::OLD_V1 {
            return;
        }
        let Some(connection) = self.session.any_broker().await else { return };
        let request = ApiVersionsRequest::default()
            .with_client_software_name("simulation".into())
            .with_client_software_version("1".into());
        let Ok(response) = connection.send(request).await else { return };
        let feature = response.finalized_features.iter().find(|feature| feature.name == *TRANSACTION_VERSION);
        let is_v2 = feature.is_some_and(|feature| feature.max_version_level >= 2);
        self.protocol = if is_v2 { Protocol::V2 } else { Protocol::V1 };
    }

    pub async fn add_partitions(&mut self, targets: &[Target]) -> Result<(), ErrorCode> {
        let Some(version) = self.protocol.add_to_txn else { return Ok(()) };
        let topics = Target::by_topic(targets.iter().map(|target| (target, target.id.partition))).map(
            |(target, partitions)| {
                AddPartitionsToTxnTopic::default().with_name(target.topic.clone()).with_partitions(partitions)
            },
        );
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.name.clone().into())
            .with_v3_and_below_producer_id(self.producer.id.0.into())
            .with_v3_and_below_producer_epoch(self.producer.epoch.0)
            .with_v3_and_below_topics(topics.collect());
        let response = self.call(CoordinatorType::Transaction, request, version, |response| {
            let results = response.results_by_topic_v3_and_below.iter();
            let errors =
                results.flat_map(|topic| &topic.results_by_partition).map(|it| it.partition_error_code);
            errors.max().expect("the response has the partitions of the request")
        });
        response.await.map(drop)
    }

    pub async fn send_offset(&mut self, input: &Target, offset: Offset) -> Result<(), ErrorCode> {
        if let Some(version) = self.protocol.add_to_txn {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.name.clone().into())
                .with_producer_id(self.producer.id.0.into())
                .with_producer_epoch(self.producer.epoch.0)
                .with_group_id(self.name.clone().into());
            self.call(CoordinatorType::Transaction, request, version, |response| response.error_code).await?;
        }
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(input.id.partition)
            .with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(input.topic.clone())
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.name.clone().into())
            .with_producer_id(self.producer.id.0.into())
            .with_producer_epoch(self.producer.epoch.0)
            .with_group_id(self.name.clone().into())
            .with_topics(vec![topic]);
        let response =
            self.call(CoordinatorType::Group, request, self.protocol.txn_offset_commit, |response| {
                response.topics[0].partitions[0].error_code
            });
        response.await.map(drop)
    }

    pub async fn end_txn(&mut self, outcome: Marker) -> Result<(), ErrorCode> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.name.clone().into())
            .with_producer_id(self.producer.id.0.into())
            .with_producer_epoch(self.producer.epoch.0)
            .with_committed(outcome == Marker::Commit);
        let version = self.protocol.end_txn;
        let response =
            self.call(CoordinatorType::Transaction, request, version, |response| response.error_code).await?;
        if self.protocol == Protocol::V2 {
            self.set_producer(ProducerIdAndEpoch::new(response.producer_id.0, response.producer_epoch));
        }
        Ok(())
    }

    /// Waits until no transaction has a pending offset (KIP-447), and returns the committed one.
    pub async fn fetch_offset(&mut self, input: &Target) -> Offset {
        loop {
            let began_ms = now_ms();
            // A replaced coordinator serves its own last offsets until its lease ends, which `straggler` checks.
            if let Some(coordinator) = self.session.coordinator(CoordinatorType::Group, &self.name).await
                && self.session.is_current_group_coordinator(&coordinator, &self.name)
                && let Ok(offset) = input.fetch_offset(&coordinator, self.name.clone(), true).await
            {
                self.session.history.lock().transactions.check_fetched_offset(self.id, offset.max(0));
                self.session.record_attempt(Work::Transaction, began_ms, true);
                return offset.max(0);
            }
            self.session.record_attempt(Work::Transaction, began_ms, false);
            self.session.forget_coordinator(CoordinatorType::Group);
            back_off().await;
        }
    }

    async fn call<R: Request + Clone + Into<RequestBody>>(
        &mut self,
        coordinator_type: CoordinatorType,
        request: R,
        version: i16,
        error_of: fn(&R::Response) -> i16,
    ) -> Result<R::Response, ErrorCode> {
        // After a lost connection, a client may find the new coordinator before the old one knows of it.
        if misbehaves(0.5) {
            self.session.forget_coordinator(coordinator_type);
        }
        loop {
            let began_ms = now_ms();
            if let Some(coordinator) = self.session.coordinator(coordinator_type, &self.name).await {
                let response = coordinator.send_with(request.clone(), version, Duration::ZERO).await.ok();
                let error = response.as_ref().map_or(ErrorCode::NetworkException, |it| error_of(it).into());
                tracing::debug!(?self.id, ?self.producer, api_key = R::KEY, version, %error, "called a coordinator");
                if let Some(response) = response.filter(|_| error.is_none()) {
                    self.remember(LateRequest::new(&coordinator, request.into(), version));
                    self.session.record_attempt(Work::Transaction, began_ms, true);
                    return Ok(response);
                }
                self.check_retriable(error)?;
            }
            self.session.record_attempt(Work::Transaction, began_ms, false);
            self.session.forget_coordinator(coordinator_type);
            back_off().await;
        }
    }

    /// Whether a transaction log has had an unclean election, after which its producers need new ids.
    fn may_be_forgotten(&self) -> bool {
        let image = &self.session.history.lock().image;
        let partition = |index| {
            image.partition_by_name(&ottla_types::TopicPartition::new(ottla_types::TRANSACTIONS_TOPIC, index))
        };
        (0..).map_while(partition).any(|partition| partition.unclean_epoch.0 > 0)
    }

    /// Succeeds if a client retries after `error`. An error that no correct client may receive fails the run.
    pub fn check_retriable(&mut self, error: ErrorCode) -> Result<(), ErrorCode> {
        use ErrorCode::*;
        self.has_stray_requests |= error == NetworkException;
        match error {
            ProducerFenced
            | InvalidProducerEpoch
            | TransactionAbortable
            | InvalidTxnState
            | OperationNotAttempted => Err(error),
            InvalidProducerIdMapping if self.may_be_forgotten() => Err(error),
            _ if error.is_retriable() || error == ConcurrentTransactions => Ok(()),
            _ => panic!("{:?} with {:?} received {error}", self.id, self.producer),
        }
    }
}

pub async fn back_off() {
    sleep_ms(random_range(5..60)).await;
}
