//! Sets a follower's log aside before the follower restarts it, unless the bucket has all of its records.
//!
//! The end of a loss does not show that. The loss may have been repaired while the follower was away, and during an
//! audit it covers intact objects too. The follower therefore downloads the objects in question. Of the objects with
//! its later records, it only confirms that they exist.

use super::remote_log::RemoteLog;
use super::{Tier, blocking};
use ottla_bucket::TierError;
use ottla_bucket::manifest::Manifest;
use ottla_storage::StagedStray;
use ottla_types::Offset;
use std::ops::Range;
use std::sync::Arc;

impl Tier {
    /// Copies the log if the bucket lacks one of its records. `doubtful` reaches from the log start offset to the end
    /// of the reported loss.
    pub(super) async fn stage_last_copies(
        &self,
        log: &Arc<RemoteLog>,
        manifest: &Manifest,
        doubtful: Range<Offset>,
    ) -> Result<Option<StagedStray>, TierError> {
        let local = log.with_log(|_, local| local.local_start_offset()..local.log_end_offset())?;
        let start_offset = local.start.max(doubtful.start);
        let end_offset = local.end.min(doubtful.end);
        let is_in_bucket = self.has_intact_objects(log, manifest, start_offset..end_offset).await?
            && self.find_missing(log, start_offset.max(end_offset)..local.end).await?.is_none();
        if is_in_bucket {
            return Ok(None);
        }
        let log = log.clone();
        blocking(move || stage_stray(&log, local.start).map(Some)).await
    }

    /// Begins with the newest object, because a real loss ends with a lost one. An attempt after a failure begins there
    /// again, because the bucket may have returned from the failure without that object.
    async fn has_intact_objects(
        &self,
        log: &RemoteLog,
        manifest: &Manifest,
        offsets: Range<Offset>,
    ) -> Result<bool, TierError> {
        let mut intact_from = offsets.end;
        while offsets.start < intact_from {
            match self.verify_object_at(log, manifest, intact_from - 1).await? {
                Some(base_offset) => intact_from = base_offset,
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Returns the base offset of the object, or `None` if no intact object has `offset`.
    async fn verify_object_at(
        &self,
        log: &RemoteLog,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<Option<Offset>, TierError> {
        let verify = async {
            let Some(object) = self.pages(log).object_at(manifest, offset).await? else { return Ok(None) };
            self.verify_object(log, &object).await?;
            Ok(Some(object.base_offset))
        };
        match verify.await {
            Err(damage @ TierError::Damaged(_)) => {
                self.confirm_damage(log, manifest, offset, &damage).await?;
                Ok(None)
            }
            verified => verified,
        }
    }
}

/// Copies the records from `offset` on. Blocks.
pub(super) fn stage_stray(log: &RemoteLog, offset: Offset) -> Result<StagedStray, TierError> {
    let plan = log.with_log(|_, local| local.set_aside_plan(offset))?.map_err(TierError::unavailable)?;
    plan.run().map_err(TierError::unavailable)
}
