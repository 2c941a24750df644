//! Notices that the cluster was started from old copies of its volumes, which have the owner's token too.
//!
//! The owner keeps raising a counter, first in its metadata and then in the bucket. A cluster that finds a higher one
//! in the bucket has missed a part of that history. It never raises its own again, so no restart can hide this.

use super::access::Rights;
use super::{MAX_RETRY_PAUSE_MS, Tier};
use ottla_bucket::TierError;
use ottla_bucket::backup::Subject;
use ottla_bucket::manifest::Author;
use ottla_controller::TierCommand;
use ottla_metadata::record::BucketClaim;
use std::time::Duration;

const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Age {
    Current,
    Outdated,
    /// The broker's metadata is behind the bucket, but may also be behind the controller.
    Unknown,
}

const fn author(claim: &BucketClaim) -> Author {
    Author { owner: claim.number, leader_epoch: 0 }
}

impl Tier {
    /// Fails for a while after a [rollback](super::rollback) of the bucket.
    async fn stored_checkpoint(&self, claim: &BucketClaim) -> Result<u64, TierError> {
        let expected = self.access.lock().checkpoints.expected(claim.token);
        let stored = Subject::checkpoints(&claim.root).latest_sequence(&*self.bucket, author(claim)).await?;
        let now_ms = self.broker.clock.now_ms();
        let mut access = self.access.lock();
        if stored < expected {
            let wait_ms = 2 * self.settings.check_interval_ms() + MAX_RETRY_PAUSE_MS;
            access.checkpoints.note_rollback(claim.token, stored, now_ms + wait_ms);
        } else {
            access.checkpoints.note(claim.token, stored);
        }
        if !access.checkpoints.is_doubted(now_ms) {
            return Ok(stored);
        }
        drop(access);
        self.set_rights(Rights::Unknown);
        Err(TierError::unavailable(
            "the bucket has gone back in time; the leaders will check their objects within three minutes",
        ))
    }

    pub(super) async fn age_of(&self, claim: &BucketClaim) -> Result<Age, TierError> {
        let stored = self.stored_checkpoint(claim).await?;
        if stored <= claim.checkpoint {
            return Ok(Age::Current);
        }
        let is_confirmed = self.broker.metadata.confirm(CONFIRM_TIMEOUT).await;
        let image = self.broker.metadata.image();
        Ok(match image.bucket_claim().filter(|latest| latest.token == claim.token) {
            Some(latest) if stored <= latest.checkpoint => Age::Current,
            Some(_) if is_confirmed => Age::Outdated,
            _ => Age::Unknown,
        })
    }

    pub(super) async fn raise_checkpoint(&self) -> Result<(), TierError> {
        let Some(claim) = self.broker.metadata.image().valid_bucket_claim().cloned() else { return Ok(()) };
        let subject = Subject::checkpoints(&claim.root);
        let stored = self.stored_checkpoint(&claim).await?;
        if stored > claim.checkpoint {
            return Err(TierError::unavailable("the bucket has a later checkpoint than the metadata"));
        }
        let checkpoint = claim.checkpoint + 1;
        self.submit(TierCommand::Checkpoint { token: claim.token, checkpoint }).await?;
        subject.store(&*self.bucket, author(&claim), checkpoint, &()).await?;
        self.access.lock().checkpoints.note(claim.token, checkpoint);
        self.delete_outdated(&subject).await
    }
}
