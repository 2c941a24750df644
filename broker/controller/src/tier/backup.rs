//! Gives each topic the folder that its settings call for, and records how far the backup has come.

use super::restore::refusal;
use crate::Controller;
use crate::draft::Draft;
use crate::validate_configs::invalid;
use ottla_metadata::record::{BucketClaim, FolderKind, Moments, TierStage, TopicTier};
use ottla_metadata::{Image, feature};
use ottla_types::{ApiError, BrokerId, TimestampMs, TopicId, TopicIdPartition, backup};

impl Draft {
    /// The end of the tiering gives up the folder, even if the topic stays backed up.
    pub(crate) fn set_tiered(&mut self, topic: TopicId, is_tiered: bool) {
        let present = self.image.folder_of(topic).cloned();
        match (present, is_tiered) {
            (Some(tier), false) if tier.kind() == FolderKind::Tiered => self.retire_folder(topic, &tier),
            (Some(tier), true) if tier.kind() != FolderKind::Tiered => {
                self.push(TopicTier { kind: FolderKind::Tiered as i32, ..TopicTier::clone(&tier) });
            }
            (None, true) => self.push(self.new_folder(topic)),
            _ => {}
        }
    }

    fn new_folder(&self, topic: TopicId) -> TopicTier {
        // The offset also exceeds the ids in metadata that a recovery has lost.
        let previous = self.image.latest_tier(topic).map_or(0, |tier| tier.tier_id);
        TopicTier::new(topic, previous + self.image.offset() + 1, TierStage::Enabled)
    }

    fn retire_folder(&mut self, topic: TopicId, tier: &TopicTier) {
        let (folder_topic, tier_id) = tier.folder();
        self.push(TopicTier::new(folder_topic, tier_id, TierStage::Retired));
        // The folder of an undeleted topic has another id, so the period of the topic itself must end too.
        if folder_topic != topic {
            self.push(TopicTier::new(topic, tier_id, TierStage::Purged));
        }
    }
}

impl Controller {
    /// A broker of 0.5.0 does not know the setting.
    pub(crate) fn check_backup_setting(image: &Image, key: &str) -> Result<(), ApiError> {
        if key == backup::ENABLE { Self::require_backup_level(image, key) } else { Ok(()) }
    }

    pub(super) fn require_backup_level(image: &Image, subject: &str) -> Result<(), ApiError> {
        if !image.supports_backups() {
            let (name, level) = (feature::METADATA_VERSION, feature::BACKUPS);
            return Err(invalid(format!(
                "{subject} needs {name} {level}. Raise it with `ottla cluster features --set {name}={level}`."
            )));
        }
        Ok(())
    }

    /// Follows the defaults of the cluster, and the arrival of a bucket.
    pub(crate) fn adjust_backups(&self, draft: &mut Draft) {
        let image = draft.image.clone();
        if image.supports_backups() && image.has_bucket() {
            image.topics().keys().for_each(|topic| self.adjust_backup(draft, *topic, false));
        }
    }

    /// `is_new` shows that the topic had no record at any earlier moment.
    pub(crate) fn adjust_backup(&self, draft: &mut Draft, topic: TopicId, is_new: bool) {
        let image = &draft.image;
        let is_wanted =
            image.topic(topic).is_some_and(|topic| image.wants_backup(&topic.name, &self.config.file));
        if is_wanted == image.is_backed_up(topic) || is_wanted && !image.has_bucket() {
            return;
        }
        // The folder may have the only copy of what such a leader lacks. A later review ends the backup.
        let is_downloading =
            image.topic(topic).is_some_and(|topic| topic.partitions.iter().any(|it| it.recovering));
        if is_downloading && image.folder_of(topic).is_some_and(|tier| tier.kind() == FolderKind::Copy) {
            return;
        }
        let backed_up_since = is_wanted.then(|| if is_new { 0 } else { image.offset() + 1 });
        match image.folder_of(topic).cloned() {
            Some(tier) if !is_wanted && tier.kind() == FolderKind::Copy => draft.retire_folder(topic, &tier),
            Some(tier) => draft.push(TopicTier { backed_up_since, ..TopicTier::clone(&tier) }),
            None => draft.push(TopicTier {
                kind: FolderKind::Copy as i32,
                backed_up_since,
                ..draft.new_folder(topic)
            }),
        }
    }

    fn claim_with(&self, token: u64) -> Result<&BucketClaim, ApiError> {
        let claim = self.image.valid_bucket_claim().filter(|claim| claim.token == token);
        claim
            .filter(|_| self.image.supports_backups())
            .ok_or_else(|| refusal("The cluster does not own its bucket."))
    }

    pub(super) fn begin_moment(&self, draft: &mut Draft, token: u64, number: u64) -> Result<(), ApiError> {
        let (claim, moments) = (self.claim_with(token)?, self.image.moments());
        if number != moments.begun + 1 {
            return Err(refusal("Another broker has begun a backup."));
        }
        draft.push(BucketClaim { moments: Some(Moments { begun: number, ..moments }), ..claim.clone() });
        Ok(())
    }

    pub(super) fn publish_moment(
        &self,
        draft: &mut Draft,
        token: u64,
        number: u64,
        time: TimestampMs,
        is_final: bool,
    ) -> Result<(), ApiError> {
        let (claim, moments) = (self.claim_with(token)?, self.image.moments());
        if (moments.published + 1..=moments.begun).contains(&number) {
            let moments = Moments { published: number, published_time: time, is_final, ..moments };
            draft.push(BucketClaim { moments: Some(moments), ..claim.clone() });
        }
        Ok(())
    }

    pub(super) fn report_access(&self, draft: &mut Draft, broker: BrokerId, has_access: bool) {
        let is_news = self.image.supports_backups() && has_access == self.image.is_locked_out(broker);
        let Some(mut claim) = self.image.bucket_claim().filter(|_| is_news).cloned() else { return };
        claim.locked_out.retain(|other| *other != broker.0 && self.image.broker(BrokerId(*other)).is_some());
        claim.locked_out.extend((!has_access).then_some(broker.0));
        draft.push(claim);
    }

    /// Hands the partitions of a broker that is locked out of the bucket to replicas that are not.
    pub(crate) fn move_leaders_to_the_bucket(&self, draft: &mut Draft, broker: BrokerId) {
        let image = draft.image.clone();
        if !image.is_locked_out(broker) {
            return;
        }
        let has_better_leader = |key: &TopicIdPartition| {
            image.partition(*key).is_some_and(|partition| {
                partition.leader == broker && partition.isr.iter().any(|member| !image.is_locked_out(*member))
            })
        };
        self.move_leaders_off(draft, broker, image.partitions_of(broker).filter(has_better_leader).collect());
    }
}
