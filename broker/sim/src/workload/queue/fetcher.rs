//! Fetches and acknowledges the records that one member gets from one broker. While faults are injected, it also
//! renews locks, lets them expire, closes its session and drops its connection.

use super::requests::{CLOSE_EPOCH, ShareSession, Verdicts};
use crate::history::SharedHistory;
use crate::invariants::health::{Failures, Work};
use crate::invariants::queues::Verdict;
use crate::invariants::queues::deliveries::Request;
use crate::network::address;
use crate::records::parse;
use crate::scenario::is_before_recovery;
use crate::system::now_ms;
use crate::workload::session::{Target, client_options, disconnected, sleep_ms};
use kafka_protocol::protocol::StrBytes;
use ottla_client::Connection;
use ottla_protocol::newer_messages::share_fetch_response::PartitionData;
use ottla_types::{BrokerId, ErrorCode, Offset, TopicId, TopicIdPartition};
use parking_lot::Mutex;
use rand::random_range;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub const LOCK_MS: u64 = 1_000;

/// The assigned partitions of a member whose leaders it knows.
pub type Routes = Arc<Mutex<BTreeMap<TopicIdPartition, BrokerId>>>;

pub struct Fetcher {
    member: StrBytes,
    broker: BrokerId,
    topic_id: TopicId,
    routes: Routes,
    history: SharedHistory,
    /// The delivery counts of the last fetch, by partition and offset.
    held: BTreeMap<(i32, Offset), i16>,
    failures: Failures,
    /// When the present connection attempt or fetch began.
    attempt_ms: u64,
}

impl Fetcher {
    pub fn new(member: StrBytes, broker: BrokerId, routes: Routes, history: SharedHistory) -> Self {
        let topic_id = Target::main(&history.lock().image)[0].id.topic_id;
        Self {
            member,
            broker,
            topic_id,
            routes,
            history,
            held: BTreeMap::new(),
            failures: Failures::default(),
            attempt_ms: 0,
        }
    }

    pub async fn run(mut self) {
        loop {
            sleep_ms(50).await;
            if !self.wanted().is_empty()
                && let Err(error) = self.run_session().await
            {
                tracing::debug!(member = self.member.as_str(), %self.broker, %error, "a share session failed");
                self.wanted().into_iter().for_each(|partition| self.record_attempt(partition, false));
                self.routes.lock().retain(|_, leader| *leader != self.broker);
            }
            self.held.clear();
        }
    }

    fn wanted(&self) -> BTreeSet<i32> {
        self.routes
            .lock()
            .iter()
            .filter(|(_, leader)| **leader == self.broker)
            .map(|(id, _)| id.partition)
            .collect()
    }

    fn id(&self, partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic_id: self.topic_id, partition }
    }

    fn record_attempt(&mut self, partition: i32, has_succeeded: bool) {
        let work = Work::Queue(self.id(partition));
        self.failures.record(&mut self.history.lock(), work, self.attempt_ms, has_succeeded);
    }

    async fn run_session(&mut self) -> Result<(), ErrorCode> {
        self.attempt_ms = now_ms();
        let connection = Connection::open(&address(self.broker.0).to_string(), &client_options()).await;
        let session = &mut ShareSession {
            connection: connection.map_err(disconnected)?,
            member: self.member.clone(),
            topic_id: self.topic_id,
            epoch: 0,
            partitions: BTreeSet::new(),
        };
        while !self.wanted().is_empty() {
            self.fetch(session).await?;
            sleep_ms(random_range(1..if is_before_recovery() { 300 } else { 100 })).await;
            match random_range(if is_before_recovery() { 0..100 } else { 20..100 }) {
                0..2 => return Ok(()),
                2..4 => {
                    self.held.retain(|_, _| rand::random());
                    break;
                }
                _ if self.held.is_empty() => {}
                4..6 => self.held.clear(),
                6..8 => sleep_ms(random_range(LOCK_MS / 2..LOCK_MS * 3 / 2)).await,
                8..10 => {
                    session.acknowledge(&self.decide(|_| Verdict::Renew)).await?;
                    sleep_ms(LOCK_MS * 9 / 10).await;
                }
                10..60 => self.acknowledge(session).await?,
                _ => {}
            }
        }
        session.epoch = CLOSE_EPOCH;
        self.acknowledge(session).await
    }

    async fn fetch(&mut self, session: &mut ShareSession) -> Result<(), ErrorCode> {
        let (verdicts, request) = (self.decide(random_verdict), self.request());
        let wanted = self.wanted();
        self.attempt_ms = now_ms();
        let partitions = session.fetch(wanted.clone(), &verdicts).await?;
        for index in wanted {
            let has_failed = partitions.iter().any(|it| it.partition_index == index && it.error_code != 0);
            self.record_attempt(index, !has_failed);
        }
        let confirmed = partitions.iter().filter(|it| it.acknowledge_error_code == 0);
        self.confirm(&request, &verdicts, confirmed.map(|it| it.partition_index).collect());
        partitions.into_iter().for_each(|partition| self.receive(&request, partition));
        Ok(())
    }

    async fn acknowledge(&mut self, session: &mut ShareSession) -> Result<(), ErrorCode> {
        let (verdicts, request) = (self.decide(random_verdict), self.request());
        self.confirm(&request, &verdicts, session.acknowledge(&verdicts).await?);
        Ok(())
    }

    fn request(&self) -> Request {
        Request::to(self.broker, &self.history.lock())
    }

    fn decide(&self, verdict: fn(Offset) -> Verdict) -> Verdicts {
        let (mut verdicts, mut history) = (Verdicts::new(), self.history.lock());
        for &(partition, offset) in self.held.keys() {
            let verdict = verdict(offset);
            history.partition(self.id(partition)).queue.sent.insert((offset, verdict));
            verdicts.entry(partition).or_default().push((offset, verdict));
        }
        verdicts
    }

    fn confirm(&mut self, request: &Request, verdicts: &Verdicts, confirmed: Vec<i32>) {
        tracing::debug!(member = self.member.as_str(), %self.broker, ?verdicts, ?confirmed, "acknowledged");
        let (held, history) = (std::mem::take(&mut self.held), &mut self.history.lock());
        for partition in confirmed {
            for &(offset, verdict) in verdicts.get(&partition).into_iter().flatten() {
                request.confirmed(history, self.id(partition), offset, held[&(partition, offset)], verdict);
            }
        }
    }

    fn receive(&mut self, request: &Request, response: PartitionData) {
        let PartitionData { partition_index, error_code, acquired_records, records, .. } = response;
        tracing::debug!(member = self.member.as_str(), %self.broker, partition_index, error_code, ?acquired_records);
        let (id, records) = (self.id(partition_index), parse(records));
        if error_code != 0 {
            self.routes.lock().remove(&id);
        }
        for range in acquired_records {
            for offset in range.first_offset..=range.last_offset {
                let record = records.iter().find(|record| record.offset == offset);
                let record = record.unwrap_or_else(|| panic!("a response lacks acquired offset {offset}"));
                request.delivered(&mut self.history.lock(), id, *record, range.delivery_count);
                self.held.insert((partition_index, offset), range.delivery_count);
            }
        }
    }
}

/// Some records always fail, and so reach the delivery limit.
fn random_verdict(offset: Offset) -> Verdict {
    match random_range(0..100) {
        _ if offset % 50 == 7 => Verdict::Release,
        0..10 => Verdict::Release,
        10..16 => Verdict::Reject,
        _ => Verdict::Accept,
    }
}
