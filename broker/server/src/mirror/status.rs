//! Combines the metadata of a mirror with the progress that each broker has in memory.

use super::Mirrors;
use super::link::text;
use super::reports::{BrokerReport, Question, gather};
use ottla_client::mirror::holds_secret;
use ottla_core::metadata::Mirrored;
use ottla_core::metadata::record::Mirror;
use ottla_core::mirror::handover::current_step;
use ottla_types::Offset;
use ottla_types::mirror::{
    AbortedTransaction, Handover, MirrorState, MirrorStatus, PartitionStatus, TopicStatus,
};
use std::collections::BTreeMap;

impl Mirrors {
    pub async fn describe(&self, mirror: &Mirror) -> MirrorStatus {
        self.describe_with(mirror, None).await.0
    }

    /// For [`Question::Unmirrored`], also returns the source's topics without a copy, as the supervisor last saw them.
    pub(super) async fn describe_with(
        &self,
        mirror: &Mirror,
        question: Option<Question>,
    ) -> (MirrorStatus, Option<Vec<String>>) {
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
        let mut status = |it: Mirrored| {
            let id = it.partition.id();
            partition_status(&it, led.remove(&id), ends.get(&id), obstacles.remove(&id))
        };
        let topics = image.topics_of_mirror(&mirror.name).into_iter();
        let mut topics: Vec<_> = topics
            .map(|(topic, copy)| TopicStatus {
                name: topic.name.to_string(),
                has_failed_over: copy.record.has_failed_over(),
                stop_reason: copy.record.stop_reason(),
                partitions: copy.mirrored().map(&mut status).collect(),
            })
            .collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        all.warnings.sort();
        all.warnings.dedup();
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
        (status, all.unmirrored.map(still_unmirrored))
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
