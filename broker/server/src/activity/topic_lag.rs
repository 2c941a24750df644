//! The lag of a listed group in one topic, and what that lag leaves out.

use ottla_groups::lag::LagMeter;
use ottla_groups::positions::Position;
use ottla_metadata::diagnostics::{PartitionLag, TotalLag};
use ottla_types::{TopicId, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct TopicLag {
    pub topic: Arc<str>,
    pub records: Option<u64>,
    /// All leaders have answered, but a partition with records has no valid offset.
    pub lacks_offsets: bool,
}

impl TopicLag {
    pub const fn unmeasured(topic: Arc<str>) -> Self {
        Self { topic, records: None, lacks_offsets: false }
    }

    pub fn of(topic: Arc<str>, partitions: &[PartitionLag]) -> Self {
        let total = TotalLag::of(partitions.iter().copied());
        let lacks_offsets = total.unknown_partitions > 0 && !partitions.contains(&PartitionLag::Unanswered);
        Self { topic, records: total.records.map(i64::unsigned_abs), lacks_offsets }
    }

    /// False if the sum of a group's topics would pass for 0 or for progress, although a part is unknown.
    pub fn can_add_up(topics: &[Self]) -> bool {
        let unknown = || topics.iter().filter(|lag| lag.records.is_none());
        let is_positive = topics.iter().any(|lag| lag.records > Some(0));
        unknown().next().is_none() || is_positive && unknown().all(|lag| lag.lacks_offsets)
    }
}

/// The partitions that are not known to be empty, in the topics of which a group has only some positions. A group
/// without members has no subscription that tells whether it will read the others.
pub(super) struct FilledPartitions(BTreeMap<TopicId, BTreeSet<i32>>);

impl FilledPartitions {
    /// Measures each partition once, however many groups lack it.
    pub async fn find(meter: &LagMeter, of_groups: Vec<&[Position]>) -> Self {
        let image = meter.metadata.image();
        let mut filled: BTreeMap<TopicId, BTreeSet<i32>> = BTreeMap::new();
        let mut probes = Vec::new();
        for of_topic in of_groups.iter().flat_map(|positions| positions.chunk_by(|a, b| a.topic == b.topic)) {
            let topic_id = of_topic[0].at.topic_id;
            let count = image.topic(topic_id).map_or(0, |topic| topic.partitions.len());
            if of_topic.len() < count && filled.insert(topic_id, BTreeSet::new()).is_none() {
                let at = |partition| TopicIdPartition { topic_id, partition };
                let probe =
                    |partition| Position { at: at(partition), committed: None, ..of_topic[0].clone() };
                probes.extend((0..).take(count).map(probe));
            }
        }
        for (probe, (lag, _)) in probes.iter().zip(meter.measure(&probes).await) {
            if lag.records().is_none() {
                filled.entry(probe.at.topic_id).or_default().insert(probe.at.partition);
            }
        }
        Self(filled)
    }

    /// Stands for the partitions with records that a group's positions in one topic lack, if there are any.
    pub fn left_out_by(&self, of_topic: &[Position]) -> Option<PartitionLag> {
        let filled = self.0.get(&of_topic.first()?.at.topic_id)?;
        let covered = of_topic.iter().filter(|position| filled.contains(&position.at.partition)).count();
        (covered < filled.len()).then_some(PartitionLag::Uncommitted)
    }
}
