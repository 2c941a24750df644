//! The controller's part in tiered storage. It never touches the bucket; the brokers report what they did there.

mod backup;
mod comparison;
mod deleted;
mod restore;
mod settings;

pub use comparison::ComparedTopic;
pub use restore::{RestoredTier, TopicToRestore};

use super::draft::Draft;
use super::{Controller, ControllerResult, Reply};
use ottla_metadata::feature;
use ottla_metadata::record::{BucketClaim, FeatureRange, Lineage, PartitionChange, TierStage, TopicTier};
use ottla_metadata::recovery::Generation;
use ottla_types::{
    ApiError, BrokerId, ErrorCode, LeaderEpoch, ProducerId, TimestampMs, TopicId, TopicIdPartition,
};

/// Each command may be repeated, except that a second [`Self::BeginMoment`] fails.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum TierCommand {
    /// Chooses the token with which the cluster tries to become this owner of its folder.
    Claim {
        number: u32,
        #[serde(default)]
        is_forced: bool,
    },
    ConfirmClaim {
        token: u64,
    },
    /// Begins the [`Lineage`] of a restored or recovered cluster at the present owner.
    Inherit {
        owner: u32,
    },
    /// Raises [`BucketClaim::checkpoint`].
    Checkpoint {
        token: u64,
        checkpoint: u64,
    },
    /// The folder of a retired tier is empty.
    Purged {
        topic_id: TopicId,
        tier_id: u64,
    },
    /// A recovering leader has taken from the bucket what its log lacked, and may now serve.
    Resumed {
        id: TopicIdPartition,
        leader_epoch: LeaderEpoch,
    },
    BeginRestore {
        root: String,
        next_producer_id: ProducerId,
        /// See [`BucketClaim::coordinator_objects`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        coordinator_objects: Option<Vec<String>>,
    },
    /// An encoded batch of the records that [`crate::restore::is_copied_as_is`].
    RestoreRecords(Vec<u8>),
    RestoreTopics {
        topics: Vec<TopicToRestore>,
        leader_epoch: LeaderEpoch,
    },
    FinishRestore,
    /// Raises [`Moments::begun`](ottla_metadata::record::Moments) by one. This and the later commands require
    /// metadata version 10.
    BeginMoment {
        token: u64,
        number: u64,
    },
    /// The bucket has this moment.
    PublishMoment {
        token: u64,
        number: u64,
        time: TimestampMs,
        is_final: bool,
    },
    /// See [`BucketClaim::locked_out`].
    ReportAccess {
        broker: BrokerId,
        has_access: bool,
    },
    /// Dates the topics that were deleted since the last such command. The controller has no calendar.
    DateDeletions {
        now: TimestampMs,
    },
    /// Retires the folder of a deleted topic.
    Erase {
        topic_id: TopicId,
    },
    Undelete {
        topic_id: TopicId,
        name: String,
        /// Replaces the topic's `retention.ms`.
        retention_ms: Option<i64>,
    },
}

impl Controller {
    pub(super) fn alter_tier(&mut self, command: TierCommand) -> ControllerResult {
        let mut draft = self.draft();
        match self.apply_tier_command(&mut draft, command) {
            Ok(()) => self.finish(draft, Reply::Tier(Ok(()))),
            Err(error) => ControllerResult::reply(Reply::Tier(Err(error))),
        }
    }

    fn apply_tier_command(&mut self, draft: &mut Draft, command: TierCommand) -> Result<(), ApiError> {
        match command {
            TierCommand::Claim { number, is_forced } => self.claim_bucket(draft, number, is_forced),
            TierCommand::ConfirmClaim { token } => {
                let claim = self.image.valid_bucket_claim();
                if let Some(claim) = claim.filter(|claim| claim.token == token && !claim.is_confirmed) {
                    let mut lineage = self.lineage_from(claim.number - 1);
                    lineage.own.push(claim.number);
                    draft.push(BucketClaim { is_confirmed: true, lineage: Some(lineage), ..claim.clone() });
                }
            }
            TierCommand::Inherit { owner } => {
                if let Some(claim) = self.image.bucket_claim() {
                    draft.push(BucketClaim { lineage: Some(self.lineage_from(owner)), ..claim.clone() });
                }
            }
            TierCommand::Checkpoint { token, checkpoint } => {
                let claim = self.image.valid_bucket_claim();
                if let Some(claim) =
                    claim.filter(|claim| claim.token == token && claim.checkpoint < checkpoint)
                {
                    draft.push(BucketClaim { checkpoint, ..claim.clone() });
                }
            }
            TierCommand::Purged { topic_id, tier_id } => {
                if self.image.retired_tiers().contains(&(topic_id, tier_id)) {
                    draft.push(TopicTier::new(topic_id, tier_id, TierStage::Purged));
                }
            }
            TierCommand::Resumed { id, leader_epoch } => {
                let partition =
                    self.image.partition(id).filter(|partition| partition.leader_epoch == leader_epoch);
                if partition.ok_or(ErrorCode::FencedLeaderEpoch)?.recovering {
                    let change = PartitionChange {
                        recovering: Some(false),
                        ..PartitionChange::epoch_bump(id.partition)
                    };
                    draft.change_partition(id, change);
                }
            }
            TierCommand::BeginRestore { root, next_producer_id, coordinator_objects } => {
                self.begin_restore(draft, root, next_producer_id, coordinator_objects)?
            }
            TierCommand::RestoreRecords(encoded) => self.restore_records(draft, encoded)?,
            TierCommand::RestoreTopics { topics, leader_epoch } => {
                for topic in topics {
                    self.restore_topic(draft, topic, leader_epoch)?;
                }
            }
            TierCommand::FinishRestore => self.finish_restore(draft),
            TierCommand::BeginMoment { token, number } => self.begin_moment(draft, token, number)?,
            TierCommand::PublishMoment { token, number, time, is_final } => {
                self.publish_moment(draft, token, number, time, is_final)?
            }
            TierCommand::ReportAccess { broker, has_access } => self.report_access(draft, broker, has_access),
            TierCommand::DateDeletions { now } => self.date_deletions(draft, now),
            TierCommand::Erase { topic_id } => self.erase_deleted(draft, topic_id),
            TierCommand::Undelete { topic_id, name, retention_ms } => {
                self.undelete(draft, topic_id, name, retention_ms)?
            }
        }
        Ok(())
    }

    fn claim_bucket(&mut self, draft: &mut Draft, number: u32, is_forced: bool) {
        if self.image.valid_bucket_claim().is_some_and(|claim| claim.number >= number) {
            return;
        }
        draft.push(BucketClaim {
            root: self.image.bucket_root().to_owned(),
            number,
            token: self.random.next_u64(),
            generation: Generation::of_offset(self.image.offset()).0,
            is_confirmed: false,
            restore: self.image.restore_stage() as i32,
            is_forced,
            checkpoint: 0,
            lineage: self.image.bucket_lineage().cloned(),
            ..BucketClaim::default()
        });
    }

    /// A lineage that has begun already stays as it is.
    fn lineage_from(&self, inherited: u32) -> Lineage {
        let generation = Generation::of_offset(self.image.offset()).0;
        self.image.bucket_lineage().cloned().unwrap_or(Lineage { generation, inherited, own: Vec::new() })
    }

    /// A broker without a bucket could neither serve nor copy a tiered partition.
    pub(super) fn check_bucket_of_broker(&self, features: &[FeatureRange]) -> Result<(), ApiError> {
        let is_fit =
            features.iter().any(|range| [feature::BUCKET, feature::CONTROLLER_ONLY].contains(&&*range.name));
        match self.image.tiered_topics().find_map(|id| self.image.topic(id)) {
            Some(topic) if !is_fit => {
                let usage = if self.image.relies_on_bucket(&topic.name) {
                    "tiered storage"
                } else {
                    "ottla.backup.enable"
                };
                let message =
                    format!("Topic {} uses {usage}, so every broker needs ottla.tier.url.", topic.name);
                Err(ApiError::new(ErrorCode::InvalidRegistration, message))
            }
            _ => Ok(()),
        }
    }

    fn require_bucket(&self) -> Result<(), ApiError> {
        if let Some(id) = self.image.broker_without_bucket() {
            let message = format!("Tiered storage needs a bucket, and broker {id} has no ottla.tier.url.");
            return Err(ApiError::new(ErrorCode::InvalidConfig, message));
        }
        Ok(())
    }
}
