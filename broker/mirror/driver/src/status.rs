//! Combines the metadata of a mirror with the progress that each broker has in memory.

use super::Mirrors;
use super::link::text;
use super::reports::{BrokerReport, Question, gather};
use ottla_client::mirror::holds_secret;
use ottla_metadata::Mirrored;
use ottla_metadata::record::Mirror;
use ottla_mirror_core::handover::current_step;
use ottla_types::mirror::{
    AbortedTransaction, Handover, MirrorState, MirrorStatus, PartitionStatus, TopicStatus,
};
use ottla_types::{Offset, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Description {
    pub status: MirrorStatus,
    /// For [`Question::Unmirrored`], the source's topics without a copy, as the supervisor last saw them.
    pub unmirrored: Option<Vec<String>>,
    /// The copies whose leader is silent, or has not reached the source.
    pub unknown_starts: BTreeSet<TopicPartition>,
}

impl Mirrors {
    pub async fn describe(&self, mirror: &Mirror) -> MirrorStatus {
        self.describe_with(mirror, None).await.status
    }

    pub(super) async fn describe_with(&self, mirror: &Mirror, question: Option<Question>) -> Description {
        let own =
            self.link(&mirror.name).map(|link| link.answer(question.as_ref())).unwrap_or_else(|error| {
                let message = format!(
                    "its settings cannot be used; replace them with `ottla mirror update`: {}",
                    text(error)
                );
                BrokerReport { source_error: Some(message), ..BrokerReport::default() }
            });
        let mut all = gather(&self.broker, &mirror.name, question, own).await;
        let (mut led, ends) = (BTreeMap::from_iter(all.led), BTreeMap::from_iter(all.source_ends));
        let (mut obstacles, image) = (BTreeMap::from_iter(all.obstacles), self.broker.metadata.image());
        let mut unknown_starts = BTreeSet::new();
        let mut status = |topic: &str, it: Mirrored| {
            let id = it.partition.id();
            let of_leader = led.remove(&id);
            let has_reached_source =
                of_leader.as_ref().is_some_and(|status| status.source_end_offset.is_some());
            if !has_reached_source && !it.topic.has_ended() {
                unknown_starts.insert(TopicPartition::new(topic, id.partition));
            }
            partition_status(&it, of_leader, ends.get(&id), obstacles.remove(&id))
        };
        let topics = image.topics_of_mirror(&mirror.name).into_iter();
        let mut topics: Vec<_> = topics
            .map(|(topic, copy)| TopicStatus {
                name: topic.name.to_string(),
                has_failed_over: copy.record.has_failed_over(),
                stop_reason: copy.record.stop_reason(),
                partitions: copy.mirrored().map(|it| status(&topic.name, it)).collect(),
            })
            .collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        all.warnings.sort();
        all.warnings.dedup();
        all.split_groups.sort();
        all.split_groups.dedup();
        let stored =
            image.mirrors().get(&mirror.name).into_iter().flat_map(|mirror| mirror.handovers.values());
        // The deletion of a topic can complete a step, which the next change of the mirror stores.
        let handovers = stored
            .map(|stored| Handover { step: current_step(stored, &image), ..Handover::clone(stored) })
            .collect();
        let status = MirrorStatus {
            name: mirror.name.clone(),
            source_cluster_id: mirror.source_cluster_id.clone(),
            config: mirror
                .config
                .iter()
                .map(|(key, value)| (key.clone(), (!holds_secret(key, value)).then(|| value.clone())))
                .collect(),
            started: mirror.started.clone(),
            is_paused: mirror.is_paused,
            source_error: all.source_error,
            warnings: all.warnings,
            copied_bytes: all.copied_bytes,
            topics,
            handovers,
            groups_at_source: all.groups_at_source,
            split_groups: all.split_groups,
        };
        let copied = |name: &str| {
            Some(
                image
                    .mirror_topic_by_name(name)
                    .filter(|copy| copy.record.mirror == mirror.name)?
                    .partitions
                    .len(),
            )
        };
        let still_unmirrored = |last: BTreeMap<String, usize>| {
            last.into_iter()
                .filter_map(|(name, partitions)| (copied(&name) < Some(partitions)).then_some(name))
                .collect()
        };
        Description { status, unmirrored: all.unmirrored.map(still_unmirrored), unknown_starts }
    }
}

fn partition_status(
    mirrored: &Mirrored,
    leader: Option<PartitionStatus>,
    source_end: Option<&(Offset, u64)>,
    obstacle: Option<String>,
) -> PartitionStatus {
    let (state, record) = (mirrored.state(), &mirrored.partition);
    let unled = leader.is_none().then(|| "a leader in this cluster".to_owned());
    let mut status = leader.unwrap_or_default();
    if let Some(&(end, age)) =
        source_end.filter(|(_, age)| status.source_age_ms.is_none_or(|known| *age <= known))
    {
        (status.source_end_offset, status.source_age_ms) = (Some(end), Some(age));
    }
    let waiting_for = match state {
        MirrorState::Mirroring => unled.or(status.waiting_for),
        MirrorState::Draining => unled.or(status.waiting_for).or(obstacle),
        MirrorState::Stopping => {
            unled.or(Some("the in-sync replicas to confirm the end of the log".to_owned()))
        }
        MirrorState::LogAlignment => unled,
        MirrorState::Paused | MirrorState::Failed | MirrorState::Stopped => None,
    };
    let aborted = record
        .aborted
        .iter()
        .map(|(&first_offset, &producer_id)| AbortedTransaction { producer_id, first_offset });
    PartitionStatus {
        partition: record.partition,
        state,
        waiting_for,
        lag_ms: status.lag_ms.filter(|_| state != MirrorState::Stopped),
        missing_offsets: if state == MirrorState::Stopped { 0 } else { status.missing_offsets },
        kept_offsets: if state == MirrorState::Stopped { 0 } else { status.kept_offsets },
        failure: record.to_failure(),
        stop_offset: record.stop_offset,
        aborted: aborted.collect(),
        ..status
    }
}
