//! Requests that arrive after their transaction has ended, as they do from an abandoned connection.
//!
//! With version 2 of the protocol any request may be late. Before, a late AddPartitionsToTxn, TxnOffsetCommit
//! or EndTxn cannot be told from one of the next transaction (KIP-890), so only Produce requests are.

use super::instance::{Instance, misbehaves};
use super::protocol::Protocol;
use crate::records::{RecordId, TransactionNumber};
use crate::workload::session::{Target, client_options, sleep_ms};
use ottla_client::Connection;
use ottla_protocol::RequestBody;
use ottla_protocol::write_txn_markers::{WritableMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use ottla_records::control::Marker;
use ottla_types::TransactionVersion;
use rand::random_range;

#[derive(Clone)]
pub struct LateRequest {
    address: String,
    body: RequestBody,
    version: i16,
}

impl LateRequest {
    pub fn new(broker: &Connection, body: RequestBody, version: i16) -> Self {
        Self { address: broker.address().to_owned(), body, version }
    }

    /// Sends the request on a new connection, and ignores the response.
    async fn send_after(self, delay_ms: u64) {
        sleep_ms(delay_ms).await;
        let options = client_options();
        if let Ok(connection) = Connection::open_raw(&self.address, &options).await {
            tracing::debug!(self.address, self.version, ?self.body, "sent a late request");
            let _ = connection.exchange(&self.body, self.version, options.request_timeout).await;
        }
    }
}

impl Instance {
    pub fn remember(&mut self, request: LateRequest) {
        let is_repeatable = match request.body {
            RequestBody::Produce(_) => true,
            RequestBody::TxnOffsetCommit(_) | RequestBody::EndTxn(_) => self.protocol == Protocol::V2,
            _ => false,
        };
        self.repeatable.extend(is_repeatable.then_some(request));
    }

    /// Repeats some requests of the transaction that has just ended, during the next ones.
    pub fn repeat_requests(&mut self) {
        for request in self.repeatable.drain(..).filter(|_| misbehaves(0.1)) {
            tokio::spawn(request.send_after(random_range(0..300)));
        }
    }

    /// Sends batches and their retries without waiting for them, so that they race with the abort that follows.
    pub async fn produce_late(&mut self, number: TransactionNumber, targets: &[Target]) {
        self.has_stray_requests = true;
        // The coordinator may change in the meantime.
        sleep_ms(if misbehaves(0.5) { random_range(0..800) } else { 0 }).await;
        for target in targets {
            let Some((leader, _)) = self.session.leader(target).await else { continue };
            let batch = self.new_batch(number, target);
            let request = self.produce_request([&batch].into_iter());
            let request = LateRequest::new(&leader, request, self.protocol.produce);
            for max_delay_ms in [10, 100] {
                tokio::spawn(request.clone().send_after(random_range(0..max_delay_ms)));
            }
        }
        sleep_ms(random_range(0..20)).await;
    }

    /// Repeats the producer's last marker in the partition, as a delayed request of its coordinator does. The
    /// marker must not end the transaction that is now open there (KIP-1228).
    pub async fn repeat_marker(&mut self, target: &Target) {
        let Some(marker) = self.last_marker(target).filter(|_| self.protocol == Protocol::V2) else { return };
        let Some((leader, _)) = self.session.leader(target).await else { return };
        let request =
            RequestBody::WriteTxnMarkers(WriteTxnMarkersRequest { markers: vec![marker], receipts: None });
        LateRequest::new(&leader, request, 2).send_after(0).await;
    }

    fn last_marker(&self, target: &Target) -> Option<WritableMarker> {
        let mut history = self.session.history.lock();
        history.partition(target.id).committed.iter().rev().find_map(|(record, _)| {
            let RecordId::Marker { producer, outcome, coordinator_epoch } = record.id else { return None };
            (producer.id == self.producer.id).then(|| WritableMarker {
                producer,
                is_commit: outcome == Marker::Commit,
                coordinator_epoch,
                version: TransactionVersion::V2,
                topics: vec![
                    WritableTxnMarkerTopic::default()
                        .with_name(target.topic.clone())
                        .with_partition_indexes(vec![target.id.partition]),
                ],
            })
        })
    }
}
