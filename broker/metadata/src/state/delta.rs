//! The changes between two images, which let a broker update its state incrementally.

use super::error::ReplayError;
use super::image::{Image, TopicImage};
use super::record::{Kind, MetadataRecord, parse_topic_id};
use super::resource::ConfigResource;
use ottla_types::{BrokerId, TopicId, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The changes between two images. A delta may include unchanged items, but never omits a changed one.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ImageDelta {
    /// New topics; all their partitions are also in `partitions`.
    pub topics_created: BTreeSet<TopicId>,
    /// Deleted topics, with their last state.
    pub topics_deleted: BTreeMap<TopicId, Arc<TopicImage>>,
    /// Partitions that are new or changed.
    pub partitions: BTreeSet<TopicIdPartition>,
    /// Resources whose own settings changed.
    pub configs: BTreeSet<ConfigResource>,
    /// Brokers that registered, changed or were unregistered.
    pub brokers: BTreeSet<BrokerId>,
    /// The cluster id, a feature's level or the cluster's folders in its bucket changed.
    pub cluster: bool,
    /// A SCRAM credential or an access key was set or deleted.
    pub scram: bool,
    /// A client quota was set or removed.
    pub client_quotas: bool,
    /// A block of producer ids was allocated.
    pub producer_ids: bool,
    /// A restart permit was granted or ended.
    pub permits: bool,
    /// An ACL was created or deleted.
    pub acls: bool,
    /// A move plan or one of its moves changed.
    pub move_plans: bool,
    /// The intended replicas of a partition were set or removed.
    pub displaced: bool,
    /// A mirror changed. Partitions whose mirroring changed are in `partitions`.
    pub mirrors: bool,
}

impl ImageDelta {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Extends this delta with the one that follows it.
    pub fn merge(&mut self, later: Self) {
        for (id, topic) in later.topics_deleted {
            for partition in 0..topic.partitions.len() as i32 {
                self.partitions.remove(&TopicIdPartition { topic_id: id, partition });
            }
            // A creation and a deletion within one delta cancel out.
            if !self.topics_created.remove(&id) {
                self.topics_deleted.insert(id, topic);
            }
        }
        self.topics_created.extend(later.topics_created);
        self.partitions.extend(later.partitions);
        self.configs.extend(later.configs);
        self.brokers.extend(later.brokers);
        self.cluster |= later.cluster;
        self.scram |= later.scram;
        self.client_quotas |= later.client_quotas;
        self.producer_ids |= later.producer_ids;
        self.permits |= later.permits;
        self.acls |= later.acls;
        self.move_plans |= later.move_plans;
        self.displaced |= later.displaced;
        self.mirrors |= later.mirrors;
    }

    /// The delta from the empty image to `image`.
    #[must_use]
    pub fn everything(image: &Image) -> Self {
        Self::between(&Image::default(), image)
    }

    /// Compares two images in linear time, as needed after loading a snapshot. For log entries, use
    /// [`Image::apply`].
    #[must_use]
    pub fn between(old: &Image, new: &Image) -> Self {
        let mut delta = Self {
            cluster: old.cluster_id != new.cluster_id
                || old.features != new.features
                || old.bucket_claim != new.bucket_claim,
            scram: old.scram_users != new.scram_users || old.access_keys != new.access_keys,
            client_quotas: old.client_quotas != new.client_quotas,
            producer_ids: old.next_producer_id != new.next_producer_id,
            permits: old.permits != new.permits,
            acls: old.acls != new.acls,
            move_plans: old.move_plans != new.move_plans,
            displaced: old.displaced != new.displaced,
            mirrors: old.mirrors != new.mirrors,
            ..Self::default()
        };
        for (id, topic) in old.topics.iter().filter(|(id, _)| !new.topics.contains_key(*id)) {
            delta.topics_deleted.insert(*id, topic.clone());
        }
        for (id, topic) in &new.topics {
            delta.diff_topic(old.topics.get(id), topic);
        }
        for id in old.mirror_topics.keys().chain(new.mirror_topics.keys()) {
            if old.mirror_topic(*id) != new.mirror_topic(*id) {
                delta.add_partitions(new, *id);
            }
        }
        for id in new.tiers.keys().filter(|id| old.latest_tier(**id) != new.latest_tier(**id)) {
            delta.add_tier(new, *id);
        }
        let brokers = old.brokers.keys().chain(new.brokers.keys());
        delta.brokers.extend(brokers.filter(|id| old.brokers.get(*id) != new.brokers.get(*id)));
        let configs = old.configs.keys().chain(new.configs.keys());
        delta.configs.extend(configs.filter(|key| old.configs.get(*key) != new.configs.get(*key)).cloned());
        delta
    }

    fn diff_topic(&mut self, old: Option<&Arc<TopicImage>>, new: &Arc<TopicImage>) {
        if old.is_none() {
            self.topics_created.insert(new.id);
        }
        if old.is_some_and(|old| Arc::ptr_eq(old, new)) {
            return;
        }
        for (index, partition) in new.partitions.iter().enumerate() {
            let index = index as i32;
            if old.and_then(|old| old.partition(index)).is_none_or(|known| known != partition) {
                self.partitions.insert(TopicIdPartition { topic_id: new.id, partition: index });
            }
        }
    }

    /// Adds the changes of `record`, which must not have been replayed into `image` yet.
    pub(super) fn add_record(&mut self, image: &Image, record: &MetadataRecord) -> Result<(), ReplayError> {
        match record.kind.as_ref().ok_or(ReplayError::UnknownKind)? {
            Kind::Cluster(_) | Kind::FeatureLevel(_) | Kind::BucketClaim(_) => self.cluster = true,
            Kind::TopicTier(tier) => self.add_tier(image, parse_topic_id(&tier.topic_id)?),
            Kind::RegisterBroker(broker) => {
                self.brokers.insert(BrokerId(broker.broker_id));
            }
            Kind::UnregisterBroker(broker) => {
                self.brokers.insert(BrokerId(broker.broker_id));
            }
            Kind::BrokerChange(change) => {
                self.brokers.insert(BrokerId(change.broker_id));
            }
            Kind::VotePreference(record) => {
                self.brokers.insert(BrokerId(record.broker_id));
            }
            Kind::IntendedReplicas(_) => self.displaced = true,
            Kind::Topic(topic) => {
                self.topics_created.insert(parse_topic_id(&topic.topic_id)?);
            }
            Kind::Partitions(new) => {
                let topic_id = parse_topic_id(&new.topic_id)?;
                let indexes = new.partitions.iter().map(|partition| partition.partition);
                self.partitions.extend(indexes.map(|partition| TopicIdPartition { topic_id, partition }));
            }
            Kind::PartitionChanges(changes) => {
                let topic_id = parse_topic_id(&changes.topic_id)?;
                let indexes = changes.changes.iter().map(|change| change.partition);
                self.partitions.extend(indexes.map(|partition| TopicIdPartition { topic_id, partition }));
            }
            Kind::RemoveTopic(topic) => self.add_removal(image, parse_topic_id(&topic.topic_id)?),
            Kind::Config(config) => {
                self.configs.insert(ConfigResource::from_record(config)?);
            }
            Kind::UserScramCredential(_) | Kind::RemoveUserScramCredential(_) | Kind::AccessKey(_) => {
                self.scram = true
            }
            Kind::Mirror(_) | Kind::RemoveMirror(_) | Kind::MirrorItem(_) | Kind::MirrorHandover(_) => {
                self.mirrors = true
            }
            Kind::MirrorTopic(topic) => self.add_partitions(image, topic.id()),
            Kind::MirrorPartition(partition) => _ = self.partitions.insert(partition.id()),
            Kind::ClientQuota(_) => self.client_quotas = true,
            Kind::ProducerIds(_) => self.producer_ids = true,
            Kind::GrantPermit(_) | Kind::EndPermit(_) => self.permits = true,
            Kind::AccessControlEntry(_) | Kind::RemoveAccessControlEntry(_) => self.acls = true,
            Kind::MovePlan(_) | Kind::MoveChange(_) | Kind::RemoveMovePlan(_) => self.move_plans = true,
        }
        Ok(())
    }

    fn add_partitions(&mut self, image: &Image, topic_id: TopicId) {
        let count = image.topic(topic_id).map_or(0, |topic| topic.partitions.len() as i32);
        self.partitions.extend((0..count).map(|partition| TopicIdPartition { topic_id, partition }));
    }

    fn add_tier(&mut self, image: &Image, topic_id: TopicId) {
        self.cluster = true;
        self.add_partitions(image, topic_id);
        self.configs.extend(image.topic(topic_id).map(|topic| ConfigResource::topic(&*topic.name)));
    }

    fn add_removal(&mut self, image: &Image, id: TopicId) {
        let Some(topic) = image.topics.get(&id) else { return };
        self.configs.insert(ConfigResource::topic(&*topic.name));
        for partition in 0..topic.partitions.len() as i32 {
            self.partitions.remove(&TopicIdPartition { topic_id: id, partition });
        }
        // A creation and a deletion within one delta cancel out.
        if !self.topics_created.remove(&id) {
            self.topics_deleted.insert(id, topic.clone());
        }
    }
}
