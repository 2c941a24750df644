//! The cluster metadata at one offset of the metadata log (Kafka's `MetadataImage`).
//!
//! An image consists of persistent maps, so clones are cheap and share structure: a reader keeps its image
//! while the next one is built. 10,000 partitions take a few megabytes. Records change it only through
//! [`replay`](Image::replay), which keeps the derived indexes consistent with the topics.

use super::acls::Acls;
use super::broker_ids::BrokerIds;
use super::footprint::Footprint;
use super::membership::{Membership, NodeId};
use super::mirrors::{MirrorImage, MirrorTopicImage};
use super::move_plans::MovePlanImage;
use super::placement::Loads;
use super::record::{BucketClaim, Endpoint, FeatureRange, Preference, TopicTier};
use super::replica_index::ReplicaIndex;
use super::resource::ConfigResource;
use super::scram::ScramUser;
use crate::quota::ClientQuotas;
use imbl::{OrdMap, OrdSet, Vector};
use ottla_types::security::AccessSecret;
use ottla_types::{
    BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, PartitionEpoch, ProducerId, TopicId, TopicIdPartition,
    TopicPartition, Uuid,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The directory of a replica that may have been on a lost disk (Kafka's `DirectoryId.LOST`).
pub const LOST_DIRECTORY: DirectoryId = DirectoryId(Uuid::from_u128(1));

/// The cluster's metadata at one offset of its log.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Image {
    pub(super) offset: u64,
    pub(super) cluster_id: Arc<str>,
    pub(super) backs_up_by_default: bool,
    pub(super) brokers: OrdMap<BrokerId, Arc<BrokerImage>>,
    pub(super) topics: OrdMap<TopicId, Arc<TopicImage>>,
    pub(super) topic_ids: OrdMap<Arc<str>, TopicId>,
    /// The most recently deleted topics, oldest first.
    pub(super) deleted_topics: Vector<TopicId>,
    pub(super) by_broker: ReplicaIndex,
    pub(super) footprint: Footprint,
    pub(super) leaderless: OrdSet<TopicIdPartition>,
    pub(super) reassigning: OrdSet<TopicIdPartition>,
    pub(super) loads: Loads,
    pub(super) displaced: OrdMap<TopicIdPartition, Vec<BrokerId>>,
    pub(super) move_plans: OrdMap<u64, MovePlanImage>,
    pub(super) mirrors: OrdMap<String, MirrorImage>,
    pub(super) mirror_topics: OrdMap<TopicId, MirrorTopicImage>,
    pub(super) tiers: OrdMap<TopicId, Arc<TopicTier>>,
    pub(super) retired_tiers: OrdSet<(TopicId, u64)>,
    /// By the topic id and the tier id of their folders.
    pub(super) deleted_tiers: OrdMap<(TopicId, u64), Arc<TopicTier>>,
    pub(super) bucket_claim: Option<Arc<BucketClaim>>,
    pub(super) partition_count: usize,
    pub(super) configs: OrdMap<ConfigResource, Arc<BTreeMap<String, String>>>,
    pub(super) client_quotas: ClientQuotas,
    pub(super) acls: Acls,
    pub(super) features: OrdMap<Arc<str>, i32>,
    pub(super) next_producer_id: i64,
    pub(super) scram_users: OrdMap<Arc<str>, Arc<ScramUser>>,
    pub(super) has_had_scram_users: bool,
    pub(super) access_keys: OrdMap<Arc<str>, AccessSecret>,
    pub(super) permits: OrdMap<BrokerId, Permit>,
    pub(super) last_permit_epoch: i64,
    pub(super) last_broker_epoch: i64,
    pub(super) membership: Arc<Membership>,
}

/// The registration of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerImage {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
    /// A random id that changes with every process start.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<Endpoint>,
    pub features: Vec<FeatureRange>,
    pub rack: Option<String>,
    /// A fenced broker can neither lead nor be in an ISR.
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// A cordoned broker receives no new replicas.
    pub cordoned: bool,
    /// The online log directories, sorted.
    pub directories: Vec<DirectoryId>,
    /// The directory that holds its metadata log.
    pub metadata_directory: DirectoryId,
    /// An administrator's preference for or against this broker as a voter.
    pub preference: Preference,
}

impl BrokerImage {
    /// True if the broker may lead and be in an ISR.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// True if the directory is online or unassigned (zero).
    #[must_use]
    pub fn is_online(&self, directory: DirectoryId) -> bool {
        directory.is_zero() || self.directories.binary_search(&directory).is_ok()
    }

    /// True if the broker has registered with any range of this feature.
    #[must_use]
    pub fn supports(&self, feature: &str) -> bool {
        self.features.iter().any(|range| range.name == feature)
    }

    /// True for a dedicated controller, which holds no partitions and serves no clients.
    #[must_use]
    pub fn is_controller_only(&self) -> bool {
        self.supports(super::feature::CONTROLLER_ONLY)
    }

    /// True for a dedicated controller with `ottla.quorum.only`. It has the brokers' listeners, but clients are not
    /// told of it.
    #[must_use]
    pub fn is_exclusive_controller(&self) -> bool {
        self.supports(super::feature::EXCLUSIVE_CONTROLLER)
    }

    /// True if new replicas may be assigned to the broker, whether or not it is running.
    #[must_use]
    pub fn accepts_replicas(&self) -> bool {
        !self.cordoned && !self.is_controller_only()
    }

    /// True for a broker that follows the metadata log but never votes.
    #[must_use]
    pub fn is_broker_only(&self) -> bool {
        self.supports(super::feature::BROKER_ONLY)
    }

    #[must_use]
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener)
    }

    /// The broker's identity in the metadata quorum.
    #[must_use]
    pub fn node(&self) -> NodeId {
        NodeId::new(self.id, self.metadata_directory)
    }
}

/// A topic and its partitions.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicImage {
    pub name: Arc<str>,
    pub id: TopicId,
    pub partitions: Vector<Arc<PartitionImage>>,
}

impl TopicImage {
    #[must_use]
    pub fn partition(&self, partition: i32) -> Option<&Arc<PartitionImage>> {
        self.partitions.get(usize::try_from(partition).ok()?)
    }
}

/// The assignment, leader and ISR of a partition (Kafka's `PartitionRegistration`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionImage {
    /// The assigned brokers, preferred leader first. Never empty and without duplicates.
    pub replicas: BrokerIds,
    /// The replicas in sync; empty only if there is no leader.
    pub isr: BrokerIds,
    /// Replicas that a reassignment adds; all of them are in `replicas`.
    pub adding: BrokerIds,
    /// Replicas that a reassignment removes; all of them are in `replicas`.
    pub removing: BrokerIds,
    /// Eligible leader replicas: outside the ISR, but with every committed record (KIP-966).
    pub elr: BrokerIds,
    /// Until a leader has confirmed its ISR: former members of the ISR or ELR that shut down uncleanly. They
    /// had every committed record and may have lost those that were not flushed (KIP-966). One that is
    /// also in the ELR was only killed, and stays here until it leads, has caught up or leaves the ELR.
    pub last_known_elr: BrokerIds,
    /// The data directory of each replica, in the order of `replicas`; zero if not known.
    pub directories: Arc<[DirectoryId]>,
    /// The leader, or [`BrokerId::NONE`].
    pub leader: BrokerId,
    /// Increases with every leader change, and whenever followers must be fenced.
    pub leader_epoch: LeaderEpoch,
    /// Increases with every change of the partition.
    pub partition_epoch: PartitionEpoch,
    /// The leader was elected uncleanly and has not recovered yet (Kafka's `LeaderRecoveryState`).
    pub recovering: bool,
    /// The latest leader epoch whose leader may have lacked committed records; 0 if none is known.
    pub unclean_epoch: LeaderEpoch,
}

impl PartitionImage {
    #[must_use]
    pub fn preferred_leader(&self) -> BrokerId {
        self.replicas.first().copied().unwrap_or(BrokerId::NONE)
    }

    #[must_use]
    pub fn has_preferred_leader(&self) -> bool {
        self.leader == self.preferred_leader()
    }

    #[must_use]
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas once the reassignment, if there is one, has completed.
    #[must_use]
    pub fn target_replicas(&self) -> Vec<BrokerId> {
        self.replicas.iter().copied().filter(|broker| !self.removing.contains(broker)).collect()
    }

    /// The data directory of a replica; zero if not known.
    #[must_use]
    pub fn directory(&self, broker: BrokerId) -> DirectoryId {
        let index = self.replicas.iter().position(|&replica| replica == broker);
        index.and_then(|index| self.directories.get(index)).copied().unwrap_or(DirectoryId::ZERO)
    }
}

/// A restart permit: the permission for one broker to stop. See [`ottla_controller::permit`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permit {
    pub broker_id: BrokerId,
    /// The registration that the permit was granted to.
    pub broker_epoch: BrokerEpoch,
    /// Identifies the permit, and increases with each new one.
    pub epoch: i64,
    /// The lifetime, counted from when the active controller first sees the permit.
    pub duration_ms: i64,
    /// True if the permit was granted despite failing safety checks.
    pub forced: bool,
    /// Free text that identifies the requester and its purpose.
    pub reason: String,
}

impl Image {
    /// True while the metadata is at the levels of an earlier release, at which no node of this build may serve.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        !super::feature::outdated(|name| self.feature(name)).is_empty()
    }

    /// The offset (Raft index) of the last applied entry; 0 for an empty image.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Kafka's cluster id; empty before the first record.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The registered nodes that can hold partitions.
    pub fn data_brokers(&self) -> impl Iterator<Item = &Arc<BrokerImage>> {
        self.brokers.values().filter(|broker| !broker.is_controller_only())
    }

    /// All registered nodes, including dedicated controllers.
    #[must_use]
    pub const fn brokers(&self) -> &OrdMap<BrokerId, Arc<BrokerImage>> {
        &self.brokers
    }

    #[must_use]
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<BrokerImage>> {
        self.brokers.get(&id)
    }

    /// True if the broker may lead and be in an ISR.
    #[must_use]
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.is_active())
    }

    #[must_use]
    pub const fn topics(&self) -> &OrdMap<TopicId, Arc<TopicImage>> {
        &self.topics
    }

    #[must_use]
    pub const fn topic_ids(&self) -> &OrdMap<Arc<str>, TopicId> {
        &self.topic_ids
    }

    #[must_use]
    pub fn topic(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(&id)
    }

    #[must_use]
    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.topic_ids.get(name).copied()
    }

    #[must_use]
    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    #[must_use]
    pub fn partition(&self, partition: TopicIdPartition) -> Option<&Arc<PartitionImage>> {
        self.topics.get(&partition.topic_id)?.partition(partition.partition)
    }

    #[must_use]
    pub fn partition_by_name(&self, partition: &TopicPartition) -> Option<&Arc<PartitionImage>> {
        self.topic_by_name(&partition.topic)?.partition(partition.partition)
    }

    /// The total number of partitions in all topics.
    #[must_use]
    pub const fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// The partitions of which a broker holds a replica, in order.
    pub fn partitions_of(&self, broker: BrokerId) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.by_broker.of(broker)
    }

    #[must_use]
    pub fn has_replica(&self, broker: BrokerId, partition: TopicIdPartition) -> bool {
        self.by_broker.contains(broker, partition)
    }

    /// The number of replicas assigned to a broker.
    #[must_use]
    pub fn replica_count(&self, broker: BrokerId) -> usize {
        self.by_broker.count(broker)
    }

    /// The partitions that have no leader, in order.
    #[must_use]
    pub const fn leaderless(&self) -> &OrdSet<TopicIdPartition> {
        &self.leaderless
    }

    /// The partitions without a leader of which a broker holds a replica, in order.
    #[must_use]
    pub fn leaderless_of(&self, broker: BrokerId) -> Vec<TopicIdPartition> {
        if self.leaderless.len() < self.replica_count(broker) {
            self.leaderless.iter().copied().filter(|key| self.by_broker.contains(broker, *key)).collect()
        } else {
            self.partitions_of(broker).filter(|key| self.leaderless.contains(key)).collect()
        }
    }

    /// The partitions whose replicas are being reassigned, in order.
    #[must_use]
    pub const fn reassigning(&self) -> &OrdSet<TopicIdPartition> {
        &self.reassigning
    }

    /// The dynamic settings of a resource, without inherited values.
    #[must_use]
    pub fn config(&self, resource: &ConfigResource) -> Option<&BTreeMap<String, String>> {
        self.configs.get(resource).map(|settings| &**settings)
    }

    /// Every resource that has settings of its own.
    #[must_use]
    pub const fn configs(&self) -> &OrdMap<ConfigResource, Arc<BTreeMap<String, String>>> {
        &self.configs
    }

    #[must_use]
    pub const fn client_quotas(&self) -> &ClientQuotas {
        &self.client_quotas
    }

    #[must_use]
    pub const fn acls(&self) -> &Acls {
        &self.acls
    }

    /// The finalized level of each feature.
    #[must_use]
    pub const fn features(&self) -> &OrdMap<Arc<str>, i32> {
        &self.features
    }

    /// A feature's finalized level; 0 if it has none.
    #[must_use]
    pub fn feature(&self, name: &str) -> i32 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// The first producer id that has not been allocated.
    #[must_use]
    pub const fn next_producer_id(&self) -> ProducerId {
        ProducerId(self.next_producer_id)
    }

    /// The outstanding restart permits, by holder.
    #[must_use]
    pub const fn permits(&self) -> &OrdMap<BrokerId, Permit> {
        &self.permits
    }

    /// True during a full cluster shutdown: every unfenced broker holds a permit, so none can take over
    /// leadership.
    #[must_use]
    pub fn is_cluster_stopping(&self) -> bool {
        let mut unfenced = self.brokers.values().filter(|broker| !broker.fenced).peekable();
        let may_stop = |broker: &Arc<BrokerImage>| {
            self.permits.get(&broker.id).is_some_and(|permit| permit.broker_epoch == broker.epoch)
        };
        unfenced.peek().is_some() && unfenced.all(may_stop)
    }

    /// The highest epoch that any permit had; 0 before the first.
    #[must_use]
    pub const fn last_permit_epoch(&self) -> i64 {
        self.last_permit_epoch
    }

    /// The highest epoch that any broker registered with; 0 before the first.
    #[must_use]
    pub const fn last_broker_epoch(&self) -> BrokerEpoch {
        BrokerEpoch(self.last_broker_epoch)
    }

    /// The voters and learners of the metadata quorum.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        &self.membership
    }
}
