//! Tiered storage as administrators see it: the URL of a bucket, and the bodies of the admin API.

use crate::backup::{BackupReport, DeletedTopic, PeerRequest, PeerResponse, Uploaded};
use crate::{Offset, TimestampMs, TopicIdPartition};
use serde::{Deserialize, Serialize};

/// The topic setting that turns tiering on.
pub const ENABLE: &str = "remote.storage.enable";

/// A parsed `ottla.tier.url`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BucketUrl {
    Cloud { cloud: Cloud, bucket: String, prefix: String },
    Directory(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cloud {
    S3,
    Gcs,
    Azure { account: Option<String> },
}

impl BucketUrl {
    /// The error completes a sentence about the setting, and repeats nothing of the text.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        const FORMS: &str = "must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER@ACCOUNT/PREFIX or file:///DIRECTORY";
        let (scheme, rest) = text.trim().split_once("://").ok_or(FORMS)?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let (cloud, bucket) = match (scheme.to_ascii_lowercase().as_str(), bucket.split_once('@')) {
            ("file", _) if bucket.is_empty() && !prefix.is_empty() => {
                return Ok(Self::Directory(rest.to_owned()));
            }
            ("s3", _) => (Cloud::S3, bucket),
            ("gs", _) => (Cloud::Gcs, bucket),
            ("az", Some((container, account))) if is_name(account) && !account.contains('.') => {
                (Cloud::Azure { account: Some(account.to_owned()) }, container)
            }
            ("az", None) => (Cloud::Azure { account: None }, bucket),
            _ => return Err(FORMS),
        };
        let prefix = prefix.trim_end_matches('/');
        if !is_name(bucket) || !(prefix.is_empty() || prefix.split('/').all(is_name)) {
            return Err(
                "may have only letters, digits, '.', '-' and '_' in the names of its bucket and folders",
            );
        }
        Ok(Self::Cloud { cloud, bucket: bucket.to_owned(), prefix: prefix.to_owned() })
    }
}

/// True for a bucket, a folder or a region that needs no escaping.
#[must_use]
pub fn is_name(text: &str) -> bool {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    is_plain && text.len() <= 255 && !["", ".", ".."].contains(&text)
}

/// Checks an `ottla.tier.endpoint`. The error is like that of [`BucketUrl::parse`].
pub fn check_endpoint(text: &str, allows_http: bool) -> Result<(), &'static str> {
    let url = crate::base_url::parse(text).ok_or("must be https://HOST, with an optional port and path")?;
    if url.scheme() == "http" && !allows_http {
        return Err("must use HTTPS, unless plain HTTP is explicitly allowed");
    }
    Ok(())
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TierRequest {
    /// Describes the tiered partitions that the receiving broker leads.
    Describe {
        topic: Option<String>,
    },
    /// Starts a restore at the receiving broker, or asks for its result.
    Restore(Restore),
    /// Makes this cluster the only one that changes its folder in the bucket. `force` accepts the loss of what
    /// the present owner has uploaded, and that it may still be running.
    TakeOver {
        force: bool,
    },
    PreviewTakeOver {},
    /// Looks for records in the bucket that the leaders at the receiving broker lack.
    Compare {},
    /// Describes all replicas of a topic at the receiving broker.
    DescribeReplicas {
        topic: String,
    },
    /// Asks where the receiving broker's logs of a topic begin.
    DescribeLocalStarts {
        topic: String,
    },
    /// Asks the leader of a partition to check the object that ends with `last_offset`.
    ReportDamage {
        partition: TopicIdPartition,
        last_offset: Offset,
    },
    /// Makes the present the moment to which a restore returns. With `is_final`, all brokers are stopping.
    Upload {
        is_final: bool,
    },
    ListDeleted {},
    /// Brings back the deleted topic with this id, under this name.
    Undelete {
        id: String,
        name: String,
    },
    /// Erases the records of the deleted topic with this id. An unknown id only shows whether that is possible.
    Purge {
        id: String,
    },
    Backup(PeerRequest),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOverPreview {
    /// The cluster owns its folder already.
    pub is_owner: bool,
    /// Describes records in the bucket that the cluster lacks. A takeover must then be forced.
    pub loss: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The id of the cluster that began the folder. It may be left out if the bucket has only one.
    pub source: Option<String>,
    pub mode: RestoreMode,
    /// Takes the bucket over even if its owner is still running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Restores all that was uploaded, instead of the last moment.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub latest: bool,
    /// A cluster that is in use, or whose bucket has no backup, continues without a restore.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub if_needed: bool,
}

impl Restore {
    #[must_use]
    pub const fn new(source: Option<String>, mode: RestoreMode) -> Self {
        Self { source, mode, force: false, latest: false, if_needed: false }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreMode {
    /// Changes nothing.
    Preview,
    /// A preview that also reads every object.
    Verify,
    /// The restored cluster only reads the bucket.
    Drill,
    /// The restored cluster becomes the owner, and the original can no longer change the bucket.
    TakeOver,
}

impl RestoreMode {
    #[must_use]
    pub const fn changes_cluster(self) -> bool {
        matches!(self, Self::Drill | Self::TakeOver)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TierResponse {
    Partitions(Vec<TieredPartition>),
    Replicas(Vec<TieredReplica>),
    LocalStarts(Vec<LocalStart>),
    Restore(RestoreState),
    TakeOverPreview(TakeOverPreview),
    Compared { loss: Option<String> },
    Uploaded(Uploaded),
    Deleted(Vec<DeletedTopic>),
    Backup(PeerResponse),
    Done {},
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreState {
    /// The same request to the same broker returns the result later.
    Running {},
    /// The plan, which has been carried out unless it is a preview.
    Finished(RestorePlan),
    /// An earlier request has restored this cluster.
    AlreadyRestored { source: String },
    /// The takeover is refused, because the owner of the bucket is still running. A program must not repeat the
    /// request by itself, or it would succeed at the owner's next restart.
    SourceIsRunning {},
    /// See [`Restore::if_needed`].
    NotNeeded {},
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestorePlan {
    pub source: String,
    /// The time at which the source last backed up a change of its topics, settings or ACLs.
    pub metadata_time: TimestampMs,
    /// The time to which the topics that are backed up, the groups and the queues return.
    pub moment: Option<TimestampMs>,
    pub topics: Vec<RestoredTopic>,
    pub acls: usize,
    /// The groups with committed offsets, and the share groups.
    pub groups: usize,
    /// Sentences about what is not restored.
    pub warnings: Vec<String>,
    /// The number of partitions that the bucket cannot return whole. A warning names the first ones.
    pub damaged_partitions: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoredTopic {
    pub name: String,
    pub partitions: usize,
    /// The topic is tiered or backed up. Any other one is restored without records.
    pub is_tiered: bool,
    pub offsets: u64,
    pub bytes: u64,
    /// Every record that was committed before this time is restored. `None` if that is unknown.
    pub complete_until: Option<TimestampMs>,
    /// The offsets that the source is known to have had beyond the bucket. It may have had more.
    pub lost_offsets: Option<u64>,
    /// The `retention.ms` and the `retention.bytes` that apply after the restore. `None` from a broker of 0.5.0.
    pub retention_ms: Option<i64>,
    pub retention_bytes: Option<i64>,
}

/// A partition at its leader. The optional fields are unknown until the leader has read the manifest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TieredPartition {
    pub topic: String,
    pub partition: i32,
    pub log_start_offset: Offset,
    pub local_start_offset: Offset,
    pub tiered_end_offset: Option<Offset>,
    pub high_watermark: Offset,
    pub local_bytes: u64,
    pub remote_bytes: Option<u64>,
    /// An estimate of the bytes that are only on the disks.
    pub pending_bytes: Option<u64>,
    /// Every record that was committed before this time is in the bucket.
    pub complete_until: Option<TimestampMs>,
    /// The topic is only backed up, so its replicas give up no records.
    pub is_copy: bool,
}

/// What one replica has on its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TieredReplica {
    pub partition: i32,
    pub log_start_offset: Offset,
    pub local_start_offset: Offset,
    /// The first local offset that is within the local retention.
    pub retained_offset: Offset,
}

/// Where the log of one replica begins. Unlike a [`TieredReplica`], it promises nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalStart {
    pub partition: i32,
    pub is_leader: bool,
    pub log_start_offset: Offset,
    pub local_start_offset: Offset,
}

/// A broker's part of the health check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TierReport {
    /// Why the broker cannot use the bucket.
    pub bucket_error: Option<String>,
    /// Why the cluster only reads the bucket.
    pub read_only_reason: Option<String>,
    /// Some of the partitions whose work on the bucket keeps failing, each with the cause.
    pub blocked: Vec<(String, String)>,
    /// The number of such partitions that `blocked` leaves out.
    pub more_blocked: usize,
    /// Some of the partitions that have lost records in the bucket, each with the offsets.
    pub damaged: Vec<(String, String)>,
    /// The number of such partitions that `damaged` leaves out.
    pub more_damaged: usize,
    /// Why a backup, or the removal of a deleted topic's objects, keeps failing.
    pub upkeep_error: Option<String>,
    /// A partition whose old records the bucket keeps refusing to return, with the cause.
    pub unreadable: Option<(String, String)>,
    pub backup: BackupReport,
    /// The time until a volume is full if nothing is uploaded. `None` while no tiered log grows.
    pub seconds_until_full: Option<u64>,
    /// The cluster creates no topics until a restore has finished.
    pub awaits_restore: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_name_a_store_a_bucket_and_a_prefix() {
        let cloud =
            |cloud, prefix: &str| Ok(BucketUrl::Cloud { cloud, bucket: "b".into(), prefix: prefix.into() });
        assert_eq!(BucketUrl::parse("s3://b"), cloud(Cloud::S3, ""));
        assert_eq!(BucketUrl::parse("gs://b/x/y/"), cloud(Cloud::Gcs, "x/y"));
        assert_eq!(BucketUrl::parse("az://b@a/x"), cloud(Cloud::Azure { account: Some("a".into()) }, "x"));
        assert_eq!(BucketUrl::parse("file:///my dir"), Ok(BucketUrl::Directory("/my dir".into())));
        for wrong in
            ["", "b", "s3://", "s3://key:secret@b", "s3://b/../c", "s3://b?x=1", "file://dir", "https://b"]
        {
            assert!(BucketUrl::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_endpoint_has_no_login_and_no_query() {
        for right in [
            "https://s3.example.com/",
            "https://10.0.0.1:9000/account",
            "https://[::1]:9000",
            "https://[::1]",
        ] {
            assert_eq!(check_endpoint(right, false), Ok(()), "{right}");
        }
        for wrong in [
            "minio:9000",
            "http://h",
            "https://",
            "https://a:b@h",
            "https://h?sig=1",
            "https://h:99999",
            "https://1.2.3.999",
        ] {
            assert!(check_endpoint(wrong, false).is_err(), "{wrong}");
        }
        assert_eq!(check_endpoint("http://h", true), Ok(()));
    }
}
