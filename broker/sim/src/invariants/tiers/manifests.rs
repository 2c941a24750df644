//! After every change of the bucket, a partition's latest manifest gains only intact objects with its committed
//! records. Its author and its end never move back.

use super::{manifest_number, partition_of};
use crate::bucket::{Change, at_once};
use crate::coverage::Path;
use crate::history::{History, PartitionHistory};
use crate::invariants::retention;
use crate::invariants::transactions::isolation::AbortedFilter;
use crate::records::parse;
use ottla_bucket::manifest::{Entry, Manifest, PageCache, Pages};
use ottla_bucket::names::Folder;
use ottla_bucket::{MemoryBucket, TierError};
use ottla_types::ProducerId;
use std::collections::BTreeMap;
use std::sync::Arc;

pub fn observe(history: &mut History, bucket: &Arc<MemoryBucket>, change: Change) {
    match change {
        Change::Created(name) => {
            if let Err(error) = check_creation(history, bucket, &name) {
                panic!("the manifest {name} is not intact: {error}");
            }
        }
        Change::Deleted(names) => names.iter().for_each(|name| check_deletion(history, name)),
        Change::Downloaded(broker, name) => {
            let Some((id, _)) = partition_of(history, &name) else { return };
            let tier = &mut history.partition(id).tier;
            if tier.objects.contains_key(&name) && !tier.losses.contains_key(&name) {
                tier.downloads.insert((name, broker));
            }
        }
    }
}

fn check_deletion(history: &mut History, name: &str) {
    let Some((id, _)) = partition_of(history, name) else {
        if name.contains("/topics/") {
            history.coverage.count(Path::TierPurged);
        }
        return;
    };
    let tier = &history.partition(id).tier;
    assert!(!tier.objects.contains_key(name), "{name} was deleted while the latest manifest names it");
    assert_ne!(manifest_number(name), Some(tier.manifest.number), "the latest manifest {name} was deleted");
}

fn check_creation(history: &mut History, bucket: &Arc<MemoryBucket>, name: &str) -> Result<(), TierError> {
    let Some((number, (id, tier_id))) = manifest_number(name).zip(partition_of(history, name)) else {
        return Ok(());
    };
    let folder = Folder::new(bucket.clone(), history.image.bucket_root(), id, tier_id);
    let partition = history.partitions.entry(id).or_default();
    let previous = &partition.tier.manifest;
    // A late request can take a number that has become free again.
    if number < previous.number {
        return Ok(());
    }
    let manifest = Manifest::parse(name, &bucket.objects.lock()[name])?;
    tracing::debug!(name, manifest.start_offset, manifest.end_offset, ?manifest.author, "manifest");
    assert!(
        manifest.author >= previous.author,
        "{:?} wrote {name} after {:?}",
        manifest.author,
        previous.author
    );
    let dropped = manifest.end_offset..previous.end_offset;
    assert!(dropped.is_empty(), "{name} drops the uploaded offsets {dropped:?}");
    retention::start_is_justified(partition, manifest.start_offset, name);
    if manifest.author > previous.author && !previous.entries.is_empty() {
        history.coverage.count(Path::TierClaimed);
    }

    let objects = objects_of(&folder, &manifest)?;
    for (name, entry) in &objects {
        if entry.level == 0 && !partition.tier.objects.contains_key(name) {
            check_object(partition, &folder, entry)?;
            if entry.end_offset <= previous.end_offset {
                history.coverage.count(Path::TierRepaired);
            }
        }
    }
    partition.tier.objects = objects;
    partition.tier.manifest = manifest;
    Ok(())
}

fn objects_of(folder: &Folder, manifest: &Manifest) -> Result<BTreeMap<String, Entry>, TierError> {
    let mut objects = BTreeMap::new();
    let pages = Pages { folder, cache: &PageCache::default() };
    at_once(pages.find(manifest, |entry| {
        objects.insert(folder.object(entry), *entry);
        entry.level > 0
    }))?;
    Ok(objects)
}

/// The object has exactly the committed records of its offsets, and its footer has their outcomes.
fn check_object(partition: &PartitionHistory, folder: &Folder, entry: &Entry) -> Result<(), TierError> {
    let name = folder.object(entry);
    let footer = at_once(folder.download(entry).finish())?;
    let mut records = parse(at_once(folder.bucket.get(&name, Some(0..entry.data_bytes), usize::MAX))?);
    // A log can start within a batch.
    records.retain(|record| record.offset >= entry.base_offset);
    let stable_offset = partition.transactions.first_open().unwrap_or(partition.committed_end());
    assert!(entry.end_offset <= stable_offset, "{name} passes the last stable offset {stable_offset}");
    // The copy of a lost object lacks the records that have been deleted since.
    let first_offset = records.first().map_or(0, |record| record.offset).min(partition.log_start_offset);
    let committed =
        &partition.committed[entry.base_offset.max(first_offset) as usize..entry.end_offset as usize];
    assert!(
        records.iter().eq(committed.iter().map(|(record, _)| record)),
        "{name} differs from the committed records"
    );
    let listed = footer.aborted.iter().map(|aborted| (ProducerId(aborted.producer_id), aborted.first_offset));
    let mut filter = AbortedFilter::new(listed);
    for record in records {
        partition.transactions.check_read(record, filter.is_aborted(record));
    }
    Ok(())
}
