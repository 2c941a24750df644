//! Protects the volumes whose claims were deleted under their pods.
//!
//! Kubernetes keeps such a claim only as long as its pod exists, and no new pod can mount it. To stop the pod
//! is therefore to replace its volume.
//!
//! Invariant: the operator stops such a pod only through [`super::replace`], or after a drain has emptied it.

use super::{Disruption, Plan, replace};
use crate::cluster::{Cluster, UpdateStrategy};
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

/// The Cluster without `spec.hibernate`, if hibernation has to wait for deleted claims.
pub(super) fn postpone_hibernation(observed: &Observed<'_>) -> Option<Cluster> {
    let has_begun = observed.set.as_ref().is_some_and(|set| set.replicas == 0);
    if !observed.cluster.spec.hibernate || has_begun || at_risk(observed).is_empty() {
        return None;
    }
    let mut awake = observed.cluster.clone();
    awake.spec.hibernate = false;
    Some(awake)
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

/// Asserts the module's invariant on a complete plan.
pub(super) fn check(observed: &Observed<'_>, plan: &Plan) {
    let stopped = match &plan.disruption {
        Some(Disruption::Restart(choices)) => {
            choices.iter().filter(|choice| !choice.replaces_volume).map(|choice| choice.broker).collect()
        }
        Some(Disruption::Recreate(brokers)) => brokers.clone(),
        Some(Disruption::Hibernate) => observed.pods.keys().copied().collect(),
        Some(Disruption::Remove { .. }) | None => Vec::new(),
    };
    for broker in stopped {
        assert!(!is_at_risk(observed, broker), "the plan would release the volume of broker {broker}");
    }
}
