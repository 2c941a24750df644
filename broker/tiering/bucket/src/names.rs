//! The names of a partition's objects. `root` is the id of the cluster that first wrote them.
//!
//! ```text
//! ROOT/topics/TOPIC_ID.TIER_ID/PARTITION/manifests/NUMBER
//! ROOT/topics/TOPIC_ID.TIER_ID/PARTITION/objects/BASE_OFFSET-OWNER-LEADER_EPOCH-RANDOM
//! ```

use crate::manifest::{Author, Entry};
use crate::{Bucket, BucketError, Pieces};
use futures::TryStreamExt;
use ottla_types::{TopicId, TopicIdPartition};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A topic gets a new `tier_id` whenever tiering is enabled, so the deletion of an earlier folder cannot touch it.
#[must_use]
pub fn topic_folder(root: &str, topic_id: TopicId, tier_id: u64) -> String {
    format!("{}/{topic_id}.{tier_id}", topics_folder(root))
}

#[must_use]
pub fn topics_folder(root: &str) -> String {
    format!("{root}/topics")
}

/// The place of one partition in a bucket.
#[derive(Debug, Clone)]
pub struct Folder {
    pub bucket: Arc<dyn Bucket>,
    path: Arc<str>,
    /// The number of the latest manifest that was seen, or 0.
    seen: Arc<AtomicU64>,
}

impl Folder {
    pub fn new(bucket: Arc<dyn Bucket>, root: &str, id: TopicIdPartition, tier_id: u64) -> Self {
        let path = format!("{}/{}", topic_folder(root, id.topic_id, tier_id), id.partition);
        Self { bucket, path: path.into(), seen: Arc::default() }
    }

    /// The number of the latest manifest, or 0. A versioned bucket steps over each deleted name in a listing, so this
    /// one begins at the manifest that was seen last, unless that is lost.
    pub(crate) async fn latest_number(&self) -> Result<u64, BucketError> {
        let mut latest = 0;
        if let Some(earlier) = self.seen.load(Relaxed).checked_sub(1) {
            latest = highest_in(self.bucket.list_after(&self.manifests(), &self.manifest(earlier))).await?;
        }
        if latest == 0 {
            latest = highest_number(&*self.bucket, &self.manifests()).await?;
        }
        self.note_manifest(latest);
        Ok(latest)
    }

    pub(crate) fn note_manifest(&self, number: u64) {
        self.seen.store(number, Relaxed);
    }

    pub(crate) fn manifests(&self) -> String {
        format!("{}/manifests", self.path)
    }

    pub(crate) fn manifest(&self, number: u64) -> String {
        numbered(&self.manifests(), number)
    }

    pub(crate) fn objects(&self) -> String {
        format!("{}/objects", self.path)
    }

    #[must_use]
    pub fn object(&self, entry: &Entry) -> String {
        let Author { owner, leader_epoch } = entry.author;
        format!("{}/{:020}-{owner}-{leader_epoch}-{:016x}", self.objects(), entry.base_offset, entry.id)
    }
}

/// The author and the id in the name of an object.
pub(crate) fn parse_object(name: &str) -> Option<(Author, u64)> {
    let parts: Vec<&str> = name.rsplit('/').next()?.split('-').collect();
    let [_, owner, leader_epoch, id] = parts[..] else { return None };
    let author = Author { owner: owner.parse().ok()?, leader_epoch: leader_epoch.parse().ok()? };
    Some((author, u64::from_str_radix(id, 16).ok()?))
}

pub(crate) fn numbered(folder: &str, number: u64) -> String {
    format!("{folder}/{number:020}")
}

pub(crate) fn parse_number(name: &str) -> Option<u64> {
    name.rsplit('/').next()?.parse().ok()
}

/// The highest number in a folder, or 0. Numbers begin at 1.
pub(crate) async fn highest_number(bucket: &dyn Bucket, folder: &str) -> Result<u64, BucketError> {
    highest_in(bucket.list(folder)).await
}

async fn highest_in(mut names: Pieces<String>) -> Result<u64, BucketError> {
    let mut highest = 0;
    while let Some(name) = names.try_next().await? {
        highest = highest.max(parse_number(&name).unwrap_or(0));
    }
    Ok(highest)
}
