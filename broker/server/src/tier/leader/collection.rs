//! The leader's daily comparison of the bucket with its manifest.
//!
//! It deletes what the manifest does not list. It also writes again what the bucket has lost and the leader still has,
//! because the replicas would otherwise delete the last copies of those records.

use super::{Duties, Leader};
use ottla_tier::TierError;
use ottla_tier::collect::{self, Inventory, MAX_NAMES};
use ottla_tier::manifest::{Entry, Manifest};
use ottla_types::TimestampMs;

/// A collection that has failed or found damage is repeated after this time.
const RETRY_MS: u64 = 600_000;
/// With this time in its manifest, every further leader of a partition begins with a collection.
const NEVER: TimestampMs = 0;

impl Leader<'_> {
    pub(super) async fn collect(&mut self, duties: Duties) -> Result<(), TierError> {
        let now = self.tier.broker.clock.now();
        let interval_ms = self.tier.settings.collection_interval_ms;
        let is_due = now.wall_ms.abs_diff(self.manifest()?.collected_at) >= interval_ms;
        {
            let mut status = self.log.status.lock();
            // If a read has met damage, the bucket may have lost more.
            let is_wanted = is_due || status.unreadable.is_some();
            if !is_wanted || now.now_ms < status.next_collection_ms {
                return Ok(());
            }
            status.next_collection_ms = now.now_ms + interval_ms.min(RETRY_MS);
        }
        let inventory = match self.take_inventory().await {
            Err(TierError::Fenced) => return self.repair_manifest().await,
            inventory => inventory?,
        };
        self.log.status.lock().missing.clone_from(&inventory.damage);
        if let Some(error) = &inventory.damage {
            tracing::error!(replica = %self.log.replica, %error, "the bucket has lost records");
            self.set_collected_at(NEVER).await?;
        }
        if duties.may_upload {
            self.repair_objects(inventory.repairable).await.inspect_err(|_| self.collect_again())?;
        }
        if inventory.damage.is_some() {
            return Ok(());
        }
        if !self.tier.is_cleanup_paused() {
            let has_more = inventory.garbage.len() == MAX_NAMES;
            self.tier.delete_as_owner(inventory.garbage).await?;
            if has_more {
                self.collect_again();
                return Ok(());
            }
        }
        self.set_collected_at(now.wall_ms).await
    }

    /// Lets an unfinished collection continue in the next round.
    pub(super) fn collect_again(&self) {
        self.log.status.lock().next_collection_ms = 0;
    }

    async fn take_inventory(&self) -> Result<Inventory, TierError> {
        let writer = self.writer.as_ref().ok_or(TierError::Fenced)?;
        // The first object can begin below the log start offset, and nobody needs that part of it.
        let local_offset = self
            .log
            .with_log(|_, local| if local.has_remote_records() { local.local_start_offset() } else { 0 })?;
        match collect::inventory(writer, local_offset, self.tier.pages(self.log)).await {
            Err(damage @ TierError::Damaged(_)) => {
                Ok(Inventory { damage: Some(damage), ..Inventory::default() })
            }
            inventory => inventory,
        }
    }

    async fn set_collected_at(&mut self, time: TimestampMs) -> Result<(), TierError> {
        let mut manifest = Manifest::clone(&*self.manifest()?);
        if manifest.collected_at == time {
            return Ok(());
        }
        manifest.collected_at = time;
        self.commit(manifest).await
    }

    /// Runs if the writer's manifest is not the latest in the bucket. Usually, a later leader is the cause.
    async fn repair_manifest(&mut self) -> Result<(), TierError> {
        if !self.writer.as_ref().ok_or(TierError::Fenced)?.is_lost().await? {
            return Err(TierError::Fenced);
        }
        // A later owner may have deleted the topic.
        self.tier.check_ownership().await?;
        self.commit(Manifest::clone(&*self.manifest()?)).await?;
        tracing::warn!(replica = %self.log.replica, "the bucket had lost the latest manifest, which was written again");
        self.collect_again();
        Ok(())
    }

    /// Repairs the `missing` objects, and one that exists but could not be read.
    async fn repair_objects(&mut self, missing: Vec<Entry>) -> Result<(), TierError> {
        for lost in missing {
            self.repair_object(lost).await?;
        }
        let Some((offset, _)) = self.log.status.lock().unreadable.clone() else { return Ok(()) };
        match self.tier.pages(self.log).object_at(&*self.manifest()?, offset).await {
            Ok(Some(lost)) => self.repair_object(lost).await,
            // The damage is in a page or a manifest, and stays reported.
            Ok(None) | Err(TierError::Damaged(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn repair_object(&mut self, lost: Entry) -> Result<(), TierError> {
        let mut manifest = Manifest::clone(&*self.manifest()?);
        if !manifest.has_room_for_repairs() {
            return Ok(());
        }
        let Some(copies) = self.tier.upload_again(self.log, &manifest, &lost).await? else { return Ok(()) };
        manifest.replace(&lost, copies, self.tier.pages(self.log)).await?;
        self.commit(manifest).await?;
        let offsets = lost.base_offset..lost.end_offset;
        tracing::warn!(replica = %self.log.replica, ?offsets, "records that the bucket had lost were uploaded again");
        self.log.status.lock().unreadable.take_if(|(offset, _)| offsets.contains(offset));
        self.collect_again();
        Ok(())
    }
}
