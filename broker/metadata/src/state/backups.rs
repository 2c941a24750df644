//! Which topics are backed up, how far that has come, and the deleted topics that the bucket keeps. All of this requires
//! metadata version 10.

use super::record::{TopicTier, parse_topic_id};
use super::{Image, StaticSettings, feature};
use ottla_types::{BrokerId, TimestampMs, TopicId, backup, is_internal_topic, topic_key};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The moments of one owner of the bucket, which are numbered from 1.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Moments {
    /// A broker takes a moment only while this is its number, so a higher number means a later moment.
    #[prost(uint64, tag = "1")]
    pub begun: u64,
    /// The latest one that the bucket has whole, or 0.
    #[prost(uint64, tag = "2")]
    pub published: u64,
    #[prost(int64, tag = "3")]
    pub published_time: TimestampMs,
    /// The published moment was taken because all brokers were stopping.
    #[prost(bool, tag = "4")]
    pub is_final: bool,
}

/// The objects from which a running restore fills the partitions of the group and share coordinators.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CoordinatorObjects {
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

/// What the undeletion of a topic needs besides its records.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeletedLayout {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int32, tag = "2")]
    pub partitions: i32,
    #[prost(int32, tag = "3")]
    pub replicas: i32,
    #[prost(btree_map = "string, string", tag = "4")]
    pub settings: BTreeMap<String, String>,
    /// The highest leader epoch of its partitions.
    #[prost(int32, tag = "5")]
    pub leader_epoch: i32,
    /// 0 until a broker has dated the deletion.
    #[prost(int64, tag = "6")]
    pub time: TimestampMs,
}

impl Image {
    #[must_use]
    pub fn supports_backups(&self) -> bool {
        self.feature(feature::METADATA_VERSION) >= feature::BACKUPS
    }

    /// False while no broker has registered, as after the recovery of a dedicated controller.
    #[must_use]
    pub fn has_bucket(&self) -> bool {
        self.data_brokers().next().is_some() && self.broker_without_bucket().is_none()
    }

    /// The topic's setting, which takes effect once every broker has a bucket.
    #[must_use]
    pub fn wants_backup(&self, topic: &str, file: &StaticSettings) -> bool {
        let is_set = |key| self.topic_config::<bool>(topic, key, BrokerId::NONE, file);
        let has_stopped_uploads = || self.is_tiered(topic) && is_set(topic_key!("remote.log.copy.disable"));
        self.supports_backups()
            && !is_internal_topic(topic)
            && is_set(topic_key!(backup::ENABLE))
            && !has_stopped_uploads()
    }

    #[must_use]
    pub fn is_backed_up(&self, topic: TopicId) -> bool {
        self.folder_of(topic).is_some_and(|tier| tier.backed_up_since.is_some())
    }

    /// True if the bucket would keep the topic after its deletion. One that has opted out may still be backed up.
    #[must_use]
    pub fn outlasts_deletion(&self, id: TopicId, file: &StaticSettings) -> bool {
        self.is_backed_up(id) && self.topic(id).is_some_and(|topic| self.wants_backup(&topic.name, file))
    }

    #[must_use]
    pub fn has_backups(&self) -> bool {
        self.tiered_topics().any(|topic| self.is_backed_up(topic))
    }

    #[must_use]
    pub fn moments(&self) -> Moments {
        self.valid_bucket_claim().and_then(|claim| claim.moments).unwrap_or_default()
    }

    /// True if the broker cannot use the bucket although another one can.
    #[must_use]
    pub fn is_locked_out(&self, broker: BrokerId) -> bool {
        self.bucket_claim().is_some_and(|claim| claim.locked_out.contains(&broker.0))
    }

    /// The topics that can be undeleted, each with the id that it had.
    pub fn deleted_tiers(&self) -> impl Iterator<Item = (TopicId, &Arc<TopicTier>, &DeletedLayout)> {
        self.deleted_tiers
            .values()
            .filter_map(|tier| Some((parse_topic_id(&tier.topic_id).ok()?, tier, tier.deleted.as_ref()?)))
    }
}
