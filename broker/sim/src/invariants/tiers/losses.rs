//! While an object is damaged, a replica that has its records keeps them, in its log or in a stray log.

use crate::coverage::Path;
use crate::history::History;
use crate::system::now_ms;
use bytes::Bytes;
use ottla_storage::{Log, names};
use ottla_types::{BrokerId, Offset, TopicIdPartition};
use std::collections::BTreeMap;

#[derive(Debug)]
pub struct Loss {
    /// An administrator puts this back at `until_ms`, unless the manifest no longer names the object.
    content: Bytes,
    until_ms: u64,
    /// The brokers whose log had the object's last record in their previous step, each with its offset.
    holders: BTreeMap<BrokerId, Offset>,
}

impl Loss {
    pub const fn new(content: Bytes, until_ms: u64) -> Self {
        Self { content, until_ms, holders: BTreeMap::new() }
    }
}

/// The intact objects from the last one that no replica has on its disk onwards.
pub fn candidates(history: &History) -> Vec<(TopicIdPartition, String)> {
    let mut candidates = Vec::new();
    for (id, partition) in history.partitions.iter().filter(|(id, _)| is_tiered(history, **id)) {
        let logs = history.brokers.keys().filter_map(|broker| history.log(*broker, *id));
        let first_local_offset = logs.map(|log| log.lock().local_start_offset()).min().unwrap_or(0);
        let tier = &partition.tier;
        for (name, entry) in &tier.objects {
            if entry.level == 0 && entry.end_offset >= first_local_offset && !tier.losses.contains_key(name) {
                candidates.push((*id, name.clone()));
            }
        }
    }
    candidates
}

fn is_tiered(history: &History, id: TopicIdPartition) -> bool {
    history.image.tier_id(id.topic_id).is_some()
}

/// Ends the losses that are over, and returns the objects to put back.
pub fn due_back(history: &mut History) -> Vec<(String, Bytes)> {
    let mut objects = Vec::new();
    for (id, partition) in &mut history.partitions {
        let tier = &mut partition.tier;
        let is_tiered = history.image.tier_id(id.topic_id).is_some();
        tier.losses.retain(|name, _| is_tiered && tier.objects.contains_key(name));
        let due = tier.losses.extract_if(.., |_, loss| now_ms() >= loss.until_ms);
        objects.extend(due.map(|(name, loss)| (name, loss.content)));
    }
    objects
}

/// Follows each step of `broker`.
pub fn check(history: &mut History, broker: BrokerId) {
    for (id, partition) in &mut history.partitions {
        let handle = history.brokers.get(&broker).and_then(|state| state.logs.get(id));
        let tier = &mut partition.tier;
        for (name, loss) in &mut tier.losses {
            let held_offset = loss.holders.remove(&broker);
            let Some((log, object)) = handle.map(|log| log.lock()).zip(tier.objects.get(name)) else {
                continue;
            };
            // Its confirmation may have preceded the damage.
            if tier.downloads.contains(&(name.clone(), broker)) {
                continue;
            }
            // A partial repair leaves the object with fewer records.
            let offset = object.end_offset - 1;
            if (log.local_start_offset()..log.log_end_offset()).contains(&offset) {
                loss.holders.insert(broker, offset);
            } else if held_offset == Some(offset)
                && (partition.log_start_offset..log.local_start_offset()).contains(&offset)
            {
                assert!(
                    has_stray_copy(&log, offset),
                    "{} on broker {broker} gave up offset {offset}, although {name} is damaged",
                    log.partition()
                );
                history.coverage.count(Path::TierSetAside);
            }
        }
    }
}

fn has_stray_copy(log: &Log, offset: Offset) -> bool {
    let (disk, root) = (log.log_dir().disk(), log.log_dir().path());
    // A disk that has stopped shows nothing.
    let Ok(entries) = disk.list(root) else { return true };
    let is_stray =
        |name: &str| name.starts_with(&format!("{}.", log.partition())) && name.ends_with(names::STRAY_DIR);
    let files =
        entries.iter().filter(|entry| is_stray(&entry.name)).flat_map(|it| disk.list(&root.join(&it.name)));
    files
        .flatten()
        .filter_map(|file| names::segment_offset(&file.name, names::LOG))
        .any(|base| base <= offset)
}
