//! Passes damage that any replica has met in the bucket on to the leader, which repairs and reports it.
//!
//! Until the leader has checked the object, the damage is only a *suspicion*. No record depends on a suspicion's
//! arrival, because each replica asks the bucket itself before it gives up records.

use super::remote_log::RemoteLog;
use super::{Tier, blocking, within_timeout};
use ottla_bucket::TierError;
use ottla_bucket::manifest::Manifest;
use ottla_replication::replicas::read::CachePriority;
use ottla_types::{Offset, TopicIdPartition};
use std::sync::Arc;

impl RemoteLog {
    /// Shows the damage in the health check.
    pub fn note_damage(&self, offset: Offset, damage: &TierError) {
        let mut status = self.status.lock();
        // After a partial repair, the same offset has another description.
        let is_news =
            |(known, text): &(Offset, TierError)| offset < *known || offset == *known && damage != text;
        if status.unreadable.as_ref().is_none_or(is_news) {
            tracing::error!(replica = %self.replica, error = %damage, "the bucket has lost records");
            status.unreadable = Some((offset, damage.clone()));
        }
    }
}

impl Tier {
    /// Reports damage at `offset` of `manifest`, which must be the latest one.
    pub(super) async fn report_damage(
        &self,
        log: &RemoteLog,
        manifest: &Manifest,
        offset: Offset,
        damage: &TierError,
    ) -> Result<(), TierError> {
        // If the page of the object is the cause, the leader's listing finds the extent of the loss.
        let last_offset = match self.pages(log).object_at(manifest, offset).await {
            Ok(Some(object)) => object.end_offset - 1,
            Ok(None) | Err(_) => offset,
        };
        // This fails if the topic was deleted, together with its objects.
        drop(log.lock()?);
        self.suspect(log, last_offset);
        log.note_damage(offset, damage);
        Ok(())
    }

    /// Reports damage in `manifest`, unless a leader may have removed the object since the manifest was read.
    pub(super) async fn confirm_damage(
        &self,
        log: &RemoteLog,
        manifest: &Manifest,
        offset: Offset,
        damage: &TierError,
    ) -> Result<(), TierError> {
        let latest = self.load_manifest(log).await?;
        let is_replaced = manifest.id_at(offset).is_some_and(|id| latest.id_at(offset) != Some(id));
        if latest.start_offset > manifest.start_offset || latest.author != manifest.author || is_replaced {
            return Err(TierError::Fenced);
        }
        self.report_damage(log, manifest, offset, damage).await
    }

    /// Has the leader check the object that ends with `last_offset`, unless its damage is known.
    pub(super) fn suspect(&self, log: &RemoteLog, last_offset: Offset) {
        // A cluster that only reads its bucket can neither record nor repair a loss.
        if self.rights().owner().is_none() {
            return;
        }
        let mut status = log.status.lock();
        let was_met = status.unreadable.as_ref().is_some_and(|(offset, _)| *offset <= last_offset);
        if !(was_met && last_offset < status.damage_end_offset) {
            status.suspect_offset = status.suspect_offset.max(Some(last_offset));
            self.has_work.notify_one();
        }
    }

    /// Takes over a follower's suspicion.
    pub async fn accept_suspicion(
        self: Arc<Self>,
        id: TopicIdPartition,
        last_offset: Offset,
    ) -> Result<(), TierError> {
        blocking(move || self.suspect_as_leader(id, last_offset)).await
    }

    fn suspect_as_leader(&self, id: TopicIdPartition, last_offset: Offset) -> Result<(), TierError> {
        let not_leading = || TierError::unavailable("the broker does not lead such a tiered partition");
        let replica = self.broker.replicas.get(id).ok_or_else(not_leading)?;
        let state =
            replica.lock_unless_hung().filter(|state| state.leader().is_ok()).ok_or_else(not_leading)?;
        let local = state.log().map_err(TierError::unavailable)?;
        let log = self.current_log(&replica, &state, &local).ok_or_else(not_leading)?;
        let is_in_log = (local.log_start_offset()..local.log_end_offset()).contains(&last_offset);
        drop(local);
        drop(state);
        if is_in_log {
            self.suspect(&log, last_offset);
        }
        Ok(())
    }

    /// Hands a follower's suspicion to its leader.
    pub(super) async fn tell_leader(&self, log: &RemoteLog) -> Result<(), TierError> {
        let Some(last_offset) = log.status.lock().suspect_offset else { return Ok(()) };
        let id = log.replica.id;
        let leader = self.broker.metadata.image().partition(id).ok_or(TierError::Fenced)?.leader;
        if leader.is_none() {
            return Err(TierError::unavailable("the partition has no leader"));
        }
        let admin = within_timeout(self.own_cluster()).await?;
        within_timeout(admin.report_bucket_damage(leader.0, id, last_offset)).await?;
        log.status.lock().suspect_offset.take_if(|offset| *offset == last_offset);
        Ok(())
    }

    /// Forgets damage that was repaired, or whose records were deleted.
    pub(super) async fn check_damage(&self, log: &Arc<RemoteLog>) -> Result<(), TierError> {
        let Some((offset, _)) = log.status.lock().unreadable.clone() else { return Ok(()) };
        if log.with_log(|_, local| local.log_start_offset())? > offset
            || self.object_at(log, offset, CachePriority::Normal).await.is_ok()
        {
            let mut status = log.status.lock();
            status.unreadable.take_if(|(known, _)| *known == offset);
            // The collection may have found the same damage.
            status.next_collection_ms = 0;
        }
        Ok(())
    }
}
