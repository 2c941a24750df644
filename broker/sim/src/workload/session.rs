//! The connections of one client, and the leaders and coordinators that it has found.

use super::queue::GROUP;
use crate::history::{SharedHistory, topic_setting};
use crate::invariants::health::{Failures, Work};
use crate::network::{Site, address};
use crate::records::Update;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, OffsetFetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use ottla_client::{ClientOptions, Connection};
use ottla_coordinator_core::partition_for;
use ottla_metadata::{Image, TopicImage};
use ottla_queues_core::declared_topics;
use ottla_types::{BrokerId, ErrorCode, OFFSETS_TOPIC, Offset, TopicIdPartition, is_internal_topic};
use rand::seq::IteratorRandom;
use std::collections::BTreeMap;
use std::time::Duration;

/// The topic that exists throughout a run.
pub const MAIN_TOPIC: &str = "main";
/// The topic with retention limits, from which the administrator also deletes records.
pub const TRIMMED_TOPIC: &str = "trimmed";
/// The only topic of the workload that has tombstones.
pub const COMPACTED_TOPIC: &str = "compacted";
/// Only the brokers write to this topic.
pub const DEAD_LETTER_TOPIC: &str = "dlq.main";
/// Topics with this prefix have many partitions and no clients.
pub const LARGE_TOPIC_PREFIX: &str = "large";

pub async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

pub fn client_options() -> ClientOptions {
    let timeout = Duration::from_secs(1);
    ClientOptions {
        connect_timeout: timeout,
        request_timeout: timeout,
        retry_timeout: timeout,
        ..ClientOptions::default()
    }
}

pub fn check(error_code: i16) -> Result<(), ErrorCode> {
    if error_code == 0 { Ok(()) } else { Err(ErrorCode::from_code(error_code)) }
}

pub fn disconnected(_: ottla_client::ClientError) -> ErrorCode {
    ErrorCode::NetworkException
}

/// Returns `None` until the first request for a coordinator has created the topic.
fn offsets_partition(image: &Image, group: &str) -> Option<TopicIdPartition> {
    let topic = image.topic_by_name(OFFSETS_TOPIC)?;
    Some(TopicIdPartition {
        topic_id: topic.id,
        partition: partition_for(group, topic.partitions.len() as i32),
    })
}

/// The key type of a FindCoordinator request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CoordinatorType {
    Group = 0,
    Transaction = 1,
}

/// A partition that clients use.
#[derive(Debug, Clone)]
pub struct Target {
    pub id: TopicIdPartition,
    pub topic: TopicName,
}

impl Target {
    pub fn all(image: &Image) -> Vec<Self> {
        let has_clients = |name: &str| {
            !is_internal_topic(name) && name != DEAD_LETTER_TOPIC && !name.starts_with(LARGE_TOPIC_PREFIX)
        };
        let topics = image.topics().values().filter(|topic| has_clients(&topic.name));
        topics.flat_map(|topic| Self::all_of(topic)).collect()
    }

    pub fn main(image: &Image) -> Vec<Self> {
        Self::named(image, MAIN_TOPIC)
    }

    pub fn named(image: &Image, topic: &str) -> Vec<Self> {
        Self::all_of(image.topic_by_name(topic).expect("the topic is never deleted"))
    }

    pub fn is_trimmed(&self) -> bool {
        self.topic.as_str() == TRIMMED_TOPIC
    }

    pub fn is_compacted(&self) -> bool {
        self.topic.as_str() == COMPACTED_TOPIC
    }

    pub fn all_of(topic: &TopicImage) -> Vec<Self> {
        let name = TopicName(topic.name.to_string().into());
        let ids = (0..topic.partitions.len() as i32)
            .map(|partition| TopicIdPartition { topic_id: topic.id, partition });
        ids.map(|id| Self { id, topic: name.clone() }).collect()
    }

    /// Groups the entries of a request by topic. Each group comes with one of its targets.
    pub fn by_topic<'a, T>(
        entries: impl Iterator<Item = (&'a Self, T)>,
    ) -> impl Iterator<Item = (&'a Self, Vec<T>)> {
        let mut topics = BTreeMap::new();
        for (target, entry) in entries {
            topics.entry(&target.topic).or_insert((target, Vec::new())).1.push(entry);
        }
        topics.into_values()
    }

    /// Returns the group's committed offset, or -1 if it has none.
    pub async fn fetch_offset(
        &self,
        coordinator: &Connection,
        group: StrBytes,
        require_stable: bool,
    ) -> Result<Offset, ErrorCode> {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(self.topic.clone())
            .with_partition_indexes(vec![self.id.partition]);
        let group =
            OffsetFetchRequestGroup::default().with_group_id(group.into()).with_topics(Some(vec![topic]));
        let request =
            OffsetFetchRequest::default().with_groups(vec![group]).with_require_stable(require_stable);
        let response = coordinator.send(request).await.map_err(disconnected)?;
        check(response.groups[0].error_code)?;
        let fetched = &response.groups[0].topics[0].partitions[0];
        check(fetched.error_code).map(|()| fetched.committed_offset)
    }
}

pub struct Session {
    pub history: SharedHistory,
    pub site: Site,
    brokers: i32,
    connections: BTreeMap<i32, Connection>,
    leaders: BTreeMap<TopicIdPartition, i32>,
    /// The newest leader epoch of each partition. Older metadata is ignored (KIP-320).
    epochs: BTreeMap<TopicIdPartition, i32>,
    /// A client has at most one group and one transactional id.
    coordinators: BTreeMap<CoordinatorType, i32>,
    failures: Failures,
}

impl Session {
    pub fn new(brokers: i32, history: SharedHistory) -> Self {
        Self {
            history,
            site: Site::East,
            brokers,
            connections: BTreeMap::new(),
            leaders: BTreeMap::new(),
            epochs: BTreeMap::new(),
            coordinators: BTreeMap::new(),
            failures: Failures::default(),
        }
    }

    /// A session for another client of the same cluster.
    pub fn fork(&self) -> Self {
        Self { site: self.site, ..Self::new(self.brokers, self.history.clone()) }
    }

    pub fn address(&self, broker: i32) -> String {
        address(self.site.host(BrokerId(broker))).to_string()
    }

    /// Ends the attempt at `work` that began at `began_ms`. The health check must explain a series of failures.
    pub fn record_attempt(&mut self, work: Work, began_ms: u64, has_succeeded: bool) {
        self.failures.record(&mut self.history.lock(), work, began_ms, has_succeeded);
    }

    /// Like [`Self::record_attempt`], for a request to the coordinator of `group`.
    pub fn record_group_attempt(&mut self, group: &str, began_ms: u64, has_succeeded: bool) {
        let partition = offsets_partition(&self.history.lock().image, group);
        if let Some(id) = partition {
            self.record_attempt(Work::Group(id), began_ms, has_succeeded);
        }
    }

    pub async fn broker(&mut self, id: i32) -> Option<Connection> {
        self.failures.ask(BrokerId(id));
        if self.connections.get(&id).is_none_or(Connection::is_closed) {
            self.connections.insert(id, Connection::open(&self.address(id), &client_options()).await.ok()?);
        }
        self.connections.get(&id).cloned()
    }

    /// Avoids a rack whose outage is being timed, as a real client keeps asking a broker that responds.
    pub async fn any_broker(&mut self) -> Option<Connection> {
        let lost = self.history.lock().lost_nodes.clone();
        let id = (1..=self.brokers).filter(|id| !lost.contains(&BrokerId(*id))).choose(&mut rand::rng())?;
        self.broker(id).await
    }

    /// Makes one attempt to reach the partition's leader, and returns its connection and epoch.
    pub async fn leader(&mut self, target: &Target) -> Option<(Connection, i32)> {
        let leader = match self.leaders.remove(&target.id) {
            Some(leader) => leader,
            None => self.find_leader(target).await?,
        };
        let connection = self.broker(leader).await?;
        self.leaders.insert(target.id, leader);
        Some((connection, self.epochs[&target.id]))
    }

    /// Ignores leaders that are too old to have the records below a committed `offset`. Real consumers commit
    /// the leader epoch together with the offset for this purpose (KIP-320).
    pub fn resume_at(&mut self, target: &Target, offset: Offset) {
        let mut history = self.history.lock();
        let consumed = history.partition(target.id).committed.iter().take(offset as usize).next_back();
        let (needed, known) =
            (consumed.map_or(0, |(last, _)| last.epoch.0), self.epochs.entry(target.id).or_default());
        if *known < needed {
            tracing::debug!(?target, offset, known, needed, "the known leader is too old for this offset");
            *known = needed;
            self.leaders.remove(&target.id);
        }
    }

    pub fn forget_leader(&mut self, target: &Target) {
        self.leaders.remove(&target.id);
    }

    /// Makes one attempt to reach the coordinator of `key`.
    pub async fn coordinator(&mut self, key_type: CoordinatorType, key: &StrBytes) -> Option<Connection> {
        match self.coordinators.get(&key_type) {
            Some(&coordinator) => self.broker(coordinator).await,
            None => self.find_coordinator(key_type, key.clone()).await,
        }
    }

    pub fn forget_coordinator(&mut self, key_type: CoordinatorType) {
        self.coordinators.remove(&key_type);
    }

    pub async fn find_coordinator(&mut self, key_type: CoordinatorType, key: StrBytes) -> Option<Connection> {
        let request =
            FindCoordinatorRequest::default().with_key_type(key_type as i8).with_coordinator_keys(vec![key]);
        let mut response = self.any_broker().await?.send(request).await.ok()?;
        let coordinator = response.coordinators.pop().filter(|found| found.error_code == 0)?.node_id.0;
        self.coordinators.insert(key_type, coordinator);
        self.broker(coordinator).await
    }

    /// Whether `coordinator` has begun the newest leader epoch of the group's partition.
    pub fn is_current_group_coordinator(&self, coordinator: &Connection, group: &str) -> bool {
        let mut history = self.history.lock();
        let id = offsets_partition(&history.image, group).expect("the group has a coordinator");
        let newest = history.partition(id).leaders.values().last();
        newest.is_some_and(|leader| self.address(leader.0) == coordinator.address())
    }

    pub fn has_job_queue(&self, target: &Target) -> bool {
        declared_topics(&self.history.lock().image, GROUP).any(|name| name == target.topic.as_str())
    }

    /// The keys for a batch of `count` records, if the topic has any.
    pub fn updates(&self, target: &Target, count: usize) -> Vec<Update> {
        if self.has_job_queue(target) {
            Update::of_jobs(count)
        } else {
            Update::random(count, target.is_compacted())
        }
    }

    /// The longest delay that the topic allows a record to ask for.
    pub fn max_delay_ms(&self, target: &Target) -> u64 {
        topic_setting(&self.history.lock().image, &target.topic, "ottla.delivery.max.delay.ms") as u64
    }

    pub async fn find_leader(&mut self, target: &Target) -> Option<i32> {
        let topic = MetadataRequestTopic::default().with_name(Some(target.topic.clone()));
        let request =
            MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
        let response = self.any_broker().await?.send(request).await.ok()?;
        let partition = response.topics.first()?.partitions.get(target.id.partition as usize)?;
        let epoch = self.epochs.entry(target.id).or_default();
        *epoch = partition.leader_epoch.max(*epoch);
        Some(partition.leader_id.0).filter(|leader| *leader >= 0 && partition.leader_epoch == *epoch)
    }
}
