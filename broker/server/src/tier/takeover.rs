//! Finds out whether a takeover would remove records from the bucket.

use super::Tier;
use super::manifests::load_manifests;
use futures::TryStreamExt;
use ottla_core::metadata::Image;
use ottla_tier::TierError;
use ottla_tier::owner::{self, Standing};

impl Tier {
    /// Describes the records at risk. A recovered cluster has not recorded where it parted from its original, and so
    /// finds none.
    pub(super) async fn loss_by_takeover(&self, image: &Image) -> Result<Option<String>, TierError> {
        let Some(claim) = image.bucket_claim() else { return Ok(None) };
        let is_drill = claim.number == 0;
        if !is_drill {
            let standing = owner::standing(&*self.bucket, &claim.root, claim.number, claim.token).await?;
            let loss =
                "another cluster has become the owner, and may have uploaded records that this one lacks";
            return Ok((standing == Standing::Superseded).then(|| loss.to_owned()));
        }
        let mut manifests = load_manifests(self.bucket.clone(), &claim.root, image);
        while let Some((id, manifest)) = manifests.try_next().await? {
            let Some((topic, tier)) = image.topic(id.topic_id).zip(image.latest_tier(id.topic_id)) else {
                continue;
            };
            let restored_end = tier.restored_ends.get(id.partition as usize).copied().unwrap_or(0);
            if manifest.end_offset > restored_end {
                return Ok(Some(format!(
                    "the owner has uploaded records since this cluster was restored, such as the offsets \
                     {restored_end} to {} of {}-{}",
                    manifest.end_offset - 1,
                    topic.name,
                    id.partition
                )));
            }
        }
        Ok(None)
    }
}
