//! The connections of one client, and the leaders that it has learned from Metadata responses.

use crate::history::SharedHistory;
use crate::network::address;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};
use ottla_client::{ClientOptions, Connection};
use ottla_core::metadata::TopicImage;
use ottla_types::TopicIdPartition;
use std::collections::BTreeMap;
use std::time::Duration;

/// The topic that exists throughout a run.
pub const MAIN_TOPIC: &str = "main";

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

/// A partition that clients use.
#[derive(Debug, Clone)]
pub struct Target {
    pub id: TopicIdPartition,
    pub topic: TopicName,
}

impl Target {
    pub fn all_of(topic: &TopicImage) -> Vec<Self> {
        let name = TopicName(topic.name.to_string().into());
        let ids = (0..topic.partitions.len() as i32)
            .map(|partition| TopicIdPartition { topic_id: topic.id, partition });
        ids.map(|id| Self { id, topic: name.clone() }).collect()
    }
}

pub struct Session {
    pub history: SharedHistory,
    brokers: i32,
    connections: BTreeMap<i32, Connection>,
    leaders: BTreeMap<TopicIdPartition, i32>,
    /// The newest leader epoch of each partition. Older metadata is ignored (KIP-320).
    epochs: BTreeMap<TopicIdPartition, i32>,
}

impl Session {
    pub fn new(brokers: i32, history: SharedHistory) -> Self {
        Self {
            history,
            brokers,
            connections: BTreeMap::new(),
            leaders: BTreeMap::new(),
            epochs: BTreeMap::new(),
        }
    }

    /// A session for another client of the same cluster.
    pub fn fork(&self) -> Self {
        Self::new(self.brokers, self.history.clone())
    }

    pub async fn broker(&mut self, id: i32) -> Option<Connection> {
        if self.connections.get(&id).is_none_or(Connection::is_closed) {
            self.connections
                .insert(id, Connection::open(&address(id).to_string(), &client_options()).await.ok()?);
        }
        self.connections.get(&id).cloned()
    }

    pub async fn any_broker(&mut self) -> Option<Connection> {
        self.broker(rand::random_range(1..=self.brokers)).await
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

    pub fn forget_leader(&mut self, target: &Target) {
        self.leaders.remove(&target.id);
    }

    async fn find_leader(&mut self, target: &Target) -> Option<i32> {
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
