//! Changes to claims that need no restart: ownership, metadata, expansion, and deleting those without records.
//!
//! The spec is always compared with the claims as they are, so a change that Kubernetes refused can be
//! reverted. The size of the spec is a minimum. A larger volume is outdated only if that size was lowered, which
//! an annotation on the claim tells from a claim that somebody else has grown.

use super::{Operation, OperationKind, Plan, Step, WaitReason};
use crate::cluster::{RetentionPolicy, Storage, UpdateStrategy};
use crate::names;
use crate::objects::{ClaimTemplate, ManagedMetadata};
use crate::observed::{ClaimView, Observed, PodView};
use crate::quantity::{is_equal, is_larger};
use k8s_openapi::jiff::SignedDuration;

/// Creation times are in whole seconds. A StatefulSet that is created this long after a claim has a later one.
const MIN_CLAIM_AGE: SignedDuration = SignedDuration::from_secs(2);

/// The time that a driver gets to grow a mounted file system.
const ONLINE_RESIZE_TIMEOUT: SignedDuration = SignedDuration::from_mins(3);

/// The claim template to apply: that of the existing StatefulSet, because it is immutable.
pub(super) fn template(observed: &Observed<'_>) -> ClaimTemplate {
    let current = observed.set.as_ref().and_then(|set| set.claim.clone());
    current.unwrap_or_else(|| ClaimTemplate::of(&observed.cluster.spec.storage))
}

/// True if a claim that the StatefulSet creates now matches the spec.
pub(super) fn is_template_current(observed: &Observed<'_>) -> bool {
    let (storage, template) = (&observed.cluster.spec.storage, template(observed));
    observed.set.as_ref().is_some_and(|set| set.is_active())
        && is_equal(&template.size, &storage.size)
        && template.class == storage.class
        && template.metadata == ManagedMetadata::of_claims(storage)
}

/// The claims of remaining brokers whose size or class does not satisfy the spec.
pub(super) fn outdated<'a>(observed: &'a Observed<'_>) -> impl Iterator<Item = (i32, &'a ClaimView)> {
    let storage = &observed.cluster.spec.storage;
    in_use(observed).filter(move |(_, claim)| !has_size(observed, claim) || !has_class(claim, storage))
}

/// True if the claim needs no other request, although its expansion may be under way.
fn has_size(observed: &Observed<'_>, claim: &ClaimView) -> bool {
    let wanted = &observed.cluster.spec.storage.size;
    // The request of a failed expansion cannot be lowered to the old size, so the capacity counts as well.
    let is_exact = claim.size.iter().chain(&claim.capacity).any(|size| is_equal(size, wanted));
    let actual = claim.capacity.as_ref().or(claim.size.as_ref());
    let exceeds = actual.is_some_and(|actual| is_larger(actual, wanted));
    is_exact || exceeds && !is_larger(&last_spec_size(observed, claim), wanted)
}

/// A claim without the annotation has the size of the template, which is kept until all claims are annotated.
fn last_spec_size(observed: &Observed<'_>, claim: &ClaimView) -> String {
    claim.spec_size.clone().unwrap_or_else(|| template(observed).size)
}

fn record_spec_sizes(observed: &Observed<'_>, plan: &mut Plan) {
    let storage = &observed.cluster.spec.storage;
    for (_, claim) in in_use(observed).filter(|(_, claim)| claim.is_bound) {
        let is_satisfied = has_size(observed, claim) && !is_too_small(claim, storage);
        let size = if is_satisfied { storage.size.clone() } else { last_spec_size(observed, claim) };
        if !claim.spec_size.as_ref().is_some_and(|recorded| is_equal(recorded, &size)) {
            plan.steps.push(Step::AnnotateClaim {
                claim: claim.clone(),
                key: names::SPEC_SIZE,
                value: Some(size),
            });
        }
    }
}

/// True if the file system grows only when it is mounted again. A pod is restarted for that only once.
pub(super) fn needs_remount(observed: &Observed<'_>, broker: i32, pod: &PodView) -> bool {
    let since = observed.claims.get(&broker).and_then(|claim| claim.resize_pending_since);
    since.is_some_and(|since| {
        pod.created_at < since && observed.now.duration_since(since) >= ONLINE_RESIZE_TIMEOUT
    })
}

fn in_use<'a>(observed: &'a Observed<'_>) -> impl Iterator<Item = (i32, &'a ClaimView)> {
    let claims = observed.members().wanted().filter_map(|member| Some((member.id, member.claim?)));
    claims.filter(|(_, claim)| !claim.is_terminating)
}

fn has_class(claim: &ClaimView, storage: &Storage) -> bool {
    storage.class.is_none() || claim.class == storage.class
}

fn is_too_small(claim: &ClaimView, storage: &Storage) -> bool {
    claim.capacity.as_ref().is_some_and(|capacity| is_larger(&storage.size, capacity))
}

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    if spec.storage.ephemeral {
        return;
    }
    let owned = spec.storage.retention.when_deleted == RetentionPolicy::Delete;
    for claim in observed.claims.values().filter(|claim| !claim.is_terminating && claim.is_owned != owned) {
        plan.steps.push(Step::SetClaimOwner { name: claim.name.clone(), owned });
    }
    let metadata = ManagedMetadata::of_claims(&spec.storage);
    for claim in observed.claims.values().filter(|claim| !claim.is_terminating && claim.metadata != metadata)
    {
        plan.steps.push(Step::SetClaimMetadata { claim: claim.clone(), metadata: metadata.clone() });
    }
    record_spec_sizes(observed, plan);
    // Some drivers grow only detached volumes, so this continues during hibernation.
    if spec.storage.update_strategy == UpdateStrategy::InPlace {
        expand(observed, plan);
    }
    if spec.hibernate {
        return;
    }
    update_template(observed, plan);
    delete_unbound(observed, plan);
    delete_scaled_down(observed, plan);
}

fn expand(observed: &Observed<'_>, plan: &mut Plan) {
    let storage = &observed.cluster.spec.storage;
    for (_, claim) in outdated(observed).filter(|(_, claim)| claim.is_bound) {
        let name = claim.name.clone();
        let (size, class) =
            (claim.size.as_deref().unwrap_or_default(), claim.class.as_deref().unwrap_or("none"));
        if has_class(claim, storage) && (is_larger(&storage.size, size) || is_too_small(claim, storage)) {
            plan.steps.push(Step::ResizeClaim { name, size: storage.size.clone() });
        } else {
            plan.storage_blocked.get_or_insert(format!(
                "{name} has {size} of class {class} and cannot shrink or change its class in place; revert \
                 spec.storage, or set spec.storage.updateStrategy to Replace"
            ));
        }
    }
    let awaits_mount =
        |claim: &ClaimView| observed.cluster.spec.hibernate && claim.resize_pending_since.is_some();
    let small =
        in_use(observed).filter(|(_, claim)| is_too_small(claim, storage) && !awaits_mount(claim)).count();
    if small > 0 {
        let message = format!("{small} volumes are waiting to be expanded to {}", storage.size);
        plan.report(Operation::new(
            OperationKind::StorageResize,
            None,
            Some(WaitReason::Expansion),
            message,
            small,
        ));
    }
}

fn update_template(observed: &Observed<'_>, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    let Some(set) = observed.set.as_ref().filter(|set| set.is_active()) else { return };
    // New brokers must not get a size that the existing volumes refuse: it may be a typo.
    let is_accepted = spec.storage.update_strategy == UpdateStrategy::Replace
        || !outdated(observed).any(|(_, claim)| claim.is_bound);
    // The new StatefulSet takes its size from the spec and the pods, and must not drop a broker that is being
    // drained.
    let keeps_size = set.replicas <= spec.replicas
        || observed.pods.get(&(set.replicas - 1)).is_some_and(|pod| !pod.is_terminating);
    // An unbound claim is deleted only if it predates the new StatefulSet.
    let has_new_claim = in_use(observed).any(|(_, claim)| !claim.is_bound && is_new(claim, observed));
    let is_annotated = in_use(observed).all(|(_, claim)| !claim.is_bound || claim.spec_size.is_some());
    let is_possible =
        is_accepted && is_annotated && keeps_size && !has_new_claim && plan.disruption.is_none();
    plan.recreates_set = is_possible && !is_template_current(observed);
}

/// A claim from the distant future is not new, so that a wrong clock cannot block the operator.
fn is_new(claim: &ClaimView, observed: &Observed<'_>) -> bool {
    claim.created_at.is_some_and(|at| observed.now.duration_since(at).abs() < MIN_CLAIM_AGE)
}

/// A claim with a mistyped size or class may never be bound, and Kubernetes does not allow it to be
/// corrected.
fn delete_unbound(observed: &Observed<'_>, plan: &mut Plan) {
    if !is_template_current(observed) {
        return;
    }
    for (_, claim) in in_use(observed).filter(|(_, claim)| !claim.is_bound && claim.predates_set) {
        plan.steps.push(Step::DeleteClaim {
            claim: claim.clone(),
            reason: "it was never bound, and spec.storage has changed",
        });
    }
}

/// Deletes the claims of brokers that were drained and unregistered, if the retention policy asks for it.
fn delete_scaled_down(observed: &Observed<'_>, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    let (Ok(brokers), Some(set)) = (&observed.brokers, &observed.set) else { return };
    if spec.storage.retention.when_scaled != RetentionPolicy::Delete || set.replicas == 0 {
        return;
    }
    for member in observed.members().removed() {
        let Some(claim) = member.claim else { continue };
        let is_known = member.registration.is_some() || member.pod.is_some();
        if !is_known && !claim.is_terminating && brokers.is_empty(member.id) {
            plan.steps.push(Step::DeleteClaim {
                claim: claim.clone(),
                reason: "its broker was drained and removed",
            });
        }
    }
}
