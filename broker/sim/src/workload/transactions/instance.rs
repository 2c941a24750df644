//! One process of a member: the steps of its transactions, and its reactions to errors.

use super::late::LateRequest;
use super::protocol::Protocol;
use crate::invariants::transactions::atomicity::InstanceId;
use crate::records::TransactionNumber;
use crate::scenario::{WORKLOAD_END_MS, is_before_recovery};
use crate::system::now_ms;
use crate::workload::consumer::{Isolation, fetch};
use crate::workload::session::{MAIN_TOPIC, Session, Target, sleep_ms};
use kafka_protocol::protocol::StrBytes;
use ottla_records::control::Marker;
use ottla_types::{ErrorCode, Offset, ProducerIdAndEpoch, TopicIdPartition};
use rand::seq::IndexedRandom;
use rand::{random_bool, random_range, rng};
use std::collections::BTreeMap;
use std::ops::Range;

pub const TRANSACTION_TIMEOUT_MS: u64 = 2_500;

pub struct Instance {
    pub id: InstanceId,
    pub name: StrBytes,
    pub session: Session,
    pub protocol: Protocol,
    pub producer: ProducerIdAndEpoch,
    /// The next sequence of each partition in the current epoch.
    pub sequences: BTreeMap<TopicIdPartition, u32>,
    /// Whether a request of the current epoch may still be in transit. Before KIP-890 it could act on the next
    /// transaction, which only a new epoch prevents.
    pub has_stray_requests: bool,
    /// The requests of the current transaction that a broker must tolerate again after its end.
    pub repeatable: Vec<LateRequest>,
}

/// Whether to do something that only an unreliable client or network does.
pub fn misbehaves(probability: f64) -> bool {
    is_before_recovery() && random_bool(probability)
}

impl Instance {
    /// Fences all earlier instances of the member.
    pub async fn initialize(member: usize, session: Session) -> Self {
        let mut instance = Self {
            id: InstanceId { member, generation: 0 },
            name: super::name_of(member),
            session,
            protocol: if random_bool(0.5) { Protocol::OLD_V1 } else { Protocol::V1 },
            producer: ProducerIdAndEpoch::NONE,
            sequences: BTreeMap::new(),
            has_stray_requests: false,
            repeatable: Vec::new(),
        };
        instance.init_producer_id().await.expect("a new instance cannot be refused");
        instance.id = instance.session.history.lock().transactions.initialize(member);
        instance.follow_transaction_version().await;
        instance
    }

    /// Fails once the instance is fenced.
    pub async fn run(mut self) -> Result<(), ErrorCode> {
        loop {
            let (is_last, previous) = (now_ms() >= WORKLOAD_END_MS, self.protocol);
            let result = self.transact().await;
            tracing::debug!(?self.id, ?self.producer, ?result, "ended a transaction");
            self.repeat_requests();
            if is_last && result == Ok(Marker::Commit) {
                self.fetch_offset(&self.input()).await;
                return Ok(());
            }
            sleep_ms(self.pause_ms()).await;
            if random_bool(0.3) {
                self.follow_transaction_version().await;
            }
            // As in the Java client, the upgrade to version 2 begins with a new epoch.
            let is_upgraded = previous != Protocol::V2 && self.protocol == Protocol::V2;
            if result.is_err() || self.has_stray_requests || is_upgraded {
                self.init_producer_id().await?;
            }
        }
    }

    /// The workers of a job queue take few records at once, and could not keep up with the usual rate.
    fn pause_ms(&self) -> u64 {
        if self.session.has_job_queue(&self.input()) {
            return random_range(1_000..4_000);
        }
        if random_bool(0.5) { 0 } else { random_range(0..500) }
    }

    /// Runs one transaction. After an error its outcome is unknown.
    async fn transact(&mut self) -> Result<Marker, ErrorCode> {
        let input = self.input();
        let start = self.fetch_offset(&input).await;
        let mut end = start;
        self.session.resume_at(&input, start);
        fetch(&mut self.session, &input, &mut end, Isolation::ReadCommitted, 0).await;
        let number = self.session.history.lock().transactions.begin(self.id, start..end);
        tracing::debug!(?self.id, ?self.producer, self.protocol.produce, number, start, end, "began a transaction");

        let outcome = match self.write(number, start..end).await {
            Ok(outcome) => outcome,
            Err(_) => {
                self.has_stray_requests = true;
                Marker::Abort
            }
        };
        if outcome == Marker::Commit {
            self.session.history.lock().transactions.request_commit(number);
        }
        let before = self.producer;
        self.end_txn(outcome).await?;
        // If the response replaces the producer id, the decision has the next epoch of the old one.
        let decided = if self.producer.id == before.id {
            self.producer
        } else {
            ProducerIdAndEpoch::new(before.id.0, before.epoch.0 + 1)
        };
        let mut history = self.session.history.lock();
        history.decisions.is_replicated(decided, outcome, "the EndTxn response");
        history.transactions.resolve(number, outcome);
        Ok(outcome)
    }

    /// Writes the output and the offset, and returns how the application wants to end the transaction.
    async fn write(&mut self, number: TransactionNumber, input: Range<Offset>) -> Result<Marker, ErrorCode> {
        for round in 0..random_range(1..3) {
            let targets = self.outputs(round == 0);
            self.add_partitions(&targets).await?;
            if misbehaves(if self.protocol == Protocol::V2 { 0.1 } else { 0.25 }) {
                self.produce_late(number, &targets).await;
                return Ok(Marker::Abort);
            }
            self.produce(number, &targets).await?;
            if misbehaves(0.1) {
                self.repeat_marker(&targets[0]).await;
            }
            think().await;
        }
        if !input.is_empty() {
            self.send_offset(&self.input(), input.end).await?;
            think().await;
        }
        Ok(if misbehaves(0.2) { Marker::Abort } else { Marker::Commit })
    }

    fn input(&self) -> Target {
        super::input_of(&self.session.history.lock().image, self.id.member)
    }

    /// The first partitions of a transaction are in permanent topics. Later ones may be deleted before it ends.
    /// None is in the trimmed topic, which would lose parts of transactions.
    fn outputs(&self, are_first: bool) -> Vec<Target> {
        let image = &self.session.history.lock().image;
        let mut candidates = Target::all(image);
        candidates.retain(|it| {
            it.topic.as_str() == MAIN_TOPIC || it.is_compacted() || !(are_first || it.is_trimmed())
        });
        candidates.sample(&mut rng(), random_range(2..4)).cloned().collect()
    }

    pub fn set_producer(&mut self, producer: ProducerIdAndEpoch) {
        self.producer = producer;
        self.sequences.clear();
        self.has_stray_requests = false;
    }
}

/// The application works between two steps, and sometimes stalls until its transaction has timed out.
async fn think() {
    sleep_ms(if misbehaves(0.005) { 2 * TRANSACTION_TIMEOUT_MS } else { random_range(0..30) }).await;
}
