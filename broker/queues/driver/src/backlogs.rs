//! Finds the queues that keep much of this broker's disks, and the topics that near their limit for unfinished records.

use super::Queues;
use ottla_node::metrics::Exposition;
use ottla_protocol::cluster_admin::QueueBacklog;
use ottla_queues_core::holds::{Hold, Space};
use ottla_replication::replicas::holds::space_of;
use ottla_replication::replicas::{Partition, Topic};
use ottla_types::TopicIdPartition;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// The result of the last look at the local replicas, with the largest entries first.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    large: Vec<QueueBacklog>,
    /// The replicas whose volumes have no room for more of their backlog.
    pub crowded: BTreeSet<TopicIdPartition>,
    /// The share of `ottla.retention.unfinished.bytes` that each topic uses.
    ratios: Vec<(Arc<str>, f64)>,
}

/// Each volume is measured once.
type Spaces = BTreeMap<PathBuf, Option<Space>>;

impl Backlogs {
    /// Blocks.
    pub fn measure(topics: &[Arc<Topic>], max_entries: usize) -> Self {
        let mut spaces = Spaces::new();
        let mut crowded = BTreeSet::new();
        let mut large: Vec<_> =
            topics.iter().flat_map(|topic| large_backlogs(topic, &mut spaces, &mut crowded)).collect();
        large.sort_by_key(|backlog| std::cmp::Reverse((backlog.refuses_records, backlog.bytes)));
        large.truncate(max_entries);
        let mut ratios: Vec<_> =
            topics.iter().filter_map(|topic| Some((topic.name.clone(), used_ratio(topic)?))).collect();
        ratios.sort_by(|a, b| b.1.total_cmp(&a.1));
        ratios.truncate(max_entries);
        Self { large, crowded, ratios }
    }
}

#[derive(Default)]
struct Total {
    bytes: u64,
    is_much: bool,
    refuses_records: bool,
}

fn large_backlogs(
    topic: &Topic,
    spaces: &mut Spaces,
    crowded: &mut BTreeSet<TopicIdPartition>,
) -> Vec<QueueBacklog> {
    let mut totals = BTreeMap::<Hold, Total>::new();
    for replica in topic.partitions() {
        let Some(state) = replica.lock_unless_hung() else { continue };
        let Ok(log) = state.log() else { continue };
        let dir = log.log_dir().clone();
        let held = state.holds.offsets.unlimited();
        let held: Vec<_> =
            held.map(|(hold, first)| (hold.clone(), log.estimated_bytes_from(first))).collect();
        drop(log);
        drop(state);
        for (hold, bytes) in held {
            let space = *spaces.entry(dir.path().to_owned()).or_insert_with(|| space_of(&dir));
            let space = space.unwrap_or(Space { free_bytes: u64::MAX, total_bytes: u64::MAX });
            let total = totals.entry(hold).or_default();
            total.bytes += bytes;
            total.is_much |= space.is_much(total.bytes);
            if space.refuses(bytes) {
                total.refuses_records = true;
                crowded.insert(replica.id);
            }
        }
    }
    totals.retain(|_, total| total.is_much || total.refuses_records);
    let describe = |(hold, total): (Hold, Total)| QueueBacklog {
        queue: hold.queue().to_string(),
        topic: topic.name.to_string(),
        has_letters: matches!(hold, Hold::Letters(_)),
        bytes: total.bytes,
        refuses_records: total.refuses_records,
    };
    totals.into_iter().map(describe).collect()
}

fn used_ratio(topic: &Topic) -> Option<f64> {
    let limit_bytes = Some(topic.settings.load().log.unfinished_bytes).filter(|bytes| *bytes > 0)?;
    let fullest_bytes = topic.partitions().iter().filter_map(|replica| limited_bytes(replica)).max()?;
    Some(fullest_bytes as f64 / limit_bytes as f64)
}

/// The bytes that count towards the limit. Returns `None` unless this broker leads the partition.
fn limited_bytes(replica: &Partition) -> Option<u64> {
    let state = replica.lock_unless_hung()?;
    state.leader().ok()?;
    let first_needed = state.first_needed();
    let is_kept_anyway = state.holds.offsets.first_kept() == Some(first_needed);
    Some(if is_kept_anyway { 0 } else { state.log().ok()?.estimated_bytes_from(first_needed) })
}

impl Queues {
    /// The queues that keep much here, or whose topic refuses records for lack of space.
    pub fn large_backlogs(&self) -> Vec<QueueBacklog> {
        self.metrics.backlogs.lock().large.clone()
    }

    pub(super) fn write_backlog_metrics(&self, out: &mut Exposition) {
        let backlogs = self.metrics.backlogs.lock();
        let name = "ottla_share_retained_ratio";
        out.family(
            name,
            "gauge",
            "Unfinished bytes of a topic's fullest partition here, relative to their limit.",
        );
        for (topic, ratio) in &backlogs.ratios {
            out.sample(name, &[("topic", topic)], ratio);
        }
        let name = "ottla_share_large_backlog_bytes";
        out.family(name, "gauge", "Bytes of a topic that a declared queue keeps here, if they are many.");
        for backlog in &backlogs.large {
            out.sample(name, &[("group", &backlog.queue), ("topic", &backlog.topic)], backlog.bytes);
        }
    }
}
