//! Reads the folders and the manifests of a whole cluster.

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use ottla_bucket::manifest::{Manifest, PageCache, Pages};
use ottla_bucket::names::{self, Folder};
use ottla_bucket::{Bucket, TierError, collect, damage};
use ottla_metadata::Image;
use ottla_types::{TopicId, TopicIdPartition};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) const CONCURRENT_REQUESTS: usize = 32;
const INSPECTIONS: usize = 3;
const LOST_MANIFESTS: &str = "the manifests are missing";

pub(super) struct StoredPartition {
    pub id: TopicIdPartition,
    pub tier_id: u64,
    pub manifest: Manifest,
    /// Describes records that the manifest lists and the bucket lacks, or the loss of the manifests.
    pub damage: Option<String>,
}

#[derive(Clone)]
struct TieredTopic {
    bucket: Arc<dyn Bucket>,
    root: String,
    name: String,
    id: TopicId,
    tier_id: u64,
    known_partitions: i32,
}

impl TieredTopic {
    /// Includes the partitions that were added after the metadata was backed up.
    async fn partitions(self) -> Result<Vec<(Self, i32)>, TierError> {
        let folders = self.bucket.folders(&names::topic_folder(&self.root, self.id, self.tier_id)).await?;
        let indexes = folders.iter().filter_map(|folder| folder.rsplit('/').next()?.parse::<u16>().ok());
        let count = indexes.map(|index| i32::from(index) + 1).fold(self.known_partitions, i32::max);
        Ok((0..count).map(|partition| (self.clone(), partition)).collect())
    }

    async fn load(self, partition: i32) -> Result<StoredPartition, TierError> {
        let id = TopicIdPartition { topic_id: self.id, partition };
        let folder = Folder::new(self.bucket, &self.root, id, self.tier_id);
        let name = |defect: String| format!("{}-{partition}: {defect}", self.name);
        match inspect(&folder).await {
            Ok((manifest, damage)) => {
                Ok(StoredPartition { id, tier_id: self.tier_id, manifest, damage: damage.map(name) })
            }
            Err(TierError::Damaged(defect)) => Err(TierError::Damaged(name(defect))),
            Err(error) => Err(error),
        }
    }
}

/// The latest manifest, and a description of the first of its objects that is missing or known to be damaged.
async fn inspect(folder: &Folder) -> Result<(Manifest, Option<String>), TierError> {
    let cache = PageCache::default();
    let mut manifest = Manifest::load(folder).await?;
    match manifest.check_none_lost(folder).await {
        Err(TierError::Damaged(_)) => return Ok((manifest, Some(LOST_MANIFESTS.to_owned()))),
        // A source that is still running has made its first upload meanwhile.
        Err(TierError::Fenced) => manifest = Manifest::load(folder).await?,
        checked => checked?,
    }
    let mut attempts = 1;
    loop {
        let defect = match check_objects(&manifest, Pages { folder, cache: &cache }).await {
            Err(TierError::Damaged(defect)) => defect,
            checked => return checked.map(|()| (manifest, None)),
        };
        // The retention of a source that is still running may have deleted the object.
        let latest = Manifest::load(folder).await?;
        if latest.start_offset == manifest.start_offset || attempts == INSPECTIONS {
            return Ok((manifest, Some(defect)));
        }
        manifest = latest;
        attempts += 1;
    }
}

async fn check_objects(manifest: &Manifest, pages: Pages<'_>) -> Result<(), TierError> {
    collect::check_presence(manifest, pages).await?;
    damage::check_recorded_damage(manifest, pages).await
}

/// The partitions of each topic come in order.
pub(super) fn load_manifests(
    bucket: Arc<dyn Bucket>,
    root: &str,
    image: &Image,
) -> BoxStream<'static, Result<StoredPartition, TierError>> {
    let partitions = list_partitions(bucket, root, image);
    partitions.map_ok(|(topic, partition)| topic.load(partition)).try_buffered(CONCURRENT_REQUESTS).boxed()
}

/// The name of a partition that one of the image's topics has only in the bucket.
pub(super) async fn unknown_partition(
    bucket: Arc<dyn Bucket>,
    root: &str,
    image: &Image,
) -> Result<Option<String>, TierError> {
    let mut partitions = list_partitions(bucket, root, image);
    while let Some((topic, partition)) = partitions.try_next().await? {
        if partition >= topic.known_partitions {
            return Ok(Some(format!("{}-{partition}", topic.name)));
        }
    }
    Ok(None)
}

/// The folders with objects that belong to none of the image's tiered topics.
pub(super) async fn untiered_folders(
    bucket: &dyn Bucket,
    root: &str,
    image: &Image,
) -> Result<BTreeSet<String>, TierError> {
    let mut folders: BTreeSet<String> =
        bucket.folders(&names::topics_folder(root)).await?.into_iter().collect();
    for (topic, tier_id) in image.tiered_topics().filter_map(|topic| Some((topic, image.tier_id(topic)?))) {
        folders.remove(&names::topic_folder(root, topic, tier_id));
    }
    let mut untiered = BTreeSet::new();
    for folder in folders {
        // A directory keeps its emptied folders.
        if bucket.list(&folder).try_next().await?.is_some() {
            untiered.insert(folder);
        }
    }
    Ok(untiered)
}

fn list_partitions(
    bucket: Arc<dyn Bucket>,
    root: &str,
    image: &Image,
) -> BoxStream<'static, Result<(TieredTopic, i32), TierError>> {
    let mut topics = Vec::new();
    for topic in image.topics().values() {
        let Some(tier_id) = image.tier_id(topic.id) else { continue };
        topics.push(TieredTopic {
            bucket: bucket.clone(),
            root: root.to_owned(),
            name: topic.name.to_string(),
            id: topic.id,
            tier_id,
            known_partitions: topic.partitions.len() as i32,
        });
    }
    let listed = stream::iter(topics).map(TieredTopic::partitions).buffered(CONCURRENT_REQUESTS);
    listed.map_ok(|partitions| stream::iter(partitions).map(Ok)).try_flatten().boxed()
}
