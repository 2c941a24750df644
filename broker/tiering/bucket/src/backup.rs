//! The backups from which a cluster is restored, besides its records.
//!
//! Each subject has a folder of versions, `ROOT/backups/SUBJECT/OWNER-LEADER_EPOCH-SEQUENCE`. The greatest name counts,
//! so a deposed writer cannot replace a later version.

use crate::collect::some_names;
use crate::manifest::{Author, Manifest};
use crate::{Bucket, BucketError, TierError, frame};
use bytes::Bytes;
use futures::TryStreamExt;
use ottla_types::{BrokerId, Offset, TimestampMs};
use prost::Message;
use std::collections::BTreeMap;

/// The previous version stays for a reader that has just listed it.
const KEPT_VERSIONS: usize = 2;

/// The cluster's metadata without its secrets.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MetadataBackup {
    #[prost(int64, tag = "1")]
    pub taken_at: TimestampMs,
    /// The snapshot of an image.
    #[prost(bytes = "bytes", tag = "2")]
    pub image: Bytes,
    /// Sentences about what the cluster had and the image lacks.
    #[prost(string, repeated, tag = "3")]
    pub omissions: Vec<String>,
    #[prost(int32, repeated, tag = "4")]
    pub brokers: Vec<i32>,
    /// The retention of the topics that have none of their own, by topic setting. 0.5.0 leaves it empty.
    #[prost(btree_map = "string, string", tag = "5")]
    pub default_retention: BTreeMap<String, String>,
    /// The source answers a [roll call](crate::roll_call), unlike 0.5.0.
    #[prost(bool, tag = "6")]
    pub answers_roll_calls: bool,
}

/// The latest committed value of each key in a coordinator's partition, in the order of the log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CoordinatorBackup {
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// How far the uploads of one broker's partitions had come. This tells a restore what it loses.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Progress {
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<PartitionProgress>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct PartitionProgress {
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    #[prost(int32, tag = "2")]
    pub partition: i32,
    #[prost(message, required, tag = "3")]
    pub author: Author,
    #[prost(int64, tag = "4")]
    pub high_watermark: Offset,
    /// Every record that was committed before this time is in the bucket.
    #[prost(int64, optional, tag = "5")]
    pub complete_until: Option<TimestampMs>,
    #[prost(int64, tag = "6")]
    pub tiered_end_offset: Offset,
    #[prost(uint64, tag = "7")]
    pub tier_id: u64,
    /// The leader relied on the bucket for retained records below this offset. It is 0 if there were none.
    #[prost(int64, tag = "8")]
    pub relied_end_offset: Offset,
}

impl PartitionProgress {
    /// True if the folder of `tier_id` must have had a later manifest than `latest`. Only a later author may remove
    /// records from the end.
    #[must_use]
    pub fn shows_lost_manifest(&self, tier_id: u64, latest: &Manifest) -> bool {
        self.tier_id == tier_id && latest.author <= self.author && latest.end_offset < self.relied_end_offset
    }
}

/// The versions of one backup.
#[derive(Debug, Clone)]
pub struct Subject(String);

impl Subject {
    #[must_use]
    pub fn metadata(root: &str) -> Self {
        Self(format!("{root}/backups/metadata"))
    }

    #[must_use]
    pub fn coordinator(root: &str, topic: &str, partition: i32) -> Self {
        Self(format!("{root}/backups/{topic}-{partition}"))
    }

    #[must_use]
    pub fn progress(root: &str, broker: BrokerId) -> Self {
        Self(format!("{root}/backups/progress-{broker}"))
    }

    /// The moments to which a restore can return. The sequence is the number of the moment.
    #[must_use]
    pub fn moments(root: &str) -> Self {
        Self(format!("{root}/backups/moments"))
    }

    /// The state of a coordinator's partition at the moments that name it. The sequence is the number of a moment.
    #[must_use]
    pub fn marked_coordinator(root: &str, topic: &str, partition: i32) -> Self {
        Self(format!("{}/{topic}-{partition}", marked_coordinators(root)))
    }

    /// Empty versions, whose sequence is the checkpoint of the owner's claim.
    #[must_use]
    pub fn checkpoints(root: &str) -> Self {
        Self(format!("{root}/backups/checkpoints"))
    }

    /// True for the name of one of the versions.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        name.rsplit_once('/').is_some_and(|(folder, _)| folder == self.0)
    }

    fn prefix(&self, author: Author) -> String {
        format!("{}/{:010}-{:010}-", self.0, author.owner, author.leader_epoch)
    }

    /// Adds a version, and returns its name. Two versions with the same author and sequence must be equivalent.
    pub async fn store(
        &self,
        bucket: &dyn Bucket,
        author: Author,
        sequence: u64,
        backup: &impl Message,
    ) -> Result<String, TierError> {
        let name = format!("{}{sequence:020}", self.prefix(author));
        match bucket.create(&name, vec![frame::encode(backup)]).await {
            Ok(()) | Err(BucketError::Exists) => Ok(name),
            Err(error) => Err(error.into()),
        }
    }

    /// The names that may be deleted.
    pub async fn outdated(&self, bucket: &dyn Bucket) -> Result<Vec<String>, TierError> {
        let mut names = some_names(bucket, &self.0).await?;
        names.sort_unstable();
        names.truncate(names.len().saturating_sub(KEPT_VERSIONS));
        Ok(names)
    }

    /// The name of the version that counts.
    pub async fn latest(&self, bucket: &dyn Bucket) -> Result<Option<String>, TierError> {
        let mut latest = None;
        let mut names = bucket.list(&self.0);
        while let Some(name) = names.try_next().await? {
            latest = latest.max(Some(name));
        }
        Ok(latest)
    }

    /// The sequences of the versions that are kept, in the order of their writes.
    pub async fn kept_sequences(&self, bucket: &dyn Bucket) -> Result<Vec<u64>, TierError> {
        let mut names = some_names(bucket, &self.0).await?;
        names.sort_unstable();
        let kept = &names[names.len().saturating_sub(KEPT_VERSIONS)..];
        Ok(kept.iter().filter_map(|name| Some(parse_version(name)?.1)).collect())
    }

    /// The highest sequence that `author` has stored, or 0.
    pub async fn latest_sequence(&self, bucket: &dyn Bucket, author: Author) -> Result<u64, TierError> {
        let prefix = self.prefix(author);
        let mut latest = 0;
        let mut names = bucket.list(&self.0);
        while let Some(name) = names.try_next().await? {
            let sequence = name.strip_prefix(&prefix).and_then(|digits| digits.parse().ok());
            latest = latest.max(sequence.unwrap_or(0));
        }
        Ok(latest)
    }

    pub async fn load_latest<M: Message + Default>(
        &self,
        bucket: &dyn Bucket,
        max_bytes: usize,
    ) -> Result<Option<M>, TierError> {
        let Some(name) = self.latest(bucket).await? else { return Ok(None) };
        load(bucket, &name, max_bytes).await.map(Some).map_err(TierError::of_latest_version)
    }
}

/// The folder with all subjects of [`Subject::marked_coordinator`].
#[must_use]
pub fn marked_coordinators(root: &str) -> String {
    format!("{root}/backups/marked")
}

/// The author and the sequence in the name of a version.
#[must_use]
pub fn parse_version(name: &str) -> Option<(Author, u64)> {
    let parts: Vec<&str> = name.rsplit('/').next()?.split('-').collect();
    let [owner, leader_epoch, sequence] = parts[..] else { return None };
    Some((
        Author { owner: owner.parse().ok()?, leader_epoch: leader_epoch.parse().ok()? },
        sequence.parse().ok()?,
    ))
}

/// True if the bucket has neither the version `name` nor a later one.
pub async fn is_lost(bucket: &dyn Bucket, name: &str) -> Result<bool, TierError> {
    let (folder, _) = name.rsplit_once('/').expect("a version is in the folder of its subject");
    let latest = Subject(folder.to_owned()).latest(bucket).await?;
    Ok(latest.as_deref() < Some(name))
}

pub async fn load<M: Message + Default>(
    bucket: &dyn Bucket,
    name: &str,
    max_bytes: usize,
) -> Result<M, TierError> {
    frame::load(bucket, name, max_bytes).await
}
