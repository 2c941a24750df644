//! Notices that the cluster was started from old copies of its volumes, which have the owner's token too.
//!
//! The owner keeps raising a counter, first in its metadata and then in the bucket. A cluster that finds a higher one
//! in the bucket has missed a part of that history. It never raises its own again, so no restart can hide this.

use super::Tier;
use ottla_core::controller::TierCommand;
use ottla_core::metadata::record::BucketClaim;
use ottla_tier::TierError;
use ottla_tier::backup::Subject;
use ottla_tier::manifest::Author;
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
    pub(super) async fn age_of(&self, claim: &BucketClaim) -> Result<Age, TierError> {
        let stored = Subject::checkpoints(&claim.root).latest_sequence(&*self.bucket, author(claim)).await?;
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
        let stored = subject.latest_sequence(&*self.bucket, author(&claim)).await?;
        if stored > claim.checkpoint {
            return Err(TierError::unavailable("the bucket has a later checkpoint than the metadata"));
        }
        let checkpoint = claim.checkpoint + 1;
        self.submit(TierCommand::Checkpoint { token: claim.token, checkpoint }).await?;
        subject.store(&*self.bucket, author(&claim), checkpoint, &()).await?;
        self.delete_outdated(&subject).await
    }
}
