//! A producer for one partition. It sends bursts of up to five batches and retries each until it succeeds.

use super::session::{Session, Target, sleep_ms};
use crate::history::Ack;
use crate::invariants::clients::acked_is_committed;
use crate::invariants::health::Work;
use crate::records::{NewBatch, RecordId, Timing};
use crate::scenario::{ProducerConfig, Profile, Scenario, WORKLOAD_END_MS};
use crate::system::now_ms;
use futures::future::join_all;
use ottla_client::Connection;
use ottla_protocol::produce_request::{PartitionRecords, ProduceRequest, TopicRecords};
use ottla_types::{ErrorCode, Offset};
use rand::random_range;

/// Under overload, a request that does not wait for replicas must not wait behind those that do.
const MAX_LEADER_ACK_MS: u64 = 500;

struct Producer {
    config: ProducerConfig,
    profile: Profile,
    session: Session,
    target: Target,
}

pub async fn run(scenario: Scenario, index: usize, session: Session, target: Target) {
    let mut config = scenario.producers[index];
    // As in Kafka, a replica that starts after the batches of a producer cannot recognize their retries.
    config.is_idempotent &= !target.is_trimmed();
    let max_delay_ms = session.max_delay_ms(&target);
    let mut producer = Producer { config, profile: scenario.profile, session, target };
    // Every second producer replays old events, as a mirror does.
    let age_ms = index as i64 % 2 * 48 * 3_600_000;
    let mut sequence = 0;
    while sequence == 0 || now_ms() < WORKLOAD_END_MS {
        // A broker accepts any sequence from an unknown producer, as Kafka does, so the first batch is sent alone.
        let count = if sequence == 0 { 1 } else { random_range(1..=5) };
        let batches = (0..count).map(|_| {
            let sequences = sequence..sequence + random_range(1..4);
            sequence = sequences.end;
            let ProducerConfig { is_idempotent, record_bytes, .. } = config;
            let timing = Timing::new(age_ms, max_delay_ms);
            let updates = producer.session.updates(&producer.target, sequences.len());
            NewBatch { producer: index as u32, sequences, is_idempotent, record_bytes, timing, updates }
        });
        let mut pending: Vec<_> = batches.collect();
        while !producer.attempt(&mut pending).await {
            producer.session.forget_leader(&producer.target);
            sleep_ms(config.backoff_ms).await;
        }
        sleep_ms(random_range(1..config.max_pause_ms)).await;
    }
}

impl Producer {
    /// Returns whether no batch is left. One acknowledged batch shows that the partition accepts writes.
    async fn attempt(&mut self, pending: &mut Vec<NewBatch>) -> bool {
        let began_ms = now_ms();
        let batches = pending.len();
        self.send_burst(pending).await;
        self.session.record_attempt(Work::Write(self.target.id), began_ms, pending.len() < batches);
        pending.is_empty()
    }

    /// Pipelines the batches on one connection and removes the acknowledged ones.
    async fn send_burst(&mut self, pending: &mut Vec<NewBatch>) {
        let Some((connection, _)) = self.session.leader(&self.target).await else { return };
        let gap_ms = random_range(0..20);
        let sends = (0..).zip(&*pending).map(|(index, batch)| self.send(&connection, batch, index * gap_ms));
        let errors = join_all(sends).await;
        // librdkafka reacts to this error with a new epoch, which duplicates the batches of other partitions.
        assert!(
            !errors[1..].iter().any(|error| matches!(
                error,
                ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId
            )),
            "a batch behind a refused one is out of sequence: {errors:?}"
        );
        let mut errors = errors.into_iter();
        pending.retain(|_| errors.next() != Some(ErrorCode::None));
    }

    async fn send(&self, connection: &Connection, batch: &NewBatch, delay_ms: u64) -> ErrorCode {
        sleep_ms(delay_ms).await;
        let Target { id, topic } = &self.target;
        let partitions = vec![PartitionRecords { index: id.partition, records: Some(batch.encode()) }];
        let topics = vec![TopicRecords { name: topic.0.clone(), topic_id: id.topic_id.0, partitions }];
        let (acks, sent_ms) = (self.config.acks, now_ms());
        let result = connection
            .produce(ProduceRequest { transactional_id: None, acks, timeout_ms: 2_000, topics })
            .await;
        if self.profile == Profile::Overload && acks == 1 {
            assert!(
                now_ms() - sent_ms <= MAX_LEADER_ACK_MS,
                "a produce request with acks=1 waited for other requests"
            );
        }
        let Ok(response) = result else { return ErrorCode::NetworkException };
        let Some(response) = response else { return ErrorCode::None };
        let response = &response.responses[0].partition_responses[0];
        let error = ErrorCode::from_code(response.error_code);
        tracing::debug!(topic = topic.as_str(), id.partition, batch.producer, ?batch.sequences, %error, response.base_offset, "produced");
        if error == ErrorCode::None {
            self.record_ack(batch, response.base_offset, sent_ms);
        }
        error
    }

    fn record_ack(&self, batch: &NewBatch, base_offset: Offset, sent_ms: u64) {
        let mut history = self.session.history.lock();
        let partition = history.partition(self.target.id);
        for (offset, sequence) in (base_offset..).zip(batch.sequences.clone()) {
            let id = RecordId::Produced { producer: batch.producer, sequence };
            if self.config.acks == -1 {
                acked_is_committed(partition, offset, id);
                partition.acked.push((offset, id));
                partition.last_ack = Some(Ack { sent_ms, offset });
            } else {
                partition.weakly_acked.push((offset, id));
            }
        }
    }
}
