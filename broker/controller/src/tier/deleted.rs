//! Keeps the folder of a deleted topic that was backed up, until the topic is undeleted or erased.

use super::restore::refusal;
use crate::draft::Draft;
use crate::topics::{check_collision, check_name};
use crate::{Controller, CreateTopic};
use ottla_metadata::ConfigResource;
use ottla_metadata::record::{DeletedLayout, TierStage, TopicTier, topic_id_bytes};
use ottla_metadata::recovery::Generation;
use ottla_types::{ApiError, LeaderEpoch, TimestampMs, TopicId, is_internal_topic};

impl Controller {
    /// Precedes the removal of a topic.
    pub(crate) fn keep_deleted(&self, draft: &mut Draft, id: TopicId) {
        let image = &draft.image;
        let is_kept = image.outlasts_deletion(id, &self.config.file);
        let Some((topic, tier)) = image.topic(id).zip(image.folder_of(id)).filter(|_| is_kept) else {
            return;
        };
        let mut settings = image.config(&ConfigResource::topic(&*topic.name)).cloned().unwrap_or_default();
        settings.retain(|key, _| !key.ends_with(".throttled.replicas"));
        let deleted = DeletedLayout {
            name: topic.name.to_string(),
            partitions: topic.partitions.len() as i32,
            replicas: topic.replication_factor() as i32,
            settings,
            leader_epoch: topic.partitions.iter().map(|partition| partition.leader_epoch.0).fold(0, i32::max),
            time: 0,
        };
        draft.push(TopicTier {
            kind: tier.kind,
            folder_topic_id: tier.folder_topic_id.clone(),
            deleted: Some(deleted),
            ..TopicTier::new(id, tier.tier_id, TierStage::Deleted)
        });
    }

    pub(super) fn date_deletions(&self, draft: &mut Draft, now: TimestampMs) {
        for (_, tier, layout) in self.image.deleted_tiers().filter(|(_, _, layout)| layout.time == 0) {
            let deleted = Some(DeletedLayout { time: now, ..layout.clone() });
            draft.push(TopicTier { deleted, ..TopicTier::clone(tier) });
        }
    }

    pub(super) fn erase_deleted(&self, draft: &mut Draft, topic_id: TopicId) {
        if let Some((_, tier, _)) = self.image.deleted_tiers().find(|(id, ..)| *id == topic_id) {
            let (folder_topic, tier_id) = tier.folder();
            draft.push(TopicTier::new(folder_topic, tier_id, TierStage::Retired));
        }
    }

    pub(super) fn undelete(
        &mut self,
        draft: &mut Draft,
        topic_id: TopicId,
        name: String,
        retention_ms: Option<i64>,
    ) -> Result<(), ApiError> {
        let image = self.image.clone();
        let id = topic_id.after_undeletion();
        if image.topic_id(&name) == Some(id) {
            return Ok(());
        }
        self.check_not_restoring()?;
        let found = image.deleted_tiers().find(|(id, ..)| *id == topic_id);
        let (_, tier, deleted) = found.ok_or_else(|| refusal("The bucket no longer keeps this topic."))?;
        check_name(&name)?;
        if is_internal_topic(&name) || image.topic_id(&name).is_some() {
            return Err(refusal(format!("The name {name} is in use. Undelete the topic under another one.")));
        }
        check_collision(&image, &name)?;
        self.require_bucket()?;
        let brokers = image.data_brokers().filter(|broker| broker.accepts_replicas()).count() as i32;
        let mut settings = deleted.settings.clone();
        settings.extend(retention_ms.map(|ms| ("retention.ms".to_owned(), ms.to_string())));
        let layout = CreateTopic {
            partitions: deleted.partitions,
            replication_factor: deleted.replicas.min(brokers.max(1)) as i16,
            configs: settings.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            ..CreateTopic::with_defaults(name)
        };
        let continued = TopicTier {
            tier_id: tier.tier_id,
            kind: tier.kind,
            backed_up_since: Some(image.offset() + 1),
            folder_topic_id: topic_id_bytes(tier.folder().0).to_vec(),
            ..TopicTier::default()
        };
        // The new leaders must fence those of the deleted topic.
        let first_epoch = Generation::of_offset(image.offset()).first_leader_epoch();
        let leader_epoch = LeaderEpoch(deleted.leader_epoch).next().max(first_epoch);
        self.create_from_bucket(draft, id, layout, Some(continued), leader_epoch)
    }
}
