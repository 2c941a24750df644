//! Applies [the rule for giving up records](ottla_bucket::confirmation) to the log of a replica.

use super::Tier;
use super::remote_log::RemoteLog;
use ottla_bucket::TierError;
use ottla_bucket::confirmation::{self, Fate};
use ottla_bucket::manifest::Manifest;
use ottla_types::Offset;
use std::ops::Range;

impl Tier {
    /// Asks the bucket for the replica's records at `offsets`, and has the leader check any that it lacks.
    pub(super) async fn fate_of(&self, log: &RemoteLog, offsets: Range<Offset>) -> Fate {
        if offsets.is_empty() {
            return Fate::Delete;
        }
        let latest = async { self.own_part(log, Manifest::load(&log.folder).await?).await }.await;
        let fate = match log.local() {
            Ok(local) => confirmation::fate(&log.folder, latest, &local.history, offsets).await,
            Err(error) => return Fate::Wait(error),
        };
        if let Fate::Keep(missing) = &fate {
            // The topic may have been deleted, together with its objects.
            if let Err(error) = log.lock() {
                return Fate::Wait(error);
            }
            tracing::warn!(replica = %log.replica, error = %missing.damage, "keeping records that the bucket lacks");
            self.suspect(log, missing.last_offset);
        }
        fate
    }

    /// For a log that has to be emptied. True if it must be set aside first.
    pub(super) async fn has_last_copies(
        &self,
        log: &RemoteLog,
        offsets: Range<Offset>,
    ) -> Result<bool, TierError> {
        match self.fate_of(log, offsets).await {
            Fate::Delete => Ok(false),
            Fate::Keep(_) => Ok(true),
            Fate::Wait(error) => Err(error),
        }
    }
}
