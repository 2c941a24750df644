//! Empties the folders of topics that were deleted or are no longer tiered. The metadata lists them until that is done.

use super::Tier;
use ottla_bucket::{TierError, collect, names};
use ottla_controller::TierCommand;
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
            let purged = self.purge(&mut emptied).await;
            self.purge_failure.lock().record(clock.now_ms(), &purged);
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
            let folder = names::topic_folder(self.broker.metadata.image().bucket_root(), topic_id, tier_id);
            loop {
                if self.rights().owner().is_none() || !self.is_first_broker() || self.is_cleanup_paused() {
                    return Ok(());
                }
                let names = collect::some_names(&*self.bucket, &folder).await?;
                if names.is_empty() {
                    break;
                }
                emptied.remove(&tier);
                self.delete_as_owner(names).await?;
            }
            let has_stayed_empty = emptied.insert(tier, clock.now_ms()).is_some();
            // A broker that is cut off or paused may still believe that it leads.
            let has_absent_broker = self.broker.metadata.image().data_brokers().any(|broker| broker.fenced);
            if has_stayed_empty && !has_absent_broker {
                self.submit(TierCommand::Purged { topic_id, tier_id }).await?;
            }
        }
        Ok(())
    }
}
