//! The records of the metadata log, as protobuf messages.
//!
//! Fields and variants are only ever added, and tags are never reused. A new variant may be written only once
//! the [feature level](super::feature) guarantees that every broker can read it.
//!
//! Ids are plain integers, UUIDs are 16 bytes, and lists of UUIDs are concatenated. The types of the
//! [image](super::Image) document the fields that they share with the records.

pub use super::acl_record::{AccessControlEntry, RemoveAccessControlEntry};
use super::error::ReplayError;
pub use super::scram::{RemoveUserScramCredential, UserScramCredential};
use bytes::Bytes;
use ottla_types::{BrokerId, DirectoryId, TopicId, Uuid};

pub use super::access_keys::AccessKey;
pub use super::backups::{CoordinatorObjects, DeletedLayout, Moments};
pub use super::handovers::MirrorHandover;
pub use super::mirror_record::{
    EpochOffset, Mirror, MirrorFailure, MirrorItem, MirrorPartition, MirrorPhase, MirrorTopic, RemoveMirror,
};
pub use super::move_record::{IntendedReplicas, MoveChange, MovePlan, MoveStage, PlanState, RemoveMovePlan};
pub use super::quota_record::{ClientQuota, QuotaEntityPart, QuotaLimit};
pub use super::tiers::{BucketClaim, FolderKind, Lineage, RestoreStage, TierStage, TopicTier};

/// One change to the cluster metadata.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MetadataRecord {
    /// `None` only while a record of a newer version is being decoded.
    #[prost(
        oneof = "Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32"
    )]
    pub kind: Option<Kind>,
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $tag:literal $name:ident,)*) => {
        /// The kinds of record.
        #[derive(Clone, PartialEq, prost::Oneof)]
        pub enum Kind {
            $($(#[$doc])* #[prost(message, tag = $tag)] $name($name),)*
        }
        $(impl From<$name> for MetadataRecord {
            fn from(record: $name) -> Self {
                Self { kind: Some(Kind::$name(record)) }
            }
        })*
    };
}

kinds! {
    "1" Cluster,
    "2" RegisterBroker,
    "3" UnregisterBroker,
    "4" BrokerChange,
    "5" Topic,
    "6" Partitions,
    "7" PartitionChanges,
    "8" RemoveTopic,
    "9" Config,
    "10" FeatureLevel,
    "11" ProducerIds,
    "12" GrantPermit,
    "13" EndPermit,
    "14" VotePreference,
    "15" AccessControlEntry,
    "16" RemoveAccessControlEntry,
    "17" UserScramCredential,
    "18" RemoveUserScramCredential,
    "19" ClientQuota,
    "20" MovePlan,
    "21" MoveChange,
    "22" RemoveMovePlan,
    "23" Mirror,
    "24" RemoveMirror,
    "25" MirrorItem,
    "26" MirrorTopic,
    "27" MirrorPartition,
    "28" IntendedReplicas,
    "29" MirrorHandover,
    "30" TopicTier,
    "31" BucketClaim,
    "32" AccessKey,
}

/// The identity of the cluster; the first record of its log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Cluster {
    /// Kafka's cluster id: 22 characters.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// The default of `ottla.backup.enable`. It is set in a cluster that began at metadata version 10 or later.
    #[prost(bool, tag = "2")]
    pub backs_up: bool,
}

/// An advertised listener of a broker.
#[derive(Clone, PartialEq, Eq, prost::Message, serde::Serialize, serde::Deserialize)]
pub struct Endpoint {
    /// The listener name, such as `PLAINTEXT`.
    #[prost(string, tag = "1")]
    pub listener: String,
    #[prost(string, tag = "2")]
    pub host: String,
    #[prost(uint32, tag = "3")]
    pub port: u32,
    /// Kafka's `SecurityProtocol` id: 0 `PLAINTEXT`, 1 `SSL`, 2 `SASL_PLAINTEXT`, 3 `SASL_SSL`.
    #[prost(int32, tag = "4")]
    pub security_protocol: i32,
}

/// The inclusive range of levels that a broker supports for a feature.
#[derive(Clone, PartialEq, Eq, prost::Message, serde::Serialize, serde::Deserialize)]
pub struct FeatureRange {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int32, tag = "2")]
    pub min: i32,
    #[prost(int32, tag = "3")]
    pub max: i32,
}

/// Registers a broker, replacing any earlier registration of its id.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RegisterBroker {
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
    #[prost(bytes = "bytes", tag = "3")]
    pub incarnation_id: Bytes,
    #[prost(message, repeated, tag = "4")]
    pub endpoints: Vec<Endpoint>,
    #[prost(message, repeated, tag = "5")]
    pub features: Vec<FeatureRange>,
    #[prost(string, optional, tag = "6")]
    pub rack: Option<String>,
    #[prost(bool, tag = "7")]
    pub fenced: bool,
    #[prost(bool, tag = "8")]
    pub in_controlled_shutdown: bool,
    #[prost(bytes = "bytes", tag = "9")]
    pub directories: Bytes,
    #[prost(bytes = "bytes", tag = "10")]
    pub metadata_directory: Bytes,
    #[prost(bool, tag = "11")]
    pub cordoned: bool,
}

/// Removes a broker from the cluster.
#[derive(Clone, PartialEq, prost::Message)]
pub struct UnregisterBroker {
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
}

/// Updates a broker's registration. Absent fields are unchanged.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BrokerChange {
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
    #[prost(bool, optional, tag = "3")]
    pub fenced: Option<bool>,
    #[prost(bool, optional, tag = "4")]
    pub in_controlled_shutdown: Option<bool>,
    #[prost(bool, optional, tag = "5")]
    pub cordoned: Option<bool>,
    #[prost(bytes = "bytes", optional, tag = "6")]
    pub directories: Option<Bytes>,
}

/// Creates a topic. Its partitions follow in the same batch.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Topic {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub topic_id: Bytes,
}

/// The whole state of a partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Partition {
    #[prost(int32, tag = "1")]
    pub partition: i32,
    #[prost(int32, repeated, tag = "2")]
    pub replicas: Vec<i32>,
    #[prost(int32, repeated, tag = "3")]
    pub isr: Vec<i32>,
    #[prost(int32, repeated, tag = "4")]
    pub adding: Vec<i32>,
    #[prost(int32, repeated, tag = "5")]
    pub removing: Vec<i32>,
    /// The leader or -1.
    #[prost(sint32, tag = "6")]
    pub leader: i32,
    #[prost(int32, tag = "7")]
    pub leader_epoch: i32,
    #[prost(int32, tag = "8")]
    pub partition_epoch: i32,
    #[prost(int32, repeated, tag = "9")]
    pub elr: Vec<i32>,
    #[prost(int32, repeated, tag = "10")]
    pub last_known_elr: Vec<i32>,
    #[prost(bytes = "bytes", tag = "11")]
    pub directories: Bytes,
    #[prost(bool, tag = "12")]
    pub recovering: bool,
    /// Replay derives this from the elections. A build that omits it from a snapshot loses no other state.
    #[prost(int32, tag = "13")]
    pub unclean_epoch: i32,
}

/// Adds partitions to a topic.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Partitions {
    #[prost(bytes = "bytes", tag = "1")]
    pub topic_id: Bytes,
    /// The indexes continue those of the existing partitions, without gaps.
    #[prost(message, repeated, tag = "2")]
    pub partitions: Vec<Partition>,
}

/// Wraps a list of broker ids, so that protobuf can distinguish an empty list from an absent one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Brokers {
    #[prost(int32, repeated, tag = "1")]
    pub ids: Vec<i32>,
}

/// Updates a partition and increments its partition epoch. Absent fields are unchanged.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PartitionChange {
    #[prost(int32, tag = "1")]
    pub partition: i32,
    /// The new leader, or -1. If present, the leader epoch is incremented even for the same leader.
    #[prost(sint32, optional, tag = "2")]
    pub leader: Option<i32>,
    #[prost(message, optional, tag = "3")]
    pub isr: Option<Brokers>,
    #[prost(message, optional, tag = "4")]
    pub replicas: Option<Brokers>,
    #[prost(message, optional, tag = "5")]
    pub adding: Option<Brokers>,
    #[prost(message, optional, tag = "6")]
    pub removing: Option<Brokers>,
    #[prost(message, optional, tag = "7")]
    pub elr: Option<Brokers>,
    #[prost(message, optional, tag = "8")]
    pub last_known_elr: Option<Brokers>,
    #[prost(bytes = "bytes", optional, tag = "9")]
    pub directories: Option<Bytes>,
    #[prost(bool, optional, tag = "10")]
    pub recovering: Option<bool>,
}

impl PartitionChange {
    /// A change that only raises the partition epoch, which invalidates AlterPartition requests in flight.
    #[must_use]
    pub fn epoch_bump(partition: i32) -> Self {
        Self { partition, ..Self::default() }
    }
}

/// Updates several partitions of one topic.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PartitionChanges {
    #[prost(bytes = "bytes", tag = "1")]
    pub topic_id: Bytes,
    #[prost(message, repeated, tag = "2")]
    pub changes: Vec<PartitionChange>,
}

/// Deletes a topic with its partitions and settings.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoveTopic {
    #[prost(bytes = "bytes", tag = "1")]
    pub topic_id: Bytes,
}

/// Sets a dynamic setting, or deletes it if `value` is absent.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Config {
    /// Kafka's `ConfigResource.Type` id: 2 topic, 4 broker, 16 client metrics, 32 group.
    #[prost(int32, tag = "1")]
    pub resource_type: i32,
    /// The resource's name; a broker's id as text, empty for the default of all brokers.
    #[prost(string, tag = "2")]
    pub resource_name: String,
    #[prost(string, tag = "3")]
    pub key: String,
    #[prost(string, optional, tag = "4")]
    pub value: Option<String>,
}

/// A feature's finalized level; 0 removes it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FeatureLevel {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int32, tag = "2")]
    pub level: i32,
}

/// Allocates to a broker the block of producer ids that ends before `next_producer_id`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ProducerIds {
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
    #[prost(int64, tag = "3")]
    pub next_producer_id: i64,
}

/// Grants or renews a restart permit.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GrantPermit {
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    #[prost(int64, tag = "2")]
    pub broker_epoch: i64,
    #[prost(int64, tag = "3")]
    pub permit_epoch: i64,
    #[prost(int64, tag = "4")]
    pub duration_ms: i64,
    #[prost(bool, tag = "5")]
    pub forced: bool,
    #[prost(string, tag = "6")]
    pub reason: String,
}

/// Ends the restart permit with this epoch.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EndPermit {
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    #[prost(int64, tag = "2")]
    pub permit_epoch: i64,
    #[prost(enumeration = "PermitEndCause", tag = "3")]
    pub cause: i32,
}

/// Sets a broker's vote preference, which lasts until it is unregistered. Requires metadata version 2.
#[derive(Clone, PartialEq, prost::Message)]
pub struct VotePreference {
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    #[prost(enumeration = "Preference", tag = "2")]
    pub preference: i32,
}

/// Whether a broker should vote.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Hash,
    PartialOrd,
    Ord,
    prost::Enumeration,
    serde::Serialize,
    serde::Deserialize,
)]
#[repr(i32)]
pub enum Preference {
    None = 0,
    /// The broker is chosen as a voter before others (AddRaftVoter).
    Wanted = 1,
    /// The broker is never chosen as a voter (RemoveRaftVoter).
    Barred = 2,
}

/// Why a permit ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum PermitEndCause {
    /// The holder has registered again, is active and has rejoined every ISR.
    Completed = 0,
    /// The deadline passed. A holder that is still running must not stop.
    Expired = 1,
    /// The permit was released unused, or replaced by a new one.
    Released = 2,
    /// The broker was unregistered.
    Unregistered = 3,
}

#[must_use]
pub fn broker_list(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

#[must_use]
pub fn brokers(brokers: &[BrokerId]) -> Brokers {
    Brokers { ids: broker_list(brokers) }
}

/// Concatenates directory ids, 16 bytes each.
#[must_use]
pub fn directory_bytes(directories: &[DirectoryId]) -> Bytes {
    directories.iter().flat_map(|directory| *directory.0.as_bytes()).collect::<Vec<u8>>().into()
}

#[must_use]
pub fn uuid_bytes(uuid: Uuid) -> Bytes {
    Bytes::copy_from_slice(uuid.as_bytes())
}

#[must_use]
pub fn topic_id_bytes(topic_id: TopicId) -> Bytes {
    uuid_bytes(topic_id.0)
}

pub(super) fn parse_uuid(bytes: &Bytes) -> Result<Uuid, ReplayError> {
    Uuid::from_slice(bytes).map_err(|_| ReplayError::IdLength(bytes.len()))
}

pub(super) fn parse_topic_id(bytes: &Bytes) -> Result<TopicId, ReplayError> {
    parse_uuid(bytes).map(TopicId)
}
