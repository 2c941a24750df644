//! Reads the folders and the manifests of a whole cluster.

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use ottla_bucket::manifest::{Entry, Manifest, PageCache, Pages};
use ottla_bucket::names::{self, Folder};
use ottla_bucket::object::Footer;
use ottla_bucket::{Bucket, TierError, collect, damage};
use ottla_metadata::Image;
use ottla_metadata::record::TopicTier;
use ottla_types::{TopicId, TopicIdPartition};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) const CONCURRENT_REQUESTS: usize = 32;
const INSPECTIONS: usize = 5;
const READ_ATTEMPTS: usize = 3;
const LOST_MANIFESTS: &str = "the manifests are missing";

/// Which objects are read, besides being listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// A lifecycle rule archives that one first.
    Oldest,
    All,
}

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
    folder_topic_id: TopicId,
    tier_id: u64,
    known_partitions: i32,
}

impl TieredTopic {
    /// Includes the partitions that were added after the metadata was backed up.
    async fn partitions(self) -> Result<Vec<(Self, i32)>, TierError> {
        let folders =
            self.bucket.folders(&names::topic_folder(&self.root, self.folder_topic_id, self.tier_id)).await?;
        let indexes = folders.iter().filter_map(|folder| folder.rsplit('/').next()?.parse::<u16>().ok());
        let count = indexes.map(|index| i32::from(index) + 1).fold(self.known_partitions, i32::max);
        Ok((0..count).map(|partition| (self.clone(), partition)).collect())
    }

    async fn load(self, partition: i32, depth: Depth) -> Result<StoredPartition, TierError> {
        let id = TopicIdPartition { topic_id: self.id, partition };
        let in_folder = TopicIdPartition { topic_id: self.folder_topic_id, partition };
        let folder = Folder::new(self.bucket, &self.root, in_folder, self.tier_id);
        let name = |defect: String| format!("{}-{partition}: {defect}", self.name);
        match inspect(&folder, depth).await {
            Ok((manifest, damage)) => {
                Ok(StoredPartition { id, tier_id: self.tier_id, manifest, damage: damage.map(name) })
            }
            Err(TierError::Damaged(defect)) => Err(TierError::Damaged(name(defect))),
            Err(error) => Err(error),
        }
    }
}

/// The latest manifest, and a description of the first of its objects that is missing or known to be damaged.
async fn inspect(folder: &Folder, depth: Depth) -> Result<(Manifest, Option<String>), TierError> {
    let cache = PageCache::default();
    let mut manifest = Manifest::load(folder).await?;
    match manifest.check_none_lost(folder).await {
        Err(TierError::Damaged(_)) => return Ok((manifest, Some(LOST_MANIFESTS.to_owned()))),
        // A source that is still running has made its first upload meanwhile.
        Err(TierError::Fenced) => manifest = Manifest::load(folder).await?,
        checked => checked?,
    }
    let mut attempts = 1;
    let mut read = BTreeSet::new();
    loop {
        let defect = match check_objects(&manifest, Pages { folder, cache: &cache }, depth, &mut read).await {
            Err(TierError::Damaged(defect)) => defect,
            checked => return checked.map(|()| (manifest, None)),
        };
        // A source that is still running may have deleted or replaced the object.
        let latest = Manifest::load(folder).await?;
        if latest.entries.starts_with(&manifest.entries) || attempts == INSPECTIONS {
            return Ok((manifest, Some(defect)));
        }
        manifest = latest;
        attempts += 1;
    }
}

/// `read` has the ids of the objects that an earlier call has verified.
async fn check_objects(
    manifest: &Manifest,
    pages: Pages<'_>,
    depth: Depth,
    read: &mut BTreeSet<u64>,
) -> Result<(), TierError> {
    collect::check_presence(manifest, pages).await?;
    damage::check_recorded_damage(manifest, pages).await?;
    let mut offset = manifest.start_offset;
    while let Some(object) = pages.object_at(manifest, offset).await? {
        if depth == Depth::Oldest {
            return retried(&object, || pages.folder.footer(&object)).await;
        }
        if !read.contains(&object.id) {
            retried(&object, || pages.folder.download(&object).finish()).await?;
            read.insert(object.id);
        }
        offset = object.end_offset;
    }
    Ok(())
}

/// The bucket has just listed the object, so a read that keeps failing shows that it cannot be restored.
async fn retried<F: Future<Output = Result<Footer, TierError>>>(
    object: &Entry,
    read: impl Fn() -> F,
) -> Result<(), TierError> {
    let mut attempts = 1;
    loop {
        match read().await {
            Err(TierError::Unavailable(_)) if attempts < READ_ATTEMPTS => attempts += 1,
            Err(TierError::Unavailable(cause)) => return Err(object.explain(TierError::Damaged(cause))),
            result => return result.map(drop),
        }
    }
}

/// The partitions of each topic come in order.
pub(super) fn load_manifests(
    bucket: Arc<dyn Bucket>,
    root: &str,
    image: &Image,
    depth: Depth,
) -> BoxStream<'static, Result<StoredPartition, TierError>> {
    load_all(list_partitions(bucket, root, present_topics(image)), depth)
}

/// Like [`load_manifests`], for the topics that can be undeleted.
pub(super) fn load_deleted_manifests(
    bucket: Arc<dyn Bucket>,
    root: &str,
    image: &Image,
    depth: Depth,
) -> BoxStream<'static, Result<StoredPartition, TierError>> {
    let topics = image.deleted_tiers();
    let topics = topics.map(|(id, tier, layout)| {
        (id, format!("the deleted topic {}", layout.name), layout.partitions, &**tier)
    });
    load_all(list_partitions(bucket, root, topics), depth)
}

fn load_all(partitions: Partitions, depth: Depth) -> BoxStream<'static, Result<StoredPartition, TierError>> {
    partitions
        .map_ok(move |(topic, partition)| topic.load(partition, depth))
        .try_buffered(CONCURRENT_REQUESTS)
        .boxed()
}

/// The name of a partition that one of the image's topics has only in the bucket.
pub(super) async fn unknown_partition(
    bucket: Arc<dyn Bucket>,
    root: &str,
    image: &Image,
) -> Result<Option<String>, TierError> {
    let mut partitions = list_partitions(bucket, root, present_topics(image));
    while let Some((topic, partition)) = partitions.try_next().await? {
        if partition >= topic.known_partitions {
            return Ok(Some(format!("{}-{partition}", topic.name)));
        }
    }
    Ok(None)
}

/// The folders with objects that belong to none of the image's topics, not even to one that can be undeleted.
pub(super) async fn untiered_folders(
    bucket: &dyn Bucket,
    root: &str,
    image: &Image,
) -> Result<BTreeSet<String>, TierError> {
    let mut folders: BTreeSet<String> =
        bucket.folders(&names::topics_folder(root)).await?.into_iter().collect();
    let present = image.tiered_topics().filter_map(|topic| image.folder_of(topic));
    for (topic, tier_id) in
        present.chain(image.deleted_tiers().map(|(_, tier, _)| tier)).map(|tier| tier.folder())
    {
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

/// A topic's id, name, number of partitions and folder.
type Layout<'a> = (TopicId, String, i32, &'a TopicTier);
type Partitions = BoxStream<'static, Result<(TieredTopic, i32), TierError>>;

fn present_topics(image: &Image) -> impl Iterator<Item = Layout<'_>> {
    image.topics().values().filter_map(|topic| {
        Some((topic.id, topic.name.to_string(), topic.partitions.len() as i32, &**image.folder_of(topic.id)?))
    })
}

fn list_partitions<'a>(
    bucket: Arc<dyn Bucket>,
    root: &str,
    layouts: impl Iterator<Item = Layout<'a>>,
) -> Partitions {
    let mut topics = Vec::new();
    for (id, name, known_partitions, tier) in layouts {
        let ((folder_topic_id, tier_id), bucket, root) = (tier.folder(), bucket.clone(), root.to_owned());
        topics.push(TieredTopic { bucket, root, name, id, folder_topic_id, tier_id, known_partitions });
    }
    let listed = stream::iter(topics).map(TieredTopic::partitions).buffered(CONCURRENT_REQUESTS);
    listed.map_ok(|partitions| stream::iter(partitions).map(Ok)).try_flatten().boxed()
}
