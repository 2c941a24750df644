//! Fetches and acknowledges the records that one member gets from one broker.

use super::conduct::{Conduct, random_verdict};
use super::requests::{CLOSE_EPOCH, ShareSession, Verdicts};
use crate::coverage::Path;
use crate::history::SharedHistory;
use crate::invariants::health::{Failures, Work};
use crate::invariants::queues::deliveries::Request;
use crate::invariants::queues::workers::{self, Delivery, TRANSIT_MS};
use crate::invariants::queues::{DELIVERY_LIMIT, LOCK_MS, Verdict, backlog, blame};
use crate::network::address;
use crate::records::parse;
use crate::scenario::{JobQueue, Scenario, is_before_recovery};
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

/// The assigned partitions of a member whose leaders it knows.
pub type Routes = Arc<Mutex<BTreeMap<TopicIdPartition, BrokerId>>>;

pub struct Fetcher {
    member: StrBytes,
    broker: BrokerId,
    jobs: Option<JobQueue>,
    topic: &'static str,
    topic_id: TopicId,
    routes: Routes,
    history: SharedHistory,
    /// The records of the last fetch, in the order of their partitions and offsets.
    held: Vec<Delivery>,
    failures: Failures,
    /// When the present connection attempt or fetch began.
    attempt_ms: u64,
}

impl Fetcher {
    pub fn new(
        member: StrBytes,
        broker: BrokerId,
        scenario: &Scenario,
        routes: Routes,
        history: SharedHistory,
    ) -> Self {
        let topic = scenario.queue_topic();
        let topic_id = Target::named(&history.lock().image, topic)[0].id.topic_id;
        Self {
            member,
            broker,
            jobs: scenario.jobs.clone(),
            topic,
            topic_id,
            routes,
            history,
            held: Vec::new(),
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
            self.let_go();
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
            match self.work().await {
                Conduct::Crash => return Ok(()),
                Conduct::Close => {
                    self.held.retain(|_| rand::random());
                    break;
                }
                Conduct::Throw => {
                    if rand::random() {
                        self.let_go();
                    }
                    return self.close(session, |_| Verdict::Release).await;
                }
                Conduct::Forget => _ = self.let_go(),
                Conduct::Linger => sleep_ms(random_range(LOCK_MS / 2..LOCK_MS * 3 / 2)).await,
                Conduct::AcknowledgeLate => self.acknowledge_late(session).await?,
                Conduct::Renew => {
                    session.acknowledge(&self.decide(&self.request(), |_| Verdict::Renew)).await?;
                    sleep_ms(LOCK_MS * 9 / 10).await;
                }
                Conduct::Acknowledge => _ = self.acknowledge(session, random_verdict).await?,
                Conduct::AcknowledgeInFetch => {}
            }
        }
        self.close(session, random_verdict).await
    }

    /// A worker gets few jobs at once, so it has to be faster than a consumer.
    async fn work(&self) -> Conduct {
        if self.jobs.is_some() {
            sleep_ms(random_range(1..if is_before_recovery() { 80 } else { 20 })).await;
            Conduct::of_worker(&self.held)
        } else {
            sleep_ms(random_range(1..if is_before_recovery() { 300 } else { 100 })).await;
            Conduct::of_consumer(&self.held)
        }
    }

    fn let_go(&mut self) -> Vec<Delivery> {
        self.history.lock().workers.let_go(&self.member, self.broker);
        std::mem::take(&mut self.held)
    }

    async fn fetch(&mut self, session: &mut ShareSession) -> Result<(), ErrorCode> {
        let request = self.request();
        let verdicts = self.decide(&request, random_verdict);
        let held = self.let_go();
        let wanted = self.wanted();
        self.attempt_ms = now_ms();
        let partitions = session.fetch(wanted.clone(), &verdicts).await?;
        for index in wanted {
            let has_failed = partitions.iter().any(|it| it.partition_index == index && it.error_code != 0);
            self.record_attempt(index, !has_failed);
        }
        let confirmed = partitions.iter().filter(|it| it.acknowledge_error_code == 0);
        let confirmed: Vec<i32> = confirmed.map(|partition| partition.partition_index).collect();
        self.confirm(&request, &held, &verdicts, &confirmed);
        partitions.into_iter().for_each(|partition| self.receive(&request, partition));
        self.held.sort_by_key(|delivery| (delivery.id, delivery.offset));
        if !self.held.is_empty() {
            let history = &mut self.history.lock();
            workers::observe_response(history, &self.member, self.broker, self.held.clone());
            if let Some(jobs) = &self.jobs {
                workers::limits_hold(history, jobs, self.held.len());
            }
        }
        Ok(())
    }

    /// Returns the records whose acknowledgement was refused.
    async fn acknowledge(
        &mut self,
        session: &mut ShareSession,
        verdict: fn(Offset) -> Verdict,
    ) -> Result<Vec<Delivery>, ErrorCode> {
        let mut request = self.request();
        request.is_closing = session.epoch == CLOSE_EPOCH;
        let verdicts = self.decide(&request, verdict);
        let mut held = self.let_go();
        let confirmed = session.acknowledge(&verdicts).await?;
        self.confirm(&request, &held, &verdicts, &confirmed);
        held.retain(|delivery| !confirmed.contains(&delivery.id.partition));
        Ok(held)
    }

    async fn acknowledge_late(&mut self, session: &mut ShareSession) -> Result<(), ErrorCode> {
        sleep_ms(LOCK_MS + random_range(TRANSIT_MS..300)).await;
        let refused = self.acknowledge(session, random_verdict).await?;
        if refused.is_empty() {
            self.history.lock().coverage.count(Path::AcknowledgementLate);
        }
        sleep_ms(TRANSIT_MS).await;
        for of_partition in refused.chunk_by(|first, second| first.id == second.id) {
            blame::refusal_has_cause(&self.history.lock(), of_partition);
        }
        Ok(())
    }

    async fn close(
        &mut self,
        session: &mut ShareSession,
        verdict: fn(Offset) -> Verdict,
    ) -> Result<(), ErrorCode> {
        session.epoch = CLOSE_EPOCH;
        self.acknowledge(session, verdict).await.map(drop)
    }

    fn request(&self) -> Request {
        Request::to(self.broker, self.topic, &self.history.lock())
    }

    fn decide(&self, request: &Request, verdict: fn(Offset) -> Verdict) -> Verdicts {
        let mut verdicts = Verdicts::new();
        let mut history = self.history.lock();
        for &Delivery { id, offset, count, .. } in &self.held {
            let verdict = verdict(offset);
            let queue = &mut history.partition(id).queue;
            queue.sent.insert((offset, verdict));
            if verdict == Verdict::Release && count == DELIVERY_LIMIT && !request.is_closing {
                queue.released_at_limit.insert(offset);
            }
            verdicts.entry(id.partition).or_default().push((offset, verdict));
        }
        verdicts
    }

    fn confirm(&self, request: &Request, held: &[Delivery], verdicts: &Verdicts, confirmed: &[i32]) {
        tracing::debug!(member = self.member.as_str(), %self.broker, ?verdicts, ?confirmed, "acknowledged");
        for (delivery, &(offset, verdict)) in held.iter().zip(verdicts.values().flatten()) {
            if confirmed.contains(&delivery.id.partition) {
                request.confirmed(&mut self.history.lock(), delivery.id, offset, delivery.count, verdict);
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
                if self.jobs.as_ref().is_some_and(|jobs| jobs.is_ordered && !jobs.is_managed) {
                    backlog::is_first_of_key(&mut self.history.lock(), id, *record);
                }
                self.held.push(Delivery { id, offset, count: range.delivery_count, received_ms: now_ms() });
            }
        }
    }
}
