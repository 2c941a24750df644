//! The backup of a cluster in its bucket, as brokers and administrators exchange it. See
//! `docs/decisions/0074-backup.md`.

use crate::{Offset, TimestampMs, TopicId, TopicIdPartition, Uuid};
use serde::{Deserialize, Serialize};

/// The setting of a topic, and of the brokers, that turns the backup on.
pub const ENABLE: &str = "ottla.backup.enable";

/// The state of a log at one moment.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
pub struct Cut {
    #[prost(int64, tag = "1")]
    pub start_offset: Offset,
    #[prost(int64, tag = "2")]
    pub end_offset: Offset,
    #[prost(message, repeated, tag = "3")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open: Vec<OpenTransaction>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
pub struct OpenTransaction {
    #[prost(int64, tag = "1")]
    pub producer_id: i64,
    #[prost(int64, tag = "2")]
    pub first_offset: Offset,
    /// Its coordinator had decided to commit it. A restore aborts every other one, whatever became of it later.
    #[prost(bool, tag = "3")]
    pub commits: bool,
}

impl Cut {
    /// Every transaction with a record below this offset had ended.
    #[must_use]
    pub fn stable_offset(&self) -> Offset {
        let first_open = self.open.iter().map(|open| open.first_offset).fold(self.end_offset, Offset::min);
        first_open.max(self.start_offset)
    }

    /// The transaction of this producer that was open.
    #[must_use]
    pub fn open_of(&self, producer_id: i64) -> Option<&OpenTransaction> {
        self.open.iter().find(|open| open.producer_id == producer_id)
    }
}

/// One partition's part of a moment.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
pub struct Mark {
    #[prost(fixed64, tag = "1")]
    topic_id_high: u64,
    #[prost(fixed64, tag = "2")]
    topic_id_low: u64,
    #[prost(int32, tag = "3")]
    partition: i32,
    /// The epoch of the leader that took the mark.
    #[prost(int32, tag = "4")]
    pub leader_epoch: i32,
    /// The epoch of the last record, or -1. It shows whether another log has the same records.
    #[prost(int32, tag = "5")]
    pub last_epoch: i32,
    #[prost(message, required, tag = "6")]
    pub cut: Cut,
    /// For a partition of the group or share coordinator, the name of the object with its state.
    #[prost(string, tag = "7")]
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub object: String,
}

impl Mark {
    #[must_use]
    pub fn new(id: TopicIdPartition, leader_epoch: i32, last_epoch: i32, cut: Cut) -> Self {
        let (topic_id_high, topic_id_low) = id.topic_id.0.as_u64_pair();
        let partition = id.partition;
        Self { topic_id_high, topic_id_low, partition, leader_epoch, last_epoch, cut, object: String::new() }
    }

    #[must_use]
    pub const fn id(&self) -> TopicIdPartition {
        let topic_id = TopicId(Uuid::from_u64_pair(self.topic_id_high, self.topic_id_low));
        TopicIdPartition { topic_id, partition: self.partition }
    }
}

/// What one broker's leaders and transaction coordinators show at one look.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Look {
    pub marks: Vec<Mark>,
    /// The producers whose transactions are decided as committed, but are not complete.
    pub committing: Vec<i64>,
}

/// How far the bucket has the records of a mark.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Secured {
    /// The end is below that of the mark if no record lies between them. `object` is that of [`Mark`].
    Done {
        end_offset: Offset,
        object: String,
    },
    Waiting(String),
    /// The records are gone, so the moment must be given up.
    Never(String),
}

/// The requests with which one broker directs the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerRequest {
    /// Returns a [`Look`]. Clients' writes first wait for `hold_ms`, or until [`Self::Release`].
    Look {
        hold_ms: u64,
    },
    Release {},
    /// Has the records of the marks of a moment uploaded, and returns one [`Secured`] for each.
    Secure {
        number: u64,
        marks: Vec<Mark>,
        hurries: bool,
    },
    /// Closes and uploads what the broker leads of these topics, which are about to be deleted. Returns the partitions
    /// that are complete after a few seconds.
    Upload {
        topics: Vec<TopicId>,
    },
    /// The deletion of these topics is given up.
    Reopen {
        topics: Vec<TopicId>,
    },
    /// Fails unless the broker can use the bucket at this moment.
    CheckAccess {},
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerResponse {
    Look(Look),
    Secured(Vec<Secured>),
    Complete(Vec<TopicIdPartition>),
    Done {},
}

/// The result of a request to upload everything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Uploaded {
    /// A restore returns to this time, which is after the request.
    Until(TimestampMs),
    /// The uploads continue, and the request may be repeated.
    Waiting(String),
}

/// A deleted topic whose records the bucket still has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopic {
    pub name: String,
    /// The id that the topic had, in Kafka's text form.
    pub id: String,
    pub partitions: i32,
    pub deleted_at: TimestampMs,
    pub expires_at: TimestampMs,
    /// The `retention.ms` that an undeletion sets, so that the time since the deletion expires no records.
    pub extended_retention_ms: Option<i64>,
}

/// The backup's part of a broker's health report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupReport {
    /// Some topic has records in the bucket.
    pub uses_bucket: bool,
    /// The time to which a restore returns.
    pub moment: Option<TimestampMs>,
    /// The age of that moment, if it is far greater than it should be.
    pub overdue_seconds: Option<u64>,
    /// What the next moment waits for. Only the broker that takes the moments knows this.
    pub held_by: Option<String>,
    /// Names topics that a restore would bring back without records although nobody has chosen that, and says why.
    pub unprotected: Option<String>,
    /// The clusters whose backups were in the bucket when this one was new.
    pub other_backups: Vec<String>,
}

impl TopicId {
    /// The id that a topic gets when its deletion is undone. The brokers delete any log with the former one.
    #[must_use]
    pub const fn after_undeletion(self) -> Self {
        let (high, low) = self.0.as_u64_pair();
        Self(Uuid::from_u64_pair(high, low.wrapping_add(1)))
    }
}
