//! Keeps a bucket's settings out of the StatefulSets if a broker would not start with them, or would lose sight of
//! its records.

use super::Plan;
use crate::observed::Observed;
use crate::status::{Refusal, RefusalReason};
use ottla_core::metadata::feature::METADATA_VERSION;
use ottla_types::tier::FEATURE_LEVEL;

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let secrets =
        observed.bucket.secret_faults.iter().map(|fault| RefusalReason::BucketSecretUnusable.with(fault));
    let old_image = old_image(observed, plan);
    plan.holds_image |= old_image.is_some();
    for refusal in secrets.chain(abandoned_bucket(observed)).chain(old_image) {
        plan.holds_pods = true;
        plan.refusals.push(refusal);
    }
}

fn abandoned_bucket(observed: &Observed<'_>) -> Option<Refusal> {
    let url = observed.cluster.abandoned_bucket()?;
    let cause = match &observed.bucket.tiered_topics {
        Some(topics) => format!("topic {} is tiered to {url}", topics.first()?),
        None => format!("it is unknown whether topics are tiered to {url}"),
    };
    let remedy = match observed.cluster.spec.tiered_storage {
        Some(_) => "revert spec.tieredStorage.url, or confirm the change with spec.tieredStorage.previousUrl",
        None => "keep spec.tieredStorage until no topic has remote.storage.enable=true",
    };
    Some(RefusalReason::BucketInUse.with(format!("{cause}; {remedy}")))
}

/// The levels of a new cluster's image are unknown, but it has no running broker to lose either.
fn old_image(observed: &Observed<'_>, plan: &Plan) -> Option<Refusal> {
    observed.cluster.spec.tiered_storage.as_ref()?;
    let shape = plan.shapes.get(&observed.cluster.spec.main_pool())?;
    let check = observed.image_check.as_ref().filter(|check| check.hash == shape.hash);
    let checked = check.and_then(|check| check.levels.as_ref()?.get(METADATA_VERSION).copied());
    let known = plan.features.as_ref()?.images.iter().find(|known| known.image == shape.image);
    let highest = checked.or(known.map(|known| known.metadata_version))?;
    let message = format!("{} has no tiered storage; upgrade spec.image", shape.image);
    (highest < i32::from(FEATURE_LEVEL)).then(|| RefusalReason::FeatureUnsupported.with(message))
}
