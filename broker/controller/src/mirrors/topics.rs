//! Creates mirror topics, and gives them the partitions and settings of their source.

use super::{handovers, refuse};
use crate::draft::Draft;
use crate::{Controller, CreateTopic, NewPartitions, share_configs};
use ottla_metadata::record::{EpochOffset, Mirror, MirrorPartition, MirrorTopic};
use ottla_metadata::{ConfigResource, Image, MirrorImage};
use ottla_mirror_core::SharedHistory;
use ottla_types::mirror::StopPoint;
use ottla_types::mirror::settings::{READ_ONLY, is_copied};
use ottla_types::{ApiError, TimestampMs, TopicId, TopicIdPartition, tier};
use std::collections::{BTreeMap, BTreeSet};

/// The most partitions that one request creates.
const MAX_NEW_PARTITIONS: usize = 10_000;

/// A topic as its source has it.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SyncedTopic {
    pub name: String,
    pub source_topic_id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
    pub settings: BTreeMap<String, String>,
    pub tombstone_retention_ms: Option<i64>,
    /// Turns a writable topic into a mirror topic.
    pub shared: Option<SharedHistory>,
    /// See [`MirrorTopic`]. Both are empty below metadata version 8.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inherited: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub same_defaults: Vec<String>,
}

impl SyncedTopic {
    /// Leaves out the source's tiering if this cluster cannot tier, and returns a warning about that.
    pub fn fit_tiering(&mut self, image: &Image) -> Option<String> {
        image.broker_without_bucket()?;
        self.settings.remove(tier::ENABLE)?;
        Some(format!(
            "topic {}: this cluster has no tiered storage, so its disks must hold all records",
            self.name
        ))
    }

    /// True if submitting this would change nothing.
    #[must_use]
    pub fn is_applied(&self, image: &Image) -> bool {
        let Some(topic) = image.mirror_topic_by_name(&self.name) else {
            return false;
        };
        let overrides = image.config(&ConfigResource::topic(&self.name));
        self.shared.is_none()
            && topic.partitions.len() as i32 >= self.partitions
            && self.updated(&topic.record) == *topic.record
            && self.settings.iter().all(|(key, value)| overrides.and_then(|it| it.get(key)) == Some(value))
    }

    fn updated(&self, record: &MirrorTopic) -> MirrorTopic {
        let source_id = if record.source_id().is_zero() { self.source_topic_id } else { record.source_id() };
        MirrorTopic {
            source_topic_id: source_id.0.into(),
            settings: self.settings.keys().cloned().collect(),
            tombstone_retention_ms: self.tombstone_retention_ms,
            inherited: self.inherited.clone(),
            same_defaults: self.same_defaults.clone(),
            ..record.clone()
        }
    }
}

impl Controller {
    pub(super) fn sync_topics(
        &mut self,
        draft: &mut Draft,
        mirror: &MirrorImage,
        topics: &[SyncedTopic],
        at: TimestampMs,
    ) -> Vec<String> {
        let (mut warnings, mut remaining) = (Vec::new(), MAX_NEW_PARTITIONS);
        let mut demoted = BTreeSet::new();
        for topic in
            topics.iter().filter(|topic| !mirror.retired.contains(&topic.name) && !mirror.record.is_paused)
        {
            let mut warn = |error: ApiError| {
                warnings.push(format!("topic {}: {}", topic.name, error.message.unwrap_or_default()))
            };
            let mut topic = topic.clone();
            let mut own = Draft::new(draft.image.clone(), self.full_disks());
            let check =
                |key: &str, value: &str| share_configs::check(&self.image, &self.config.file, key, value);
            topic.settings.retain(|key, value| check(key, value).map_err(&mut warn).is_ok());
            match self.sync_topic(&mut own, &mirror.record, &topic, &mut remaining, at) {
                Ok(()) => {
                    let was_writable = |shared: &SharedHistory| {
                        draft.image.mirror_topic(shared.topic_id).is_none_or(|copy| copy.is_writable())
                    };
                    if topic.shared.as_ref().is_some_and(was_writable) {
                        demoted.insert(topic.name.clone());
                    }
                    draft.image = own.image;
                    draft.records.append(&mut own.records);
                }
                Err(error) => warn(error),
            }
        }
        if !demoted.is_empty() {
            handovers::begin_failback(draft, &mirror.record.name, self.random.next_u64() as u32, demoted, at);
        }
        warnings
    }

    fn sync_topic(
        &mut self,
        draft: &mut Draft,
        mirror: &Mirror,
        topic: &SyncedTopic,
        remaining: &mut usize,
        at: TimestampMs,
    ) -> Result<(), ApiError> {
        let new = |id: TopicId| MirrorTopic {
            topic_id: id.0.into(),
            mirror: mirror.name.clone(),
            source_cluster_id: mirror.source_cluster_id.clone(),
            generation: 1,
            ..MirrorTopic::default()
        };
        let id = draft.image.topic_id(&topic.name);
        let known = id.and_then(|id| draft.image.mirror_topic(id)).filter(|it| !it.is_writable());
        let stopped_ms = id.and_then(|id| draft.image.mirror_topic(id)).map_or(0, |it| it.record.stopped_ms);
        let record = match (id, known.map(|it| MirrorTopic::clone(&it.record)), &topic.shared) {
            (None, ..) => {
                let (partitions, replication_factor) = (topic.partitions, topic.replication_factor);
                let create =
                    CreateTopic { partitions, replication_factor, ..CreateTopic::with_defaults(&topic.name) };
                new(self.create_topic(draft, &create, remaining)?.topic_id)
            }
            (_, Some(it), _)
                if it.mirror == mirror.name
                    && !it.has_ended()
                    && it.may_have_source(topic.source_topic_id) =>
            {
                it
            }
            (Some(id), None, Some(shared)) if (shared.topic_id, shared.stopped_ms) == (id, stopped_ms) => {
                let record = MirrorTopic { generation: shared.generation, ..new(id) };
                let is_whole = shared.keeps_shared_part(&draft.image);
                draft.push(record.clone());
                demote(draft, topic, shared, is_whole)?;
                record
            }
            _ => return refuse("It exists in this cluster, and is not copied.".to_owned()),
        };
        draft.push(topic.updated(&record));
        self.copy_settings(draft, &record, topic)?;
        if draft.image.topic(record.id()).is_some_and(|it| (it.partitions.len() as i32) < topic.partitions) {
            let more = NewPartitions { name: topic.name.clone(), count: topic.partitions, assignments: None };
            self.expand_topic(draft, &more, remaining)?;
        }
        let mirrored = draft.image.mirror_topic(record.id()).map_or(0, |it| it.partitions.len() as i32);
        for partition in mirrored..topic.partitions {
            let topic_id = record.topic_id.clone();
            draft.push(MirrorPartition {
                topic_id,
                partition,
                complete_ms: at,
                ..MirrorPartition::default()
            });
        }
        Ok(())
    }

    fn copy_settings(
        &self,
        draft: &mut Draft,
        before: &MirrorTopic,
        topic: &SyncedTopic,
    ) -> Result<(), ApiError> {
        let resource = ConfigResource::topic(&topic.name);
        let mut overrides = draft.image.config(&resource).cloned().unwrap_or_default();
        // A retention or tiering that is no longer copied keeps its value, because the default could delete records.
        overrides.retain(|key, value| {
            !before.settings.contains(key) || key == tier::ENABLE || is_copied(key, value, false) == Ok(true)
        });
        overrides.retain(|key, _| key != READ_ONLY || topic.shared.is_none());
        overrides.extend(topic.settings.clone());
        self.store(draft, &resource, &overrides)
    }
}

/// Makes the partitions read-only. Only then can their leaders tell which records the source lacks.
fn demote(
    draft: &mut Draft,
    topic: &SyncedTopic,
    shared: &SharedHistory,
    is_shared_part_whole: bool,
) -> Result<(), ApiError> {
    let topic_id = shared.topic_id;
    let count = draft.image.topic(topic_id).map_or(0, |it| it.partitions.len() as i32);
    if count > topic.partitions {
        return refuse(format!("It has {count} partitions here; add the missing ones at the source first."));
    }
    let needs_consent = !shared.consented_ends.is_empty();
    for partition in 0..count {
        let end = shared.ends.get(partition as usize).unwrap_or(&StopPoint { offset: 0, source_epoch: -1 });
        let before = draft.image.mirrored(TopicIdPartition { topic_id, partition });
        let era = before.as_ref().map_or(0, |it| it.partition.era) + 1;
        draft.push(MirrorPartition {
            topic_id: topic_id.0.into(),
            partition,
            era,
            first_era: era,
            diverged_offset: i64::MAX,
            doubted_below: before.as_ref().map_or(0, |before| before.partition.doubted_below),
            is_shared_part_whole,
            consented_end: needs_consent
                .then(|| shared.consented_ends.get(partition as usize).copied().unwrap_or(0)),
            version: before.map_or(0, |it| it.partition.version + 1),
            shared_end: Some(EpochOffset { epoch: end.source_epoch, offset: end.offset }),
            may_truncate: shared.may_truncate,
            kept_below: shared.starts.get(partition as usize).map_or(0, |start| end.offset.min(*start)),
            complete_ms: shared.until_ms,
            ..MirrorPartition::default()
        });
    }
    Ok(())
}
