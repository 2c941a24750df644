//! The leader's daily comparison of the bucket with its manifest.
//!
//! It deletes what the manifest does not list, and has the losses of the bucket repaired.

use super::{Duties, Leader};
use ottla_bucket::TierError;
use ottla_bucket::collect::{self, Inventory, MAX_NAMES};
use ottla_bucket::manifest::Manifest;

/// A collection that has failed or found damage is repeated after this time.
const RETRY_MS: u64 = 600_000;

impl Leader<'_> {
    pub(super) async fn collect(&mut self, duties: Duties) -> Result<(), TierError> {
        let now = self.tier.broker.clock.now();
        let interval_ms = self.tier.settings.collection_interval_ms;
        let stored = self.manifest()?;
        let is_due = now.wall_ms.abs_diff(stored.collected_at) >= interval_ms;
        let has_recorded_damage = !stored.damaged_offsets.is_empty();
        let suspect_offset = {
            let mut status = self.log.status.lock();
            // If a read has met damage, the bucket may have lost more.
            let has_damage = status.unreadable.is_some() || status.is_in_doubt || has_recorded_damage;
            if status.awaits_uploads && duties.may_upload {
                status.next_collection_ms = 0;
            }
            status.awaits_uploads = has_damage && !duties.may_upload;
            let is_scheduled = (is_due || has_damage) && now.now_ms >= status.next_collection_ms;
            if !is_scheduled && status.suspect_offset.is_none() {
                return Ok(());
            }
            status.next_collection_ms = now.now_ms + interval_ms.min(RETRY_MS);
            status.suspect_offset
        };
        let Inventory { garbage, loss } = match self.take_inventory().await {
            Err(TierError::Fenced) => return self.repair_manifest().await,
            inventory => inventory?,
        };
        self.log.status.lock().missing.clone_from(&loss.damage);
        if let Some(error) = &loss.damage {
            tracing::error!(replica = %self.log.replica, %error, "the bucket has lost records");
        }
        let is_complete = loss.damage.is_none();
        self.repair(loss, suspect_offset, duties).await.inspect_err(|_| self.collect_again())?;
        if !is_complete {
            return Ok(());
        }
        self.tier.try_oldest_object(self.log, &*self.manifest()?).await;
        if !self.tier.is_cleanup_paused() {
            let has_more = garbage.len() == MAX_NAMES;
            self.tier.delete_as_owner(garbage).await?;
            if has_more {
                self.collect_again();
                return Ok(());
            }
        } else if !garbage.is_empty() {
            return Ok(());
        }
        let mut manifest = Manifest::clone(&*self.manifest()?);
        manifest.collected_at = now.wall_ms;
        self.commit(manifest).await
    }

    /// Lets an unfinished collection continue in the next round.
    pub(super) fn collect_again(&self) {
        self.log.status.lock().next_collection_ms = 0;
    }

    async fn take_inventory(&self) -> Result<Inventory, TierError> {
        let writer = self.writer.as_ref().ok_or(TierError::Fenced)?;
        let local_offset = self.log.with_log(|_, local| local.local_start_offset())?;
        collect::inventory(writer, local_offset, self.tier.pages(self.log)).await
    }
}
