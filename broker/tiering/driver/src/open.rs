//! A new leader's first step, which decides what of the bucket belongs to its log.

use super::fork::local_header;
use super::leader::{publish, raise_log_start};
use super::remote_log::RemoteLog;
use super::{Tier, blocking};
use ottla_bucket::TierError;
use ottla_bucket::manifest::{Author, Manifest};
use ottla_bucket::reconcile::{self, LocalLog};
use ottla_bucket::writer::Writer;
use ottla_replication::replicas::partition::ReplicaState;
use ottla_storage::{Log, LogError};
use ottla_types::{Offset, fail_point};
use std::sync::Arc;

impl Tier {
    /// Makes the log and the manifest agree. An owner also fences the earlier leaders, and gets a writer.
    pub(super) async fn open(
        &self,
        log: &Arc<RemoteLog>,
        mut manifest: Manifest,
        owner: Option<u32>,
    ) -> Result<Option<Writer>, TierError> {
        let clock = self.broker.clock;
        let is_deposed = owner.is_some_and(|owner| manifest.author > log.author(owner));
        fail_point!("tier-ignores-fencing", let is_deposed = false);
        if is_deposed {
            return Err(TierError::Fenced);
        }
        let local = log.local()?;
        let matching_end = self.matching_end(log, &manifest, &local).await?;
        let foreign = reconcile::foreign_offsets(&manifest, &local, matching_end);
        let is_same_owner = owner == Some(manifest.author.owner);
        let cut = self.cut_of(log, &manifest);
        let mut start_offset =
            reconcile::fit(&mut manifest, &local, matching_end, is_same_owner, self.pages(log)).await?;
        if self.is_copy(log) {
            // The bucket keeps deleted records for a while.
            start_offset = start_offset.max(local.local_start_offset);
        }
        if let Some(cut) = cut {
            // The later footers have outcomes that the restore has overruled, so those records are uploaded again.
            let end_offset = cut.stable_offset().max(local.local_start_offset).max(manifest.start_offset);
            manifest.truncate_to(end_offset, self.pages(log)).await?;
            // The collection is then due, and deletes the objects outside of the moment.
            manifest.collected_at = 0;
        }
        attach(log.clone(), &manifest, local.clone(), start_offset).await?;
        raise_log_start(log, start_offset).await?;
        let is_forced = self.is_forced_over(log, &manifest, owner);
        // Otherwise an administrator may still put a lost manifest back.
        if let Some(owner) = owner.filter(|_| is_forced)
            && reconcile::gap(&manifest, start_offset, local.local_start_offset).is_some()
        {
            let next = local_header(log.clone(), local.local_start_offset).await?;
            let now = clock.wall_ms();
            let timestamp = next.map(|header| header.max_timestamp).filter(|time| (0..now).contains(time));
            reconcile::bridge_gap(
                &mut manifest,
                &local,
                log.author(owner),
                rand::random(),
                timestamp.unwrap_or(now),
            );
        }
        reconcile::check_coverage(&manifest, start_offset, local.local_start_offset)?;

        let Some(owner) = owner else {
            // An owner finds this out with its claim. A restored partition would otherwise pass for an empty one.
            manifest.check_none_lost(&log.folder).await?;
            log.set_view(Arc::new(manifest));
            log.status.lock().is_open = true;
            return Ok(None);
        };
        let may_remove = is_forced || is_same_owner && follows_unclean_election(log, manifest.author)?;
        if let Some(offsets) = &foreign
            && !may_remove
        {
            log.set_view(Arc::new(manifest));
            return Err(TierError::Diverged(offsets.clone()));
        }
        if manifest.number == 0 && manifest.entries.is_empty() {
            manifest.collected_at = clock.wall_ms();
        }
        let writer = Writer::claim(&log.folder, &manifest, log.author(owner), || clock.now_ms()).await?;
        if let Some(offsets) = foreign {
            tracing::warn!(replica = %log.replica, ?offsets, "dropped records from the bucket that the leader's log does not have");
        }
        publish(log, writer.manifest())?;
        log.status.lock().is_open = true;
        Ok(Some(writer))
    }

    /// True if an administrator has agreed that this owner's logs overrule `manifest`.
    fn is_forced_over(&self, log: &RemoteLog, manifest: &Manifest, owner: Option<u32>) -> bool {
        // An empty folder has no author. The agreement does not cover one that was lost after the takeover.
        let written_owner = log.status.lock().written.as_ref().map_or(0, |written| written.author.owner);
        let last_owner =
            if manifest.number == 0 { log.first_claim.max(written_owner) } else { manifest.author.owner };
        let image = self.broker.metadata.image();
        let claim = image.valid_bucket_claim().filter(|claim| Some(claim.number) == owner);
        claim.is_some_and(|claim| claim.is_forced && last_owner < claim.number)
    }
}

/// The bucket has only committed records. A leader can rightly lack some after an unclean election, here or at the
/// source of a mirror. Otherwise they belong to another history, which only an administrator may give up.
fn follows_unclean_election(log: &RemoteLog, author: Author) -> Result<bool, TierError> {
    log.with_log(|state, local| {
        let was_mirrored = local.writable_epoch().is_some_and(|epoch| author.leader_epoch < epoch.0);
        state.tier.must_resume || state.mirrored.is_some() || was_mirrored
    })
}

async fn attach(
    log: Arc<RemoteLog>,
    manifest: &Manifest,
    compared: LocalLog,
    start_offset: Offset,
) -> Result<(), TierError> {
    let epochs = manifest.history().epochs;
    blocking(move || {
        let record = |_: &ReplicaState, local: &mut Log| {
            if !compared.is_attached {
                // DeleteRecords or retention may have run since the comparison.
                let has_moved = local.log_start_offset() != compared.start_offset;
                local.attach_tier(log.stamp.tier_id, if has_moved { Offset::MAX } else { start_offset })?;
            }
            local.add_remote_epochs(&epochs);
            Ok::<(), LogError>(())
        };
        log.with_log(record)?.map_err(TierError::unavailable)
    })
    .await
}
