//! Writes again what the bucket has lost and the leader still has.

use super::{Duties, Leader};
use crate::within_timeout;
use ottla_bucket::TierError;
use ottla_bucket::collect::Loss;
use ottla_bucket::manifest::{Entry, Manifest};
use ottla_metadata::record::FolderKind;
use ottla_types::{BrokerId, Offset};

impl Leader<'_> {
    /// Runs if the writer's manifest is not the latest in the bucket. Usually, a later leader is the cause.
    pub(super) async fn repair_manifest(&mut self) -> Result<(), TierError> {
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

    /// Deals with the `loss` that a listing has found, and with the objects that exist but cannot be read. The object
    /// with `suspect_offset` may be one of those.
    pub(super) async fn repair(
        &mut self,
        mut loss: Loss,
        suspect_offset: Option<Offset>,
        duties: Duties,
    ) -> Result<(), TierError> {
        let mut manifest = Manifest::clone(&*self.manifest()?);
        let recorded = self.check_recorded_damage(&mut manifest, loss.end_offset).await?;
        // What is put back in the place of a missing object may be damaged.
        if loss.end_offset > 0 {
            let last_missing = self.object_at(loss.end_offset - 1).await?;
            manifest.note_damaged(last_missing.map_or(loss.end_offset - 1, |object| object.base_offset));
        }
        let met = self.met_damage(suspect_offset, recorded).await?;
        for damaged in recorded.into_iter().chain(met) {
            manifest.note_damaged(damaged.base_offset);
            loss.end_offset = loss.end_offset.max(damaged.end_offset);
            if !loss.repairable.contains(&damaged) {
                loss.repairable.push(damaged);
            }
        }
        if manifest != *self.manifest()? {
            self.commit(manifest).await?;
        }
        let keeper = self.find_keeper(loss.end_offset).await;
        {
            let mut status = self.log.status.lock();
            status.is_in_doubt = false;
            status.suspect_offset.take_if(|offset| Some(*offset) == suspect_offset);
            status.damage_end_offset = loss.end_offset;
            status.keeper = keeper;
        }
        if duties.may_upload && !loss.repairable.is_empty() && self.is_compacted_copy()? {
            return self.rewrite().await;
        }
        if duties.may_upload {
            for lost in loss.repairable {
                self.repair_entry(lost).await?;
            }
        }
        Ok(())
    }

    /// The follower with the longest log, if it has a record below `end_offset` and this leader has none. This is only
    /// advice, so it leaves out a follower that does not answer.
    async fn find_keeper(&self, end_offset: Offset) -> Option<BrokerId> {
        let own = self.log.local().ok()?;
        if end_offset <= own.start_offset || own.local_start_offset < end_offset {
            return None;
        }
        let id = self.log.replica.id;
        let image = self.tier.broker.metadata.image();
        // No replica has ever had the records that a restore or an undeletion has left in the bucket.
        if image.folder_of(id.topic_id)?.kind() == FolderKind::RestoredCopy {
            return None;
        }
        let mut followers = image.partition(id)?.replicas.to_vec();
        followers.retain(|replica| *replica != self.tier.broker.config.node_id && image.is_active(*replica));
        drop(image);
        let admin = within_timeout(self.tier.own_cluster()).await.ok()?;
        let mut starts = Vec::new();
        for follower in followers {
            let logs = within_timeout(admin.local_starts(follower.0, &self.log.replica.topic)).await;
            let log = logs.into_iter().flatten().find(|log| log.partition == id.partition);
            starts.extend(log.map(|log| (log.local_start_offset, follower)));
        }
        starts.into_iter().min().filter(|(offset, _)| *offset < end_offset).map(|(_, follower)| follower)
    }

    /// Returns the last of the damaged objects in `manifest` that is still damaged, and removes the later ones.
    /// Those before `missing_end_offset` can wait, because the listing reports a loss that includes them.
    async fn check_recorded_damage(
        &self,
        manifest: &mut Manifest,
        missing_end_offset: Offset,
    ) -> Result<Option<Entry>, TierError> {
        while let Some(offset) = manifest.last_damaged_offset().filter(|offset| *offset >= missing_end_offset)
        {
            if let Some(object) = self.tier.pages(self.log).object_at(manifest, offset).await?
                && self.is_damaged(&object).await?
            {
                return Ok(Some(object));
            }
            manifest.forget_last_damaged();
        }
        Ok(None)
    }

    /// The object that a read has found damaged. Also the suspect one, unless it is `known` or turns out to be intact.
    async fn met_damage(
        &self,
        suspect_offset: Option<Offset>,
        known: Option<Entry>,
    ) -> Result<Vec<Entry>, TierError> {
        let mut damaged = Vec::new();
        if let Some(offset) = suspect_offset
            && let Some(suspect) = self.object_at(offset).await?
            && Some(suspect) != known
            && self.is_damaged(&suspect).await?
        {
            damaged.push(suspect);
        }
        let unreadable_offset = self.log.status.lock().unreadable.as_ref().map(|(offset, _)| *offset);
        if let Some(offset) = unreadable_offset {
            damaged.extend(self.object_at(offset).await?);
        }
        Ok(damaged)
    }

    /// Downloads `object`, and shows any damage in the health check.
    async fn is_damaged(&self, object: &Entry) -> Result<bool, TierError> {
        let _verifying = self.tier.verifications.acquire().await;
        match self.log.folder.download(object).finish().await {
            Err(damage @ TierError::Damaged(_)) => {
                self.log.note_damage(object.base_offset.max(self.manifest()?.start_offset), &damage);
                Ok(true)
            }
            verified => verified.map(|_| false),
        }
    }

    /// Returns `None` within a damaged page, which the listing reports.
    async fn object_at(&self, offset: Offset) -> Result<Option<Entry>, TierError> {
        match self.tier.pages(self.log).object_at(&*self.manifest()?, offset).await {
            Err(TierError::Damaged(_)) => Ok(None),
            found => found,
        }
    }

    /// Saves as much of `lost` as the leader has.
    async fn repair_entry(&mut self, lost: Entry) -> Result<(), TierError> {
        let mut manifest = Manifest::clone(&*self.manifest()?);
        if !manifest.has_room_for_repairs() {
            return Ok(());
        }
        let pages = self.tier.pages(self.log);
        let copies = match pages.cached_children(&lost) {
            Some(children) => Some(children.to_vec()),
            None => self.tier.upload_again(self.log, &manifest, &lost).await?,
        };
        let Some(copies) = copies else { return Ok(()) };
        // After a partial repair, the first entry is what remains lost.
        let still_lost = copies.first().filter(|first| first.id == lost.id);
        let offsets = still_lost.map_or(lost.base_offset, |first| first.end_offset)..lost.end_offset;
        manifest.replace(&lost, copies, pages).await?;
        self.commit(manifest).await?;
        tracing::warn!(replica = %self.log.replica, ?offsets, "records that the bucket had lost were uploaded again");
        self.log.status.lock().unreadable.take_if(|(offset, _)| offsets.contains(offset));
        self.collect_again();
        Ok(())
    }
}
