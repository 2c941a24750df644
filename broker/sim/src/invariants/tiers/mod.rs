//! The properties of tiered storage. In the end, the bucket has every retained record and nothing else.

pub mod ends;
pub mod losses;
pub mod manifests;
pub mod replicas;

use crate::history::History;
use ottla_bucket::manifest::{Entry, Manifest};
use ottla_bucket::{MemoryBucket, names};
use ottla_types::{BrokerId, LeaderEpoch, Offset, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};

/// Apart from the claims, only this many of a partition's latest manifests may remain.
const MAX_MANIFESTS: u64 = 64;

#[derive(Debug, Default)]
pub struct PartitionTier {
    /// The manifest with the highest number.
    pub manifest: Manifest,
    /// The objects and pages of that manifest by name, all of which have been verified.
    objects: BTreeMap<String, Entry>,
    /// Those of the objects that are damaged.
    pub losses: BTreeMap<String, losses::Loss>,
    /// Those of the objects that a broker has downloaded intact since their upload.
    downloads: BTreeSet<(String, BrokerId)>,
    /// The size of every batch that a leader has appended, by its base offset and epoch.
    pub batch_bytes: BTreeMap<(Offset, LeaderEpoch), u64>,
    /// The highest offset that DeleteRecords has made the start of a replica.
    pub deleted_before: Offset,
    /// The first offset on each broker's disk, as of the last time that the broker had the log open.
    local_starts: BTreeMap<BrokerId, Offset>,
    /// How far the partition was uploaded under each tier id that has ended.
    former_ends: BTreeMap<u64, Offset>,
}

impl PartitionTier {
    fn may_keep(&self, name: &str) -> bool {
        match manifest_number(name) {
            Some(number) => {
                number + MAX_MANIFESTS > self.manifest.number || self.manifest.claims.contains(&number)
            }
            None => self.objects.contains_key(name),
        }
    }
}

fn manifest_number(name: &str) -> Option<u64> {
    name.split_once("/manifests/")?.1.parse().ok()
}

/// The partition and the tier id of an object, if it belongs to a topic that is still tiered.
fn partition_of(history: &History, name: &str) -> Option<(TopicIdPartition, u64)> {
    let image = &history.image;
    image.tiered_topics().find_map(|topic_id| {
        let tier_id = image.tier_id(topic_id)?;
        let rest = name.strip_prefix(&names::topic_folder(image.bucket_root(), topic_id, tier_id))?;
        let partition = rest.strip_prefix('/')?.split('/').next()?.parse().ok()?;
        Some((TopicIdPartition { topic_id, partition }, tier_id))
    })
}

/// Checks that the uploads, the garbage collection and the removal of deleted topics are complete.
///
/// # Errors
/// Describes the first one that is not.
pub fn check_settled(history: &History, bucket: &MemoryBucket) -> Result<(), String> {
    for (id, partition) in &history.partitions {
        let uploaded = partition.tier.manifest.end_offset;
        let committed = partition.committed_end();
        if history.image.tier_id(id.topic_id).is_some() && uploaded < committed {
            return Err(format!("{} is uploaded up to {uploaded} of {committed}", history.name(*id)));
        }
    }
    if !history.image.retired_tiers().is_empty() {
        return Err("the folder of a deleted topic is not purged".to_owned());
    }
    let topics = names::topics_folder(history.image.bucket_root());
    for name in bucket.objects.lock().keys().filter(|name| name.starts_with(&topics)) {
        let partition = partition_of(history, name).and_then(|(id, _)| history.partitions.get(&id));
        if !partition.is_some_and(|partition| partition.tier.may_keep(name)) {
            return Err(format!("the bucket has the extra object {name}"));
        }
    }
    Ok(())
}
