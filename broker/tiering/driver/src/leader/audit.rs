//! Runs the [audit](ottla_bucket::audit) of the objects whose records some replica has kept.

use super::Leader;
use crate::{Tier, blocking, within_timeout};
use ottla_bucket::TierError;
use ottla_bucket::audit::Scope;
use ottla_bucket::manifest::{Entry, Manifest};
use ottla_replication::replicas::remote::first_record_offset;
use ottla_types::{Offset, TopicIdPartition};

/// After this many downloads, the audit writes a manifest and gives way to uploads.
const OBJECTS_PER_STEP: usize = 16;

enum Outcome {
    Unfinished,
    Complete,
    Damaged(Entry),
    /// A page is damaged, which the next collection deals with.
    Blocked,
}

impl Leader<'_> {
    /// Takes the next step, if an audit is due.
    pub(super) async fn audit(&mut self, may_upload: bool) -> Result<(), TierError> {
        let Some(due) = self.log.status.lock().audit else { return Ok(()) };
        let stored = self.manifest()?;
        // If it is unknown what a replica has, it may have every record.
        let first_local_offset = self.first_local_offset().await.unwrap_or(stored.start_offset);
        let scope = Scope { first_local_offset, known_end_offset: due.known_end_offset };
        let mut manifest = Manifest::clone(&stored);
        let outcome = self.audit_objects(&mut manifest, scope).await?;
        if manifest != *stored {
            self.commit(manifest).await?;
        }
        let continues = match outcome {
            Outcome::Unfinished => true,
            Outcome::Damaged(object) => may_upload && self.repair_entry(object).await?,
            Outcome::Complete | Outcome::Blocked => false,
        };
        if !continues {
            self.log.status.lock().audit = None;
        }
        Ok(())
    }

    async fn audit_objects(&self, manifest: &mut Manifest, scope: Scope) -> Result<Outcome, TierError> {
        for _ in 0..OBJECTS_PER_STEP {
            let Some(offset) = manifest.next_to_audit(scope) else {
                manifest.end_audit(scope);
                return Ok(Outcome::Complete);
            };
            let Some(object) = self.object_at(offset).await? else { return Ok(Outcome::Blocked) };
            if self.is_damaged(&object).await? {
                // The bucket may refuse the next manifest.
                self.log.report_loss(object.end_offset)?;
                manifest.fail_audit(&object);
                return Ok(Outcome::Damaged(object));
            }
            manifest.pass_audit(&object);
        }
        Ok(Outcome::Unfinished)
    }

    /// The lowest offset that any replica has on its disk, or [`Offset::MAX`] if none has a record.
    async fn first_local_offset(&self) -> Result<Offset, TierError> {
        let broker = &self.tier.broker;
        let id = self.log.replica.id;
        let image = broker.metadata.image();
        let mut followers = image.partition(id).ok_or(TierError::Fenced)?.replicas.to_vec();
        followers.retain(|replica| *replica != broker.config.node_id);
        if followers.iter().any(|follower| !image.is_active(*follower)) {
            return Err(TierError::unavailable("a replica is offline"));
        }
        let mut lowest = self.log.with_log(|_, local| first_record_offset(local))?.unwrap_or(Offset::MAX);
        if followers.is_empty() {
            return Ok(lowest);
        }
        let admin = within_timeout(self.tier.own_cluster()).await?;
        for follower in followers {
            let offset = within_timeout(admin.first_local_offset(follower.0, id)).await?;
            lowest = lowest.min(offset.unwrap_or(Offset::MAX));
        }
        Ok(lowest)
    }
}

impl Tier {
    /// Answers a leader's audit. Returns `None` if the replica has no record on its disk.
    pub async fn first_local_offset(&self, id: TopicIdPartition) -> Result<Option<Offset>, TierError> {
        let replica = self.broker.replicas.get(id);
        let replica = replica.ok_or_else(|| TierError::unavailable("the broker has no such replica"))?;
        blocking(move || {
            let state = replica
                .lock_unless_hung()
                .ok_or_else(|| TierError::unavailable("the log directory hangs"))?;
            let log = state.log().map_err(TierError::unavailable)?;
            Ok(first_record_offset(&log))
        })
        .await
    }
}
