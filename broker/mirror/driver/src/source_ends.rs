//! Reads the source's end offsets of the partitions that drain or do not fetch.

use super::reports::{self, Freshness};
use super::supervisor::Supervisor;
use super::topics::Survey;
use ottla_client::{Isolation, OffsetSpec};
use ottla_metadata::{Image, Mirrored};
use ottla_mirror_core::{SourceEnd, drain_version, draining};
use ottla_types::mirror::MirrorState;
use ottla_types::{Offset, TopicId, TopicIdPartition, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Debug, Default)]
pub(super) struct SourceEnds {
    /// Each high watermark, with the monotonic time at which it was read.
    pub offsets: BTreeMap<TopicIdPartition, (Offset, u64)>,
    /// The condition that each draining partition waits for.
    pub obstacles: BTreeMap<TopicIdPartition, String>,
}

impl Supervisor {
    /// Returns the promotions that are complete, each with its version.
    pub async fn watch_ends(&mut self, image: &Image, survey: &Survey) -> BTreeMap<u64, u64> {
        let (link, clock) = (self.link.clone(), self.link.broker.clock);
        let (watched, reversed) = watched(image, &link.name, survey);
        let is_draining = |it: &&(TopicPartition, Mirrored)| it.1.state() == MirrorState::Draining;
        let drained: Vec<_> = watched.iter().filter(is_draining).map(|it| it.0.clone()).collect();
        let all: Vec<_> = watched.iter().map(|it| it.0.clone()).collect();
        let leaders = if drained.is_empty() { BTreeMap::new() } else { reports::of_leaders(&link).await };
        let (began_ms, source) = (clock.now_ms(), &survey.source);
        let stable =
            source.offsets(&survey.metadata, &drained, OffsetSpec::Latest, Isolation::ReadCommitted).await;
        let ends =
            source.offsets(&survey.metadata, &all, OffsetSpec::Latest, Isolation::ReadUncommitted).await;
        let read_ms = began_ms..clock.now_ms();

        let promotions: BTreeSet<_> =
            watched.iter().filter(is_draining).filter_map(|it| it.1.topic.promotion).collect();
        self.drains.retain(|promotion, _| promotions.contains(promotion));
        let mut complete: BTreeMap<_, _> =
            promotions.iter().filter_map(|&id| Some((id, drain_version(&draining(image, id))?))).collect();
        let mut obstacles = BTreeMap::new();
        for (name, Mirrored { topic, partition }) in watched.iter().filter(is_draining) {
            let (id, promotion) = (partition.id(), topic.promotion.unwrap_or_default());
            let end = stable[name].and_then(|last_stable_offset| {
                Ok(SourceEnd { last_stable_offset, high_watermark: ends[name]? })
            });
            let obstacle = self.drains.entry(promotion).or_default().obstacle(
                id,
                end,
                leaders.get(&id),
                &read_ms,
                topic.quiet_period_ms,
            );
            let count = image.mirror_topic(id.topic_id).map_or(0, |it| it.partitions.len());
            let has_grown = survey.metadata.topic(&name.topic).is_ok_and(|it| it.leaders.len() > count);
            if let Some(obstacle) = obstacle.or(has_grown.then(|| "the source's new partitions".to_owned())) {
                obstacles.insert(id, obstacle);
                complete.remove(&promotion);
            }
        }
        for (promotion, obstacle) in self.lacking_positions(image, &complete).await {
            complete.remove(&promotion);
            for (_, copy) in watched.iter().filter(|(_, copy)| copy.topic.promotion == Some(promotion)) {
                obstacles.insert(copy.partition.id(), obstacle.clone());
            }
        }
        self.note(|findings| {
            let offset = |(name, it): &(TopicPartition, Mirrored)| {
                let id = it.partition.id();
                let end =
                    if reversed.contains(&id.topic_id) { it.partition.stop_offset } else { ends[name].ok() };
                Some((id, end.map(|end| (end, began_ms)).or(findings.ends.offsets.get(&id).copied())?))
            };
            findings.ends = SourceEnds { offsets: watched.iter().filter_map(offset).collect(), obstacles };
        });
        complete
    }

    /// The positions must be read after the last record has arrived, because each is lowered to the end of its copy.
    async fn lacking_positions(
        &mut self,
        image: &Image,
        complete: &BTreeMap<u64, u64>,
    ) -> Vec<(u64, String)> {
        ottla_types::fail_point!("mirror-promotes-with-lag", return Vec::new());
        self.complete_since.retain(|promotion, _| complete.contains_key(promotion));
        let mut lacking = Vec::new();
        for &promotion in complete.keys() {
            let since =
                *self.complete_since.entry(promotion).or_insert_with(|| Freshness::from_now(&self.link));
            let topics = draining(image, promotion).iter().map(|topic| topic.record.id()).collect();
            let obstacle = self.link.positions_obstacle(&topics, since, Duration::ZERO).await;
            lacking.extend(obstacle.map(|obstacle| (promotion, obstacle)));
        }
        lacking
    }
}

/// Also returns the topics that the source has since mirrored back, so that its later records are no late writes.
fn watched(
    image: &Image,
    mirror: &str,
    survey: &Survey,
) -> (Vec<(TopicPartition, Mirrored)>, BTreeSet<TopicId>) {
    let (mut watched, mut reversed) = (Vec::new(), BTreeSet::new());
    for (topic, copy) in image.topics_of_mirror(mirror) {
        if survey.has_reversed(&topic.name, &copy.record) {
            reversed.insert(topic.id);
        }
        let partitions = copy.mirrored().filter(|it| it.state() != MirrorState::Mirroring);
        watched.extend(partitions.map(|it| (TopicPartition::new(&*topic.name, it.partition.partition), it)));
    }
    (watched, reversed)
}
