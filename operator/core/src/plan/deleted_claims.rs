//! Protects the volumes whose claims were deleted under their pods.
//!
//! Kubernetes keeps such a claim only as long as its pod exists, and no new pod can mount it. To stop the pod
//! is therefore to replace its volume.

use super::{Plan, replace};
use crate::cluster::UpdateStrategy;
use crate::observed::Observed;
use crate::status::RefusalReason;

/// True if the volume of `broker` exists only because of its pod, and the operator can still keep that pod.
pub(super) fn is_at_risk(observed: &Observed<'_>, broker: i32) -> bool {
    let is_deleted = observed.claims.get(&broker).is_some_and(|claim| claim.is_terminating && claim.is_bound);
    let is_kept =
        observed.pods.get(&broker).is_some_and(|pod| !pod.is_terminating || pod.has_volume_finalizer);
    is_deleted && is_kept
}

/// The ids of the brokers for which [`is_at_risk`] holds.
pub(super) fn at_risk(observed: &Observed<'_>) -> Vec<i32> {
    observed.claims.keys().copied().filter(|broker| is_at_risk(observed, *broker)).collect()
}

/// The claims of `brokers`, as the subject of a message.
pub(super) fn names(observed: &Observed<'_>, brokers: &[i32]) -> String {
    let claims = brokers.iter().filter_map(|broker| observed.claims.get(broker));
    claims.map(|claim| claim.name.as_str()).collect::<Vec<_>>().join(", ")
}

/// Reports the deleted claims, except those that a replacement is about to release.
pub(super) fn report(observed: &Observed<'_>, plan: &mut Plan) {
    if observed.cluster.metadata.deletion_timestamp.is_some() {
        return;
    }
    plan.deleted_claims = lost_in_hibernation(observed);
    plan.refusals.extend(plan.deleted_claims.iter().map(|lost| RefusalReason::ClaimDeleted.with(lost)));
    let mut brokers = at_risk(observed);
    brokers.retain(|broker| !replace::is_released(observed, *broker));
    if brokers.is_empty() {
        return;
    }
    let fact = format!(
        "the claims {} were deleted, and their volumes last only as long as their pods: do not delete or evict \
         those pods",
        names(observed, &brokers)
    );
    if observed.cluster.spec.storage.update_strategy != UpdateStrategy::Replace {
        plan.refusals.push(RefusalReason::ClaimDeleted.with(format!(
            "{fact}. They are neither restarted nor hibernated until you set spec.storage.updateStrategy to \
             Replace, which gives one broker at a time a new volume"
        )));
    }
    plan.deleted_claims = Some(fact);
}

/// No pod protects the claims of a hibernating cluster, so a deleted one is gone at once.
fn lost_in_hibernation(observed: &Observed<'_>) -> Option<String> {
    let cluster = observed.cluster;
    let status = cluster.status.as_ref().filter(|_| cluster.spec.hibernate && observed.is_founded())?;
    let stopped = status.brokers.iter().map(|broker| observed.member(broker.id));
    let lost = stopped.filter(|member| member.is_wanted && member.pod.is_none() && member.claim.is_none());
    let claims: Vec<String> = lost.map(|member| cluster.claim_name(member.id)).collect();
    (!claims.is_empty()).then(|| {
        format!(
            "the claims {} are missing: restore them before the cluster wakes, or their brokers start empty",
            claims.join(", ")
        )
    })
}
