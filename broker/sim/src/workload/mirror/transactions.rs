//! A transactional producer that writes to all partitions of the main topic, with version 2 of the protocol.

use super::applications::Deployment;
use super::producer::{is_temporary, send};
use crate::records::{RecordId, Timing, TransactionNumber, transactional_batch};
use crate::workload::session::{CoordinatorType, MAIN_TOPIC, Session, check, disconnected, sleep_ms};
use kafka_protocol::messages::{EndTxnRequest, InitProducerIdRequest};
use kafka_protocol::protocol::{Request, StrBytes};
use ottla_types::{ErrorCode, ProducerIdAndEpoch};
use rand::{random_bool, random_range};
use std::time::Duration;

/// The version of InitProducerId and EndTxn.
const VERSION: i16 = 5;

struct Producer {
    deployment: Deployment,
    session: Session,
    name: StrBytes,
}

/// Any error but a temporary one of a partition starts a new epoch, which aborts the transaction.
pub async fn run(deployment: Deployment, index: u32) {
    let (session, first) =
        (deployment.stage.session(deployment.site), (deployment.generation * 10 + index) * 100_000);
    let mut producer = Producer { deployment, session, name: format!("writer{index}").into() };
    let (mut id, mut has_succeeded) = (None, false);
    for number in first.. {
        let result = match id {
            Some(id) => producer.transact(id, number).await.inspect(|_| has_succeeded = true),
            None => producer.init().await,
        };
        tracing::debug!(number, ?id, ?result, "a transactional producer made an attempt");
        id = result.inspect_err(|_| producer.session.forget_coordinator(CoordinatorType::Transaction)).ok();
        if has_succeeded && producer.deployment.is_ending() {
            break;
        }
        sleep_ms(random_range(20..400)).await;
    }
    // The transaction of a producer that crashes stays open until its timeout.
    if let Some(id) = id.filter(|_| random_bool(0.15)) {
        let _ = producer.write(id, first + 99_999).await;
    }
}

impl Producer {
    async fn init(&mut self) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.name.clone().into()))
            .with_transaction_timeout_ms(3_000);
        let response = self.call(request).await?;
        check(response.error_code)
            .map(|()| ProducerIdAndEpoch::new(response.producer_id.0, response.producer_epoch))
    }

    /// Returns the epoch of the next transaction.
    async fn transact(
        &mut self,
        id: ProducerIdAndEpoch,
        number: TransactionNumber,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        self.write(id, number).await?;
        let request = EndTxnRequest::default()
            .with_transactional_id(self.name.clone().into())
            .with_producer_id(id.id.0.into())
            .with_producer_epoch(id.epoch.0)
            .with_committed(random_bool(0.7));
        let response = self.call(request).await?;
        check(response.error_code)
            .map(|()| ProducerIdAndEpoch::new(response.producer_id.0, response.producer_epoch))
    }

    async fn write(
        &mut self,
        id: ProducerIdAndEpoch,
        transaction: TransactionNumber,
    ) -> Result<(), ErrorCode> {
        let Deployment { stage, site, .. } = &self.deployment;
        for target in stage.targets(*site, MAIN_TOPIC) {
            let batch =
                transactional_batch(id, 0, transaction, 0..random_range(1..4), &[], Timing::new(0, 0));
            let offset = loop {
                match send(&mut self.session, &target, Some(self.name.clone()), batch.clone()).await {
                    Err(error) if is_temporary(error) => sleep_ms(100).await,
                    result => break result?,
                }
            };
            let found =
                stage.sides(*site, &target, |ledger, _| ledger.committed.get(&offset).map(|it| it.id));
            let sent = RecordId::Transactional { producer_id: id.id, transaction, index: 0 };
            assert_eq!(found, Some(sent), "acknowledged offset {offset} at {site:?} is not committed");
            sleep_ms(random_range(0..200)).await;
        }
        Ok(())
    }

    async fn call<R: Request + Into<ottla_protocol::RequestBody>>(
        &mut self,
        request: R,
    ) -> Result<R::Response, ErrorCode> {
        let coordinator = self.session.coordinator(CoordinatorType::Transaction, &self.name).await;
        let coordinator = coordinator.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        coordinator.send_with(request, VERSION, Duration::ZERO).await.map_err(disconnected)
    }
}
