//! Applies records to the image.
//!
//! Replay makes no decisions. The controller has validated every record, so one that does not apply indicates
//! corruption or a bug, and is fatal to the broker.

use super::delta::ImageDelta;
use super::error::ReplayError;
use super::footprint;
use super::image::{BrokerImage, Image, PartitionImage, Permit, TopicImage};
use super::membership::Membership;
use super::record::{
    BrokerChange, Config, Kind, MetadataRecord, Partition, PartitionChange, PartitionChanges, Partitions,
    Preference, RegisterBroker, RemoveTopic, VotePreference, parse_topic_id, parse_uuid,
};
use super::resource::ConfigResource;
use bytes::Bytes;
use imbl::OrdSet;
use ottla_types::{
    BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, PartitionEpoch, TopicId, TopicIdPartition, Uuid,
};
use std::sync::Arc;

fn directories(bytes: &Bytes) -> Result<Vec<DirectoryId>, ReplayError> {
    let (ids, rest) = bytes.as_chunks::<16>();
    if rest.is_empty() {
        Ok(ids.iter().map(|id| DirectoryId(Uuid::from_bytes(*id))).collect())
    } else {
        Err(ReplayError::IdLength(bytes.len()))
    }
}

pub(super) fn broker_ids<List: FromIterator<BrokerId>>(ids: &[i32]) -> List {
    ids.iter().copied().map(BrokerId).collect()
}

impl Image {
    /// Applies the records of one log entry and adds their changes to `delta`.
    ///
    /// # Errors
    /// If a record does not apply. The image is then partially updated and must be discarded.
    pub fn apply(
        &mut self,
        records: &[MetadataRecord],
        offset: u64,
        delta: &mut ImageDelta,
    ) -> Result<(), ReplayError> {
        for record in records {
            delta.add_record(self, record)?;
            self.replay(record)?;
        }
        self.set_offset(offset);
        self.check(records);
        Ok(())
    }

    /// Advances the offset, which entries without records also do.
    pub fn set_offset(&mut self, offset: u64) {
        self.offset = self.offset.max(offset);
    }

    /// Applies a committed Raft configuration change.
    pub fn set_membership(&mut self, membership: Membership) {
        self.membership = Arc::new(membership);
    }

    /// Applies a single record.
    ///
    /// # Errors
    /// If the record does not apply. A list of partitions may then be partially applied.
    pub fn replay(&mut self, record: &MetadataRecord) -> Result<(), ReplayError> {
        match record.kind.as_ref().ok_or(ReplayError::UnknownKind)? {
            Kind::Cluster(cluster) => {
                self.cluster_id = cluster.cluster_id.as_str().into();
                self.backs_up_by_default = cluster.backs_up;
            }
            Kind::RegisterBroker(broker) => self.register_broker(broker)?,
            Kind::UnregisterBroker(broker) => {
                let id = BrokerId(broker.broker_id);
                self.registered(id, BrokerEpoch(broker.broker_epoch))?;
                self.brokers.remove(&id);
            }
            Kind::BrokerChange(change) => self.change_broker(change)?,
            Kind::Topic(topic) => self.create_topic(parse_topic_id(&topic.topic_id)?, &topic.name)?,
            Kind::Partitions(partitions) => self.create_partitions(partitions)?,
            Kind::PartitionChanges(changes) => self.change_partitions(changes)?,
            Kind::RemoveTopic(topic) => self.remove_topic(topic)?,
            Kind::Config(config) => self.set_config(config)?,
            Kind::ClientQuota(quota) => self.client_quotas.replay(quota)?,
            Kind::FeatureLevel(feature) if feature.level == 0 => {
                self.features.remove(feature.name.as_str());
            }
            Kind::FeatureLevel(feature) => {
                self.features.insert(feature.name.as_str().into(), feature.level);
                self.acls.set_metadata_version(self.feature(super::feature::METADATA_VERSION));
            }
            Kind::UserScramCredential(record) => self.set_scram_credential(record)?,
            Kind::RemoveUserScramCredential(record) => self.remove_scram_credential(record)?,
            Kind::AccessKey(record) => self.set_access_key(record),
            Kind::ProducerIds(ids) => self.next_producer_id = ids.next_producer_id,
            Kind::GrantPermit(grant) => {
                let permit = Permit {
                    broker_id: BrokerId(grant.broker_id),
                    broker_epoch: BrokerEpoch(grant.broker_epoch),
                    epoch: grant.permit_epoch,
                    duration_ms: grant.duration_ms,
                    forced: grant.forced,
                    reason: grant.reason.clone(),
                };
                self.last_permit_epoch = self.last_permit_epoch.max(permit.epoch);
                self.permits.insert(permit.broker_id, permit);
            }
            Kind::VotePreference(record) => self.prefer_voter(record)?,
            Kind::AccessControlEntry(entry) => self.acls.insert(entry.parse()?),
            Kind::RemoveAccessControlEntry(removal) => self.acls.remove(&removal.entry.parse()?),
            Kind::MovePlan(plan) => self.set_move_plan(plan)?,
            Kind::MoveChange(change) => self.change_move(change)?,
            Kind::RemoveMovePlan(removal) => _ = self.move_plans.remove(&removal.plan_id),
            Kind::IntendedReplicas(record) => self.set_intended_replicas(record)?,
            Kind::Mirror(mirror) => self.set_mirror(mirror),
            Kind::RemoveMirror(removal) => self.remove_mirror(&removal.name),
            Kind::MirrorHandover(handover) => self.set_handover(handover),
            Kind::MirrorItem(item) => self.set_mirror_item(item)?,
            Kind::MirrorTopic(topic) => self.set_mirror_topic(topic)?,
            Kind::MirrorPartition(partition) => self.set_mirror_partition(partition)?,
            Kind::TopicTier(tier) => self.set_tier(tier)?,
            Kind::BucketClaim(claim) => self.bucket_claim = Some(Arc::new(claim.clone())),
            Kind::EndPermit(end) => {
                let id = BrokerId(end.broker_id);
                if self.permits.get(&id).is_some_and(|permit| permit.epoch == end.permit_epoch) {
                    self.permits.remove(&id);
                }
            }
        }
        Ok(())
    }

    fn registered(&self, id: BrokerId, epoch: BrokerEpoch) -> Result<&Arc<BrokerImage>, ReplayError> {
        let known = self.brokers.get(&id).filter(|broker| broker.epoch == epoch);
        known.ok_or(ReplayError::UnknownBroker(id, epoch))
    }

    fn register_broker(&mut self, record: &RegisterBroker) -> Result<(), ReplayError> {
        let metadata_directory = match record.metadata_directory.len() {
            0 => DirectoryId::ZERO,
            _ => DirectoryId(parse_uuid(&record.metadata_directory)?),
        };
        let mut online = directories(&record.directories)?;
        online.sort_unstable();
        let before = self.brokers.get(&BrokerId(record.broker_id));
        let broker = BrokerImage {
            preference: before.map_or(Preference::None, |before| before.preference),
            id: BrokerId(record.broker_id),
            epoch: BrokerEpoch(record.broker_epoch),
            incarnation_id: parse_uuid(&record.incarnation_id)?,
            endpoints: record.endpoints.clone(),
            features: record.features.clone(),
            rack: record.rack.clone(),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            cordoned: record.cordoned,
            directories: online,
            metadata_directory,
        };
        self.last_broker_epoch = self.last_broker_epoch.max(record.broker_epoch);
        self.brokers.insert(broker.id, Arc::new(broker));
        Ok(())
    }

    fn change_broker(&mut self, change: &BrokerChange) -> Result<(), ReplayError> {
        let id = BrokerId(change.broker_id);
        let mut broker = (**self.registered(id, BrokerEpoch(change.broker_epoch))?).clone();
        if let Some(fenced) = change.fenced {
            broker.fenced = fenced;
        }
        if let Some(shutting_down) = change.in_controlled_shutdown {
            broker.in_controlled_shutdown = shutting_down;
        }
        if let Some(cordoned) = change.cordoned {
            broker.cordoned = cordoned;
        }
        if let Some(online) = &change.directories {
            broker.directories = directories(online)?;
            broker.directories.sort_unstable();
        }
        self.brokers.insert(id, Arc::new(broker));
        Ok(())
    }

    fn prefer_voter(&mut self, record: &VotePreference) -> Result<(), ReplayError> {
        let id = BrokerId(record.broker_id);
        let unknown = ReplayError::UnknownBroker(id, BrokerEpoch::NONE);
        let mut broker = (**self.brokers.get(&id).ok_or(unknown)?).clone();
        broker.preference = Preference::try_from(record.preference)
            .map_err(|_| ReplayError::UnknownPreference(record.preference))?;
        self.brokers.insert(id, Arc::new(broker));
        Ok(())
    }

    fn create_topic(&mut self, id: TopicId, name: &str) -> Result<(), ReplayError> {
        if self.topic_ids.contains_key(name) || self.topics.contains_key(&id) {
            return Err(ReplayError::TopicExists(name.to_owned()));
        }
        self.footprint.topic_bytes += footprint::topic_bytes(name);
        let name: Arc<str> = name.into();
        self.topic_ids.insert(name.clone(), id);
        self.topics.insert(id, Arc::new(TopicImage { name, id, partitions: imbl::Vector::new() }));
        Ok(())
    }

    fn create_partitions(&mut self, record: &Partitions) -> Result<(), ReplayError> {
        let id = parse_topic_id(&record.topic_id)?;
        let topic = Arc::make_mut(self.topics.get_mut(&id).ok_or(ReplayError::UnknownTopic(id))?);
        for new in &record.partitions {
            if usize::try_from(new.partition) != Ok(topic.partitions.len()) {
                return Err(ReplayError::InvalidPartition(id, new.partition));
            }
            let partition = partition_image(new)?;
            let key = TopicIdPartition { topic_id: id, partition: new.partition };
            for &replica in &partition.replicas {
                self.by_broker.insert(replica, key);
            }
            set_member(&mut self.leaderless, key, partition.leader.is_none());
            set_member(&mut self.reassigning, key, partition.is_reassigning());
            self.loads.count(&partition, None, 1);
            topic.partitions.push_back(Arc::new(partition));
            self.partition_count += 1;
        }
        Ok(())
    }

    pub fn change_partitions(&mut self, record: &PartitionChanges) -> Result<(), ReplayError> {
        let id = parse_topic_id(&record.topic_id)?;
        let topic = Arc::make_mut(self.topics.get_mut(&id).ok_or(ReplayError::UnknownTopic(id))?);
        for change in &record.changes {
            let missing = ReplayError::InvalidPartition(id, change.partition);
            let index = usize::try_from(change.partition).map_err(|_| missing.clone())?;
            let partition = Arc::make_mut(topic.partitions.get_mut(index).ok_or(missing)?);
            let key = TopicIdPartition { topic_id: id, partition: change.partition };
            if let Some(replicas) = &change.replicas {
                for old in partition.replicas.iter().filter(|old| !replicas.ids.contains(&old.0)) {
                    self.by_broker.remove(*old, key);
                }
                for &new in &replicas.ids {
                    self.by_broker.insert(BrokerId(new), key);
                }
            }
            // Most changes concern only the leader and the ISR, on which no load depends.
            let changes_loads =
                change.replicas.is_some() || change.removing.is_some() || change.directories.is_some();
            if changes_loads {
                self.loads.count(partition, self.displaced.get(&key), -1);
            }
            change_partition(partition, change)?;
            if changes_loads {
                self.loads.count(partition, self.displaced.get(&key), 1);
            }
            set_member(&mut self.leaderless, key, partition.leader.is_none());
            set_member(&mut self.reassigning, key, partition.is_reassigning());
        }
        Ok(())
    }

    fn remove_topic(&mut self, record: &RemoveTopic) -> Result<(), ReplayError> {
        let id = parse_topic_id(&record.topic_id)?;
        let topic = self.topics.remove(&id).ok_or(ReplayError::UnknownTopic(id))?;
        for (index, partition) in topic.partitions.iter().enumerate().rev() {
            let key = TopicIdPartition { topic_id: id, partition: index as i32 };
            for replica in &partition.replicas {
                self.by_broker.remove(*replica, key);
            }
            let intended = self.displaced.remove(&key);
            self.loads.count(partition, intended.as_ref(), -1);
            set_member(&mut self.leaderless, key, false);
            set_member(&mut self.reassigning, key, false);
        }
        self.partition_count -= topic.partitions.len();
        self.topic_ids.remove(&topic.name);
        self.record_deletion(id);
        self.remove_tier(id);
        self.remove_mirror_topic(&topic);
        self.footprint.topic_bytes -= footprint::topic_bytes(&topic.name);
        let resource = ConfigResource::topic(&*topic.name);
        if let Some(settings) = self.configs.remove(&resource) {
            self.footprint.setting_bytes -= footprint::setting_bytes(&resource, &settings);
        }
        Ok(())
    }

    fn set_config(&mut self, record: &Config) -> Result<(), ReplayError> {
        let resource = ConfigResource::from_record(record)?;
        let mut settings = self.configs.get(&resource).map(|known| (**known).clone()).unwrap_or_default();
        self.footprint.setting_bytes -= footprint::setting_bytes(&resource, &settings);
        match &record.value {
            Some(value) => settings.insert(record.key.clone(), value.clone()),
            None => settings.remove(&record.key),
        };
        self.footprint.setting_bytes += footprint::setting_bytes(&resource, &settings);
        if settings.is_empty() {
            self.configs.remove(&resource);
        } else {
            self.configs.insert(resource, Arc::new(settings));
        }
        Ok(())
    }
}

fn set_member(set: &mut OrdSet<TopicIdPartition>, key: TopicIdPartition, is_member: bool) {
    if is_member {
        set.insert(key);
    } else if !set.is_empty() {
        set.remove(&key);
    }
}

fn partition_image(record: &Partition) -> Result<PartitionImage, ReplayError> {
    Ok(PartitionImage {
        replicas: broker_ids(&record.replicas),
        isr: broker_ids(&record.isr),
        adding: broker_ids(&record.adding),
        removing: broker_ids(&record.removing),
        elr: broker_ids(&record.elr),
        last_known_elr: broker_ids(&record.last_known_elr),
        directories: directories(&record.directories)?.into(),
        leader: BrokerId(record.leader),
        leader_epoch: LeaderEpoch(record.leader_epoch),
        partition_epoch: PartitionEpoch(record.partition_epoch),
        recovering: record.recovering,
        unclean_epoch: LeaderEpoch(record.unclean_epoch),
    })
}

/// A leader without followers never reports its recovery, so the flag may still be set by an earlier election.
fn is_unclean_election(before: &PartitionImage, change: &PartitionChange) -> bool {
    change.leader.map(BrokerId).filter(|leader| !leader.is_none()).is_some_and(|leader| {
        let was_complete = before.isr.contains(&leader) || before.elr.contains(&leader);
        change.recovering.unwrap_or(before.recovering && !was_complete)
    })
}

pub fn change_partition(partition: &mut PartitionImage, change: &PartitionChange) -> Result<(), ReplayError> {
    if is_unclean_election(partition, change) {
        partition.unclean_epoch = partition.leader_epoch.next();
    }
    for (field, new) in [
        (&mut partition.isr, &change.isr),
        (&mut partition.replicas, &change.replicas),
        (&mut partition.adding, &change.adding),
        (&mut partition.removing, &change.removing),
        (&mut partition.elr, &change.elr),
        (&mut partition.last_known_elr, &change.last_known_elr),
    ] {
        if let Some(new) = new {
            *field = broker_ids(&new.ids);
        }
    }
    if let Some(new) = &change.directories {
        partition.directories = directories(new)?.into();
    }
    if let Some(leader) = change.leader {
        partition.leader = BrokerId(leader);
        partition.leader_epoch = partition.leader_epoch.next();
    }
    if let Some(recovering) = change.recovering {
        partition.recovering = recovering;
    }
    partition.partition_epoch = partition.partition_epoch.next();
    Ok(())
}
