//! Empties the folders of topics that were deleted or are no longer tiered. The metadata lists them until that is done.

use super::Tier;
use ottla_bucket::{TierError, collect, names};
use ottla_controller::TierCommand;
use ottla_metadata::record::RestoreStage;
use ottla_types::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A leader that has not heard of the deletion can still upload, so an empty folder is listed again after this time.
const SECOND_PASS_MS: u64 = 3_600_000;

/// The time at which each folder was last emptied.
type Emptied = BTreeMap<(TopicId, u64), u64>;

impl Tier {
    pub(super) async fn purge_retired(self: Arc<Self>) {
        let clock = self.broker.clock;
        let mut emptied = Emptied::new();
        loop {
            let pause_ms = self.purge_failure.lock().pause_ms(clock.now_ms());
            tokio::time::sleep(self.settings.tick() + Duration::from_millis(pause_ms)).await;
            let purged = self.expire_deleted().await.and(self.purge(&mut emptied).await);
            self.purge_failure.lock().record(clock.now_ms(), &purged);
        }
    }

    /// Returns the number of the owner, if this broker may empty folders.
    pub(super) fn check_purger(&self) -> Result<u32, TierError> {
        let is_restoring = self.broker.metadata.image().restore_stage() == RestoreStage::Running;
        let obstacle = match self.rights().owner() {
            None => "the cluster does not own its bucket, or cannot use it",
            Some(_) if !self.is_first_broker() => "this broker has handed the bucket's upkeep to another one",
            Some(_) if self.is_cleanup_paused() || is_restoring => "ottla.cleanup.paused is set",
            Some(owner) => return Ok(owner),
        };
        Err(TierError::unavailable(format!("nothing can be erased, because {obstacle}")))
    }

    /// Returns whether the retired folder had objects. The backup first forgets it, or a restore would miss them.
    pub(super) async fn empty_folder(&self, (topic_id, tier_id): (TopicId, u64)) -> Result<bool, TierError> {
        let folder = names::topic_folder(self.broker.metadata.image().bucket_root(), topic_id, tier_id);
        let mut had_objects = false;
        loop {
            let names = collect::some_names(&*self.bucket, &folder).await?;
            if names.is_empty() {
                return Ok(had_objects);
            }
            let owner = self.check_purger()?;
            if !std::mem::replace(&mut had_objects, true) {
                self.back_up_metadata(&mut *self.written_as(owner).await).await?;
            }
            self.delete_as_owner(names).await?;
        }
    }

    async fn purge(&self, emptied: &mut Emptied) -> Result<(), TierError> {
        let clock = self.broker.clock;
        let retired = self.broker.metadata.image().retired_tiers().clone();
        emptied.retain(|tier, _| retired.contains(tier));
        let wait_ms = self.settings.collection_interval_ms.min(SECOND_PASS_MS);
        for tier @ (topic_id, tier_id) in retired {
            if emptied.get(&tier).is_some_and(|at_ms| clock.now_ms() < at_ms + wait_ms) {
                continue;
            }
            if self.check_purger().is_err() {
                return Ok(());
            }
            let was_emptied = emptied.remove(&tier).is_some();
            let has_stayed_empty = !self.empty_folder(tier).await? && was_emptied;
            emptied.insert(tier, clock.now_ms());
            // A broker that is cut off or paused may still believe that it leads.
            let has_absent_broker = self.broker.metadata.image().data_brokers().any(|broker| broker.fenced);
            if has_stayed_empty && !has_absent_broker {
                self.submit(TierCommand::Purged { topic_id, tier_id }).await?;
            }
        }
        Ok(())
    }
}
