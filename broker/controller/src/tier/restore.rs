//! Fills an unused cluster with the metadata of a backup. The replicas are placed anew on the present brokers.

use crate::draft::Draft;
use crate::topics::place;
use crate::{Controller, CreateTopic, restore};
use ottla_metadata::record::{
    self, BucketClaim, CoordinatorObjects, FolderKind, RestoreStage, TierStage, TopicTier, topic_id_bytes,
};
use ottla_metadata::{ConfigResource, footprint};
use ottla_types::settings::{CLEANUP_PAUSED, PLACEMENT_RACKS};
use ottla_types::{ApiError, ErrorCode, LeaderEpoch, Offset, ProducerId, TopicId, is_internal_topic};
use prost::Message;

const MAX_PARTITIONS: usize = 1_000_000;

#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TopicToRestore {
    pub id: TopicId,
    pub layout: CreateTopic,
    pub tier: Option<RestoredTier>,
}

#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct RestoredTier {
    pub id: u64,
    pub end_offsets: Vec<Offset>,
    /// An encoded [`TopicTier`] with the remaining fields.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<u8>,
}

pub(super) fn refusal(message: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, message.to_string())
}

fn setting(resource: &ConfigResource, key: String, value: Option<String>) -> record::Config {
    record::Config { resource_type: resource.kind.id(), resource_name: resource.name.clone(), key, value }
}

impl Controller {
    /// The error makes clients try again.
    pub(crate) fn check_not_restoring(&self) -> Result<(), ApiError> {
        if self.image.awaits_restore(&self.config.file) {
            let message = "The cluster waits for `ottla cluster restore` to finish.";
            return Err(ApiError::new(ErrorCode::LeaderNotAvailable, message));
        }
        Ok(())
    }

    pub(super) fn begin_restore(
        &self,
        draft: &mut Draft,
        root: String,
        next_producer_id: ProducerId,
        coordinator_objects: Option<Vec<String>>,
    ) -> Result<(), ApiError> {
        self.require_bucket()?;
        Self::require_backup_level(&self.image, "A restore")?;
        restore::check_target(&self.image, &root).map_err(refusal)?;
        // The source may have deleted the objects that an earlier attempt has named.
        draft.push(BucketClaim {
            root,
            restore: RestoreStage::Running as i32,
            coordinator_objects: coordinator_objects.map(|names| CoordinatorObjects { names }),
            ..self.image.bucket_claim().cloned().unwrap_or_default()
        });
        if self.image.is_unused() {
            draft.push(record::ProducerIds {
                broker_id: -1,
                broker_epoch: -1,
                next_producer_id: next_producer_id.0,
            });
            // The source may have raised a retention after its last backup.
            draft.push(setting(
                &ConfigResource::all_brokers(),
                CLEANUP_PAUSED.to_owned(),
                Some(true.to_string()),
            ));
        }
        Ok(())
    }

    fn require_restore(&self) -> Result<(), ApiError> {
        if self.image.restore_stage() == RestoreStage::Running {
            Ok(())
        } else {
            Err(refusal("No restore is running."))
        }
    }

    pub(super) fn restore_records(&self, draft: &mut Draft, encoded: Vec<u8>) -> Result<(), ApiError> {
        self.require_restore()?;
        for record in ottla_metadata::decode(encoded.into()).map_err(refusal)? {
            if !restore::is_copied_as_is(&record) {
                return Err(refusal("The backup has a record that cannot be restored."));
            }
            // A failure discards the whole draft.
            draft.image.replay(&record).map_err(refusal)?;
            draft.records.push(record);
        }
        Ok(())
    }

    /// The settings are not validated again, because the source has worked with them.
    pub(super) fn restore_topic(
        &mut self,
        draft: &mut Draft,
        topic: TopicToRestore,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), ApiError> {
        self.require_restore()?;
        let TopicToRestore { id, layout, tier } = topic;
        if draft.image.topic(id).is_some() || draft.image.was_deleted(id) {
            return Ok(());
        }
        crate::topics::check_name(&layout.name)?;
        if draft.image.topic_id(&layout.name).is_some() {
            return Err(refusal(format!(
                "Topic {} was recreated at the source during the restore. Delete it here.",
                layout.name
            )));
        }
        let tier = tier.map(|tier| {
            let details = TopicTier::decode(&tier.details[..]).map_err(refusal)?;
            Ok::<_, ApiError>(TopicTier { tier_id: tier.id, restored_ends: tier.end_offsets, ..details })
        });
        self.create_from_bucket(draft, id, layout, tier.transpose()?, leader_epoch)
    }

    /// Creates a topic that continues the folder of `tier`.
    pub(super) fn create_from_bucket(
        &mut self,
        draft: &mut Draft,
        id: TopicId,
        layout: CreateTopic,
        tier: Option<TopicTier>,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), ApiError> {
        let sets = self.replica_sets(&draft.image, &layout, MAX_PARTITIONS).map_err(|error| {
            let cause = error.message.unwrap_or_default();
            refusal(format!(
                "Topic {} cannot be placed; check the brokers and its {PLACEMENT_RACKS}: {cause}",
                layout.name
            ))
        })?;
        if !is_internal_topic(&layout.name) {
            self.check_capacity(&draft.image, &sets, footprint::topic_bytes(&layout.name))?;
        }
        let mut partitions = self.new_partitions(&draft.image, 0, &sets)?;
        for partition in &mut partitions {
            partition.leader_epoch = leader_epoch.0;
            partition.unclean_epoch = leader_epoch.0;
            // As after an unclean election, the leader first turns to the bucket, and the followers then copy from it.
            if tier.is_some() || is_internal_topic(&layout.name) {
                partition.recovering = true;
                partition.isr = vec![partition.leader];
            }
        }
        let resource = ConfigResource::topic(&layout.name);
        draft.push(record::Topic { name: layout.name, topic_id: topic_id_bytes(id) });
        for (key, value) in layout.configs {
            draft.push(setting(&resource, key, value));
        }
        if let Some(tier) = tier {
            // A compacted topic is downloaded whole. Any other one serves its old records from the bucket at once.
            let overrides = draft.image.config(&resource).cloned().unwrap_or_default();
            let kind = match tier.kind() {
                FolderKind::Copy if !self.is_compacted(&draft.image, &overrides) => FolderKind::RestoredCopy,
                unchanged => unchanged,
            };
            draft.push(TopicTier {
                topic_id: topic_id_bytes(id),
                stage: TierStage::Enabled as i32,
                kind: kind as i32,
                restored_epoch: leader_epoch.0,
                ..tier
            });
        }
        place::record(draft, id, partitions, &sets);
        Ok(())
    }

    pub(super) fn finish_restore(&self, draft: &mut Draft) {
        if let Some(claim) =
            self.image.bucket_claim().filter(|claim| claim.restore() == RestoreStage::Running)
        {
            draft.push(BucketClaim {
                restore: RestoreStage::Finished as i32,
                coordinator_objects: None,
                ..claim.clone()
            });
        }
    }
}
