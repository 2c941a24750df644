//! Writes the records of a transaction. As in real clients, a request has one batch for each of a leader's
//! partitions, and several requests are in flight.

use super::instance::Instance;
use super::late::LateRequest;
use super::protocol::Protocol;
use super::requests::back_off;
use crate::invariants::health::Work;
use crate::records::{Timing, TransactionNumber, transactional_batch};
use crate::system::now_ms;
use crate::workload::session::Target;
use bytes::Bytes;
use futures::future::join_all;
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::protocol::Decodable;
use ottla_client::Connection;
use ottla_protocol::RequestBody;
use ottla_protocol::produce_request::{PartitionRecords, ProduceRequest, TopicRecords};
use ottla_types::ErrorCode;
use rand::random_range;
use std::collections::BTreeMap;
use std::time::Duration;

const TIMEOUT_MS: u64 = 1_000;

pub struct Batch {
    pub target: Target,
    bytes: Bytes,
    is_acked: bool,
}

/// A request, and the positions of its batches among the pending ones.
struct Flight {
    leader: Connection,
    positions: Vec<usize>,
}

impl Instance {
    /// Writes one to three batches to each target, and retries them until all are acknowledged.
    pub async fn produce(&mut self, number: TransactionNumber, targets: &[Target]) -> Result<(), ErrorCode> {
        let mut pending = Vec::new();
        for target in targets {
            // Before KIP-890, a partition accepts any sequence from an unknown producer.
            let is_alone = self.protocol != Protocol::V2 && !self.sequences.contains_key(&target.id);
            let count = if is_alone { 1 } else { random_range(1..4) };
            pending.extend((0..count).map(|_| self.new_batch(number, target)));
        }
        loop {
            let began_ms = now_ms();
            self.send_batches(&mut pending).await?;
            let has_progressed = pending.iter().any(|batch| batch.is_acked);
            self.session.record_attempt(Work::Transaction, began_ms, has_progressed);
            pending.retain(|batch| !batch.is_acked);
            if pending.is_empty() {
                return Ok(());
            }
            for Batch { target, .. } in &pending {
                self.session.history.lock().image.partition(target.id).ok_or(ErrorCode::UnknownTopicId)?;
                self.session.forget_leader(target);
            }
            back_off().await;
        }
    }

    pub fn new_batch(&mut self, number: TransactionNumber, target: &Target) -> Batch {
        let count = random_range(1..4);
        let indexes = self.session.history.lock().transactions.add_output(number, target.id, count);
        let sequence = self.sequences.entry(target.id).or_default();
        let updates = self.session.updates(target, indexes.len());
        let timing = Timing::new(0, self.session.max_delay_ms(target));
        let bytes = transactional_batch(self.producer, *sequence, number, indexes, &updates, timing);
        *sequence += count;
        Batch { target: target.clone(), bytes, is_acked: false }
    }

    /// Sends each batch once. Those of one partition must be adjacent and in order.
    async fn send_batches(&mut self, pending: &mut [Batch]) -> Result<(), ErrorCode> {
        let (flights, version) = (self.plan_flights(pending).await, self.protocol.produce);
        let requests: Vec<_> = flights
            .iter()
            .map(|flight| self.produce_request(flight.positions.iter().map(|position| &pending[*position])))
            .collect();
        let timeout = Duration::from_millis(2 * TIMEOUT_MS);
        let sends =
            flights.iter().zip(&requests).map(|(it, request)| it.leader.exchange(request, version, timeout));
        let responses = join_all(sends).await;
        for ((flight, request), response) in flights.iter().zip(requests).zip(responses) {
            self.remember(LateRequest::new(&flight.leader, request, version));
            let response = response.ok().map(|mut body| ProduceResponse::decode(&mut body, version));
            let response = response.transpose().expect("a Produce response is well-formed");
            for &position in &flight.positions {
                let (earlier, [batch, ..]) = pending.split_at_mut(position) else { continue };
                let error = response.as_ref().map_or(ErrorCode::NetworkException, |it| batch.error_in(it));
                tracing::debug!(?self.id, ?self.producer, ?batch.target, %error, "produced in a transaction");
                batch.is_acked = error.is_none();
                let follows_gap =
                    earlier.iter().any(|other| other.target.id == batch.target.id && !other.is_acked);
                if !(batch.is_acked || follows_gap && error == ErrorCode::OutOfOrderSequenceNumber) {
                    self.check_retriable(error)?;
                }
            }
        }
        Ok(())
    }

    async fn plan_flights(&mut self, pending: &[Batch]) -> Vec<Flight> {
        let mut flights = BTreeMap::new();
        let mut positions = 0..;
        for batches in pending.chunk_by(|a, b| a.target.id == b.target.id) {
            let leader = self.session.leader(&batches[0].target).await;
            for (rank, position) in (0..batches.len()).zip(&mut positions) {
                let Some((leader, _)) = &leader else { continue };
                let new = || Flight { leader: leader.clone(), positions: Vec::new() };
                flights
                    .entry((rank, leader.address().to_owned()))
                    .or_insert_with(new)
                    .positions
                    .push(position);
            }
        }
        flights.into_values().collect()
    }

    pub fn produce_request<'a>(&self, batches: impl Iterator<Item = &'a Batch>) -> RequestBody {
        let partitions = batches.map(|Batch { target, bytes, .. }| {
            (target, PartitionRecords { index: target.id.partition, records: Some(bytes.clone()) })
        });
        let topics = Target::by_topic(partitions).map(|(target, partitions)| TopicRecords {
            name: target.topic.0.clone(),
            topic_id: target.id.topic_id.0,
            partitions,
        });
        RequestBody::Produce(ProduceRequest {
            transactional_id: Some(self.name.clone()),
            acks: -1,
            timeout_ms: TIMEOUT_MS as i32,
            topics: topics.collect(),
        })
    }
}

impl Batch {
    fn error_in(&self, response: &ProduceResponse) -> ErrorCode {
        let topics = response.responses.iter().filter(|topic| topic.name == self.target.topic);
        let mut partitions = topics.flat_map(|topic| &topic.partition_responses);
        let partition = partitions.find(|partition| partition.index == self.target.id.partition);
        partition.expect("the response has the partitions of the request").error_code.into()
    }
}
