//! Makes the cluster the owner of its folder, and finds out beforehand which records that would cost.
//!
//! The comparison cannot exclude a later upload. That is safe, because leaders remove no records of an earlier owner
//! unless the takeover was forced.

use super::Tier;
use super::checkpoints::Age;
use super::manifests::{CONCURRENT_REQUESTS, unknown_partition, untiered_folders};
use futures::{StreamExt, TryStreamExt, future, stream};
use ottla_bucket::owner::{self, Standing};
use ottla_bucket::roll_call::{PATIENCE_MS, RollCall};
use ottla_bucket::{TierError, reconcile};
use ottla_client::ClientError;
use ottla_controller::TierCommand;
use ottla_metadata::Image;
use ottla_metadata::diagnostics::Examples;
use ottla_metadata::record::BucketClaim;
use ottla_replication::replicas::Partition;
use ottla_types::Offset;
use ottla_types::tier::TakeOverPreview;
use std::sync::Arc;

fn claim_of(image: &Image) -> Result<&BucketClaim, TierError> {
    image
        .bucket_claim()
        .ok_or_else(|| TierError::unavailable("the cluster has never had a topic in the bucket"))
}

impl Tier {
    pub async fn take_over(&self, is_forced: bool) -> Result<(), TierError> {
        let earlier = claim_of(&self.broker.metadata.image())?.clone();
        // This precedes the comparison, so that a cluster which takes over meanwhile makes the claim fail.
        let latest = owner::latest(&*self.bucket, &earlier.root).await?;
        if !is_forced {
            let preview = self.preview_take_over().await?;
            if let Some(loss) = preview.loss {
                return Err(TierError::Unavailable(format!(
                    "{loss}. Restore a new cluster to keep what the bucket has, or run \
                     `ottla cluster take-over --execute --force` to accept the loss"
                )));
            }
            if preview.is_owner {
                return Ok(());
            }
            self.probe().await?;
            // The comparison has found any owner that uploads, so the reports would add nothing.
            let call = RollCall::begin(&*self.bucket, &earlier.root, Vec::new()).await?;
            if self.await_answer(&call, PATIENCE_MS).await? {
                return Err(TierError::unavailable(
                    "the cluster that owns the bucket is still running. Stop it, or run \
                     `ottla cluster take-over --execute --force` to take the bucket from it",
                ));
            }
        }
        self.probe().await?;
        // If the bucket has lost its owners, the numbers must still exceed those in the manifests.
        let number = latest.max(earlier.number.saturating_sub((!earlier.is_confirmed).into())) + 1;
        self.submit(TierCommand::Claim { number, is_forced }).await?;
        let claim =
            self.broker.metadata.image().valid_bucket_claim().filter(|claim| claim.number == number).cloned();
        match claim {
            Some(claim) if self.confirm_claim(&claim).await? == Standing::Owner => Ok(()),
            _ => Err(TierError::unavailable("another cluster has taken over at the same time")),
        }
    }

    pub async fn preview_take_over(&self) -> Result<TakeOverPreview, TierError> {
        let image = self.broker.metadata.image();
        let claim = claim_of(&image)?;
        // A drill has the number 0, which is absent.
        let standing = owner::standing(&*self.bucket, &claim.root, claim.number, claim.token).await?;
        let mut losses = Vec::new();
        let latest = owner::latest(&*self.bucket, &claim.root).await?;
        if standing == Standing::Superseded || standing == Standing::Absent && image.is_rival_owner(latest) {
            losses.push("another cluster has become the owner, and its uploads may be removed".to_owned());
        }
        let is_owner = standing == Standing::Owner
            && image.valid_bucket_claim().is_some()
            && self.age_of(claim).await? == Age::Current;
        losses.extend(match self.compare_led_partitions().await? {
            None => self.compare_at_other_brokers(&image).await.map_err(TierError::unavailable)?,
            found => found,
        });
        if !is_owner {
            losses.extend(self.compare_topics(&image).await?);
        }
        Ok(TakeOverPreview { is_owner, loss: joined(losses) })
    }

    /// The new owner would empty the folders that it has retired. Its backups would lead no restore to unknown ones.
    async fn compare_topics(&self, image: &Image) -> Result<Vec<String>, TierError> {
        let root = image.bucket_root();
        let mut losses = Vec::new();
        if let Some(partition) = unknown_partition(self.bucket.clone(), root, image).await? {
            losses.push(format!("the bucket has partitions that this cluster lacks, such as {partition}"));
        }
        let folders = untiered_folders(&*self.bucket, root, image).await?;
        if !folders.is_empty() {
            let examples: Examples = folders.into_iter().collect();
            losses.push(format!(
                "the bucket has topics that this cluster lacks, has deleted or does not tier: {examples}"
            ));
        }
        Ok(losses)
    }

    async fn compare_at_other_brokers(&self, image: &Image) -> Result<Option<String>, ClientError> {
        let config = &self.broker.config;
        let others = image.data_brokers().filter(|broker| !broker.fenced && broker.id != config.node_id);
        let others: Vec<i32> = others.map(|broker| broker.id.0).collect();
        if others.is_empty() {
            return Ok(None);
        }
        let admin = self.own_cluster().await?;
        let asked: Vec<_> = others.into_iter().map(|broker| admin.compare_with_bucket(broker)).collect();
        Ok(future::try_join_all(asked).await?.into_iter().flatten().next())
    }

    /// Describes some records in the bucket that a leader at this broker lacks.
    pub async fn compare_led_partitions(&self) -> Result<Option<String>, TierError> {
        let replicas = self.tiered_replicas();
        let mut losses =
            stream::iter(replicas).map(|replica| self.compare(replica)).buffered(CONCURRENT_REQUESTS);
        while let Some(loss) = losses.try_next().await? {
            if loss.is_some() {
                return Ok(loss);
            }
        }
        Ok(None)
    }

    /// A recovering replica does not lead yet. It will first take from the bucket what it lacks.
    async fn compare(&self, replica: Arc<Partition>) -> Result<Option<String>, TierError> {
        let stamp = {
            let state =
                replica.lock_unless_hung().ok_or_else(|| TierError::unavailable("a log directory hangs"))?;
            state.leader().ok().and_then(|_| state.stamp(&*state.log().ok()?))
        };
        let Some(stamp) = stamp else { return Ok(None) };
        let log = self.log_of(&replica, stamp);
        let mut manifest = self.load_manifest(&log).await?;
        if let Some(cut) = self.cut_of(&log, &manifest) {
            // The source had deleted the earlier records too.
            manifest.narrow_to(cut.start_offset..Offset::MAX, self.pages(&log)).await?;
        }
        let local = log.local()?;
        let matching_end = self.matching_end(&log, &manifest, &local).await?;
        let is_owner = self.rights().owner().is_some();
        let losses = reconcile::loss(&manifest, &local, matching_end, is_owner);
        Ok(joined(losses.into_iter().map(|(kind, offsets)| {
            format!("{kind}, such as the offsets {} to {} of {replica}", offsets.start, offsets.end - 1)
        })))
    }
}

fn joined(losses: impl IntoIterator<Item = String>) -> Option<String> {
    losses.into_iter().reduce(|earlier, next| format!("{earlier}; {next}"))
}
