//! The topics with a folder in the bucket, and the cluster's claim to that bucket. These records require metadata
//! version 9.

use super::backups::{CoordinatorObjects, DeletedLayout, Moments};
use super::error::ReplayError;
use super::record::{MetadataRecord, parse_topic_id, topic_id_bytes};
use super::{Image, StaticSettings, feature};
use crate::recovery::Generation;
use bytes::Bytes;
use imbl::OrdSet;
use ottla_types::backup::Cut;
use ottla_types::{BrokerId, Offset, TopicId, Uuid, broker_key};
use std::sync::Arc;

/// One period in which a topic is tiered or backed up, and thereby one folder in the bucket. The setting alone does
/// not tier a topic, because earlier builds stored it without effect.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicTier {
    #[prost(bytes = "bytes", tag = "1")]
    pub topic_id: Bytes,
    /// Increases with each period of the topic.
    #[prost(uint64, tag = "2")]
    pub tier_id: u64,
    #[prost(enumeration = "TierStage", tag = "3")]
    pub stage: i32,
    /// The end of each partition in the plan of a restore, to which committed offsets are lowered.
    #[prost(int64, repeated, tag = "4")]
    pub restored_ends: Vec<Offset>,
    /// This and the later fields require metadata version 10.
    #[prost(enumeration = "FolderKind", tag = "5")]
    pub kind: i32,
    /// Set while the topic is backed up: 0 if it always was, or else a number that differs each time that begins.
    #[prost(uint64, optional, tag = "6")]
    pub backed_up_since: Option<u64>,
    /// The id in the name of the folder, if the topic was undeleted.
    #[prost(bytes = "vec", tag = "7")]
    pub folder_topic_id: Vec<u8>,
    /// The first leader epoch after a restore or an undeletion, or 0.
    #[prost(int32, tag = "8")]
    pub restored_epoch: i32,
    /// The moment to which a restore has returned each partition. It applies to the manifests of earlier epochs.
    #[prost(message, repeated, tag = "9")]
    pub cuts: Vec<Cut>,
    #[prost(message, optional, tag = "10")]
    pub deleted: Option<DeletedLayout>,
}

/// What the replicas of a topic leave to its folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum FolderKind {
    /// They give up the records that are uploaded.
    Tiered = 0,
    /// They have all records. Only such a topic can be compacted.
    Copy = 1,
    /// They have all records that were written since a restore or an undeletion.
    RestoredCopy = 2,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum TierStage {
    Enabled = 0,
    /// The topic was deleted or is no longer tiered, and its objects must be deleted.
    Retired = 1,
    Purged = 2,
    /// The topic was deleted, and its objects stay so that it can be undeleted.
    Deleted = 3,
}

/// The cluster's folder in the bucket, and its right to change it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BucketClaim {
    /// The id of this cluster, or the root of the one from which it was restored.
    #[prost(string, tag = "1")]
    pub root: String,
    /// The position among the folder's owners, or 0 in a restored cluster that has not taken over.
    #[prost(uint32, tag = "2")]
    pub number: u32,
    #[prost(fixed64, tag = "3")]
    pub token: u64,
    /// A claim does not outlive a recovery, which may have been made on copies of a live cluster's volumes.
    #[prost(uint64, tag = "4")]
    pub generation: u64,
    /// The bucket has the token.
    #[prost(bool, tag = "5")]
    pub is_confirmed: bool,
    #[prost(enumeration = "RestoreStage", tag = "6")]
    pub restore: i32,
    /// Leaders may remove the records of earlier owners that their logs lack.
    #[prost(bool, tag = "7")]
    pub is_forced: bool,
    /// A counter that rises here before it rises in the bucket. A higher one there shows that the metadata is old.
    #[prost(uint64, tag = "8")]
    pub checkpoint: u64,
    #[prost(message, optional, tag = "9")]
    pub lineage: Option<Lineage>,
    /// This and the later fields require metadata version 10.
    #[prost(message, optional, tag = "10")]
    pub moments: Option<Moments>,
    /// The brokers that cannot use the bucket although another one can.
    #[prost(int32, repeated, tag = "11")]
    pub locked_out: Vec<i32>,
    /// Without a moment, a restore uses the latest backup of each partition instead.
    #[prost(message, optional, tag = "12")]
    pub coordinator_objects: Option<CoordinatorObjects>,
}

/// The owners whose objects can hold this cluster's records. Any other owner may have uploaded other records at the
/// same offsets and leader epochs.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Lineage {
    /// A recovery ends a lineage, because the logs can then be newer than the metadata.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// The owner at the time of the restore or the recovery. It stands for all earlier ones too.
    #[prost(uint32, tag = "2")]
    pub inherited: u32,
    /// The numbers that this cluster has had since.
    #[prost(uint32, repeated, tag = "3")]
    pub own: Vec<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum RestoreStage {
    Never = 0,
    Running = 1,
    Finished = 2,
}

impl TopicTier {
    #[must_use]
    pub fn new(topic_id: TopicId, tier_id: u64, stage: TierStage) -> Self {
        Self { topic_id: topic_id_bytes(topic_id), tier_id, stage: stage as i32, ..Self::default() }
    }

    /// The topic id and the tier id in the name of the folder.
    #[must_use]
    pub fn folder(&self) -> (TopicId, u64) {
        let id = Uuid::from_slice(&self.folder_topic_id).or_else(|_| Uuid::from_slice(&self.topic_id));
        (TopicId(id.expect("the id of a record is checked when it is replayed")), self.tier_id)
    }
}

impl Image {
    /// The latest period of a topic, which may have ended.
    #[must_use]
    pub fn latest_tier(&self, topic: TopicId) -> Option<&Arc<TopicTier>> {
        self.tiers.get(&topic)
    }

    /// `None` unless the topic is tiered or backed up.
    #[must_use]
    pub fn folder_of(&self, topic: TopicId) -> Option<&Arc<TopicTier>> {
        self.latest_tier(topic).filter(|tier| tier.stage() == TierStage::Enabled)
    }

    #[must_use]
    pub fn tier_id(&self, topic: TopicId) -> Option<u64> {
        self.folder_of(topic).map(|tier| tier.tier_id)
    }

    #[must_use]
    pub fn folder_kind(&self, topic: &str) -> Option<FolderKind> {
        Some(self.folder_of(self.topic_id(topic)?)?.kind())
    }

    #[must_use]
    pub fn is_tiered(&self, topic: &str) -> bool {
        self.folder_kind(topic) == Some(FolderKind::Tiered)
    }

    /// True if only the bucket may have some of the topic's records.
    #[must_use]
    pub fn relies_on_bucket(&self, topic: &str) -> bool {
        self.folder_kind(topic).is_some_and(|kind| kind != FolderKind::Copy)
    }

    /// True if the metadata proves that a period is over. It may be older than a log, so not knowing one proves nothing.
    #[must_use]
    pub fn has_tier_ended(&self, topic: TopicId, tier_id: u64) -> bool {
        self.latest_tier(topic).is_some_and(|latest| latest.tier_id >= tier_id)
            && self.tier_id(topic) != Some(tier_id)
    }

    /// The topics that are tiered or backed up.
    pub fn tiered_topics(&self) -> impl Iterator<Item = TopicId> {
        self.tiers.iter().filter(|(_, tier)| tier.stage() == TierStage::Enabled).map(|(topic, _)| *topic)
    }

    /// The topic id and the tier id of each folder that has yet to be emptied.
    #[must_use]
    pub const fn retired_tiers(&self) -> &OrdSet<(TopicId, u64)> {
        &self.retired_tiers
    }

    #[must_use]
    pub fn bucket_claim(&self) -> Option<&BucketClaim> {
        self.bucket_claim.as_deref()
    }

    /// The claim, unless the cluster was restored or recovered and has not taken over since.
    #[must_use]
    pub fn valid_bucket_claim(&self) -> Option<&BucketClaim> {
        let generation = Generation::of_offset(self.offset).0;
        self.bucket_claim().filter(|claim| claim.number > 0 && claim.generation == generation)
    }

    /// `None` until the cluster has become an owner, or has found another one in its folder.
    #[must_use]
    pub fn bucket_lineage(&self) -> Option<&Lineage> {
        let generation = Generation::of_offset(self.offset).0;
        self.bucket_claim()?.lineage.as_ref().filter(|lineage| lineage.generation == generation)
    }

    /// True if another cluster has become this owner since the two have parted.
    #[must_use]
    pub fn is_rival_owner(&self, owner: u32) -> bool {
        self.bucket_lineage()
            .is_some_and(|lineage| owner > lineage.inherited && !lineage.own.contains(&owner))
    }

    #[must_use]
    pub fn bucket_root(&self) -> &str {
        self.bucket_claim().map_or(self.cluster_id(), |claim| &claim.root)
    }

    #[must_use]
    pub fn restore_stage(&self) -> RestoreStage {
        self.bucket_claim().map_or(RestoreStage::Never, BucketClaim::restore)
    }

    /// True while no client has left anything that a restore would conflict with.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.topics.is_empty() && self.next_producer_id == 0 && self.bucket_claim.is_none()
    }

    /// True while the cluster gives out no topics and no producer ids, because a restore is expected or running.
    #[must_use]
    pub fn awaits_restore(&self, file: &StaticSettings) -> bool {
        self.restore_stage() == RestoreStage::Running
            || self.is_unused()
                && self.broker_config(broker_key!("ottla.tier.restore.pending"), BrokerId::NONE, file)
    }

    /// A broker that has no `ottla.tier.url`.
    #[must_use]
    pub fn broker_without_bucket(&self) -> Option<BrokerId> {
        self.data_brokers().find(|broker| !broker.supports(feature::BUCKET)).map(|broker| broker.id)
    }

    pub(super) fn set_tier(&mut self, record: &TopicTier) -> Result<(), ReplayError> {
        let topic = parse_topic_id(&record.topic_id)?;
        // A decoded id would keep its whole snapshot in memory.
        let record = Arc::new(TopicTier { topic_id: topic_id_bytes(topic), ..record.clone() });
        let folder = record.folder();
        if record.stage() == TierStage::Enabled && self.topic(topic).is_none() {
            return Err(ReplayError::UnknownTopic(topic));
        }
        self.deleted_tiers.remove(&folder);
        match record.stage() {
            TierStage::Enabled => {}
            TierStage::Retired => _ = self.retired_tiers.insert(folder),
            TierStage::Purged => _ = self.retired_tiers.remove(&folder),
            TierStage::Deleted => _ = self.deleted_tiers.insert(folder, record.clone()),
        }
        let is_latest = self.latest_tier(topic).is_none_or(|latest| latest.tier_id <= record.tier_id);
        if is_latest && self.topic(topic).is_some() {
            self.tiers.insert(topic, record);
        }
        Ok(())
    }

    pub(super) fn remove_tier(&mut self, topic: TopicId) {
        if let Some(folder) = self.folder_of(topic).map(|tier| tier.folder()) {
            self.retired_tiers.insert(folder);
        }
        self.tiers.remove(&topic);
    }

    pub(super) fn tier_records(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.bucket_claim().cloned().map(MetadataRecord::from));
        for (topic, tier_id) in &self.retired_tiers {
            records.push(TopicTier::new(*topic, *tier_id, TierStage::Retired).into());
        }
        let tiers = self.deleted_tiers.values().chain(self.tiers.values());
        records.extend(tiers.map(|tier| MetadataRecord::from(TopicTier::clone(tier))));
    }
}
