//! The metadata records for mirrors. They require metadata version 5, and each replaces its predecessor whole.

use super::record::AccessControlEntry;
use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct Mirror {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The settings include the credentials.
    #[prost(btree_map = "string, string", tag = "2")]
    pub config: BTreeMap<String, String>,
    #[prost(string, tag = "3")]
    pub source_cluster_id: String,
    /// The patterns of the topics to copy.
    #[prost(string, repeated, tag = "4")]
    pub started: Vec<String>,
    #[prost(int64, tag = "5")]
    pub started_ms: i64,
    #[prost(bool, tag = "6")]
    pub is_paused: bool,
}

impl fmt::Debug for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mirror")
            .field("name", &self.name)
            .field("started", &self.started)
            .finish_non_exhaustive()
    }
}

/// Deletes a mirror. Its topics keep their origin.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RemoveMirror {
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Adds an item to a mirror's sets, or removes it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MirrorItem {
    #[prost(string, tag = "1")]
    pub mirror: String,
    #[prost(bool, tag = "2")]
    pub is_removed: bool,
    /// An ACL that the mirror has created.
    #[prost(message, optional, tag = "3")]
    pub acl: Option<AccessControlEntry>,
    /// A topic that was deleted after it had stopped.
    #[prost(string, optional, tag = "4")]
    pub retired_topic: Option<String>,
    /// An ACL that a client has deleted in this cluster.
    #[prost(message, optional, tag = "5")]
    pub revoked_acl: Option<AccessControlEntry>,
    /// An ACL of this cluster that the source has had too.
    #[prost(message, optional, tag = "6")]
    pub shared_acl: Option<AccessControlEntry>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MirrorTopic {
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    /// Empty once the mirror is deleted.
    #[prost(string, tag = "2")]
    pub mirror: String,
    #[prost(string, tag = "3")]
    pub source_cluster_id: String,
    #[prost(bytes = "vec", tag = "4")]
    pub source_topic_id: Vec<u8>,
    #[prost(uint32, tag = "5")]
    pub generation: u32,
    #[prost(enumeration = "MirrorPhase", tag = "6")]
    pub phase: i32,
    /// Identifies the topics that drain together. A stop without it is a failover.
    #[prost(fixed64, optional, tag = "7")]
    pub promotion: Option<u64>,
    #[prost(uint64, tag = "8")]
    pub quiet_period_ms: u64,
    /// The keys of the settings that were copied.
    #[prost(string, repeated, tag = "9")]
    pub settings: Vec<String>,
    /// Present if the source compacts the topic.
    #[prost(int64, optional, tag = "10")]
    pub tombstone_retention_ms: Option<i64>,
    #[prost(int64, tag = "11")]
    pub stopped_ms: i64,
    /// The source has become a copy of this topic since the stop.
    #[prost(bool, tag = "12")]
    pub is_reversed: bool,
    /// The number of a [`ottla_types::mirror::StopReason`], or 0. This and the later fields require metadata version 8.
    #[prost(int32, tag = "13")]
    pub stop_reason_code: i32,
    /// No replica has compacted since the stop, so the end of a drill can keep the copied records.
    #[prost(bool, tag = "14")]
    pub is_compaction_held: bool,
    /// The copied settings that are defaults at the source. After the stop, only those that stayed overrides.
    #[prost(btree_map = "string, string", tag = "15")]
    pub inherited: BTreeMap<String, String>,
    /// The keys of `inherited` that have the same default on this cluster's brokers.
    #[prost(string, repeated, tag = "16")]
    pub same_defaults: Vec<String>,
}

/// The state that an administrator has requested for a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum MirrorPhase {
    Mirroring = 0,
    Paused = 1,
    Draining = 2,
    Stopped = 3,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MirrorPartition {
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// Increases with each record, so that a report about an earlier one is ignored.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// The first offsets of the source's latest leader epochs. Entries beyond the log are not copied yet.
    #[prost(message, repeated, tag = "4")]
    pub source_epochs: Vec<EpochOffset>,
    /// The copy needs no tombstone that the source received before this time.
    #[prost(int64, tag = "5")]
    pub complete_ms: i64,
    /// A log that ends in an earlier leader epoch than an entry's must be truncated to its offset.
    #[prost(message, repeated, tag = "6")]
    pub alignments: Vec<EpochOffset>,
    /// Until a formerly writable log is aligned: the end of what the source has of it, with its local epoch.
    #[prost(message, optional, tag = "7")]
    pub shared_end: Option<EpochOffset>,
    #[prost(bool, tag = "8")]
    pub may_truncate: bool,
    /// Offsets that were committed in an earlier era must not exceed this one.
    #[prost(int64, tag = "9")]
    pub diverged_offset: i64,
    /// Increases when the partition becomes a mirror again, or diverges. Each committed offset names its era.
    #[prost(uint32, tag = "10")]
    pub era: u32,
    #[prost(message, optional, tag = "11")]
    pub failure: Option<MirrorFailure>,
    /// The first leader epoch that copies nothing.
    #[prost(int32, tag = "12")]
    pub stop_epoch: i32,
    #[prost(int64, optional, tag = "13")]
    pub stop_offset: Option<i64>,
    /// The producer ids of the transactions that the stop aborted, by first offset.
    #[prost(btree_map = "int64, int64", tag = "14")]
    pub aborted: BTreeMap<i64, i64>,
    /// The offsets of earlier eras were committed while the partition was writable, and the source's replace them.
    #[prost(uint32, tag = "15")]
    pub first_era: u32,
    /// The source's log start offset at a reversal. Earlier records exist only here, and stay until it advances.
    #[prost(int64, tag = "16")]
    pub kept_below: i64,
    /// The first leader epoch in which clients may write. Replicas forget the producers of earlier epochs. Absent
    /// if the partition stopped below metadata version 6, where a reset marker in the log has that effect.
    #[prost(int32, optional, tag = "17")]
    pub writable_epoch: Option<i32>,
    /// The source may have removed a tombstone below this offset before it was copied, so the keys of both logs must
    /// be compared. 0 without such a doubt. This and the later fields require metadata version 8.
    #[prost(int64, tag = "18")]
    pub doubted_below: i64,
    /// With `may_truncate`, the user has agreed to lose only the offsets from `shared_end` up to this one.
    #[prost(int64, optional, tag = "19")]
    pub consented_end: Option<i64>,
    /// Until the alignment: no record beyond `shared_end` has replaced an earlier one.
    #[prost(bool, tag = "20")]
    pub is_shared_part_whole: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message, serde::Serialize, serde::Deserialize)]
pub struct EpochOffset {
    #[prost(sint32, tag = "1")]
    pub epoch: i32,
    #[prost(int64, tag = "2")]
    pub offset: i64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MirrorFailure {
    #[prost(int32, tag = "1")]
    pub cause: i32,
    #[prost(string, tag = "2")]
    pub message: String,
    #[prost(int64, optional, tag = "3")]
    pub truncate_to: Option<i64>,
}
