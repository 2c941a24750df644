//! Changes to claims that need no restart: ownership, metadata, expansion, and deleting those without records.
//!
//! The spec is always compared with the claims as they are, so a change that Kubernetes refused can be
//! reverted. The size of the spec is a minimum. A larger volume is outdated only if that size was lowered, which
//! an annotation on the claim tells from a claim that somebody else has grown.

use super::{Operation, OperationKind, Plan, Step, WaitReason};
use crate::cluster::{PoolId, RetentionPolicy, Storage, UpdateStrategy};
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
pub(super) fn template(observed: &Observed<'_>, pool: PoolId) -> ClaimTemplate {
    let current = observed.sets.get(&pool).and_then(|set| set.claim.clone());
    current.unwrap_or_else(|| ClaimTemplate::of(&observed.cluster.spec.for_pool(pool).storage))
}

/// True if a claim that the StatefulSet creates now matches the spec.
pub(super) fn is_template_current(observed: &Observed<'_>, pool: PoolId) -> bool {
    let storage = &observed.cluster.spec.for_pool(pool).storage;
    let template = template(observed, pool);
    observed.sets.get(&pool).is_some_and(|set| set.is_active())
        && is_equal(&template.size, &storage.size)
        && template.class == storage.class
        && template.metadata == ManagedMetadata::of_claims(storage)
}

/// The claims of remaining brokers whose size or class does not satisfy the spec.
pub(super) fn outdated<'a>(observed: &'a Observed<'_>) -> impl Iterator<Item = (i32, &'a ClaimView)> {
    in_use(observed).filter(|(broker, claim)| {
        !has_size(observed, *broker, claim)
            || !has_class(claim, &observed.cluster.spec.for_broker(*broker).storage)
    })
}

/// True if the claim needs no other request, although its expansion may be under way.
pub(super) fn has_size(observed: &Observed<'_>, broker: i32, claim: &ClaimView) -> bool {
    let wanted = &observed.cluster.spec.for_broker(broker).storage.size;
    // The request of a failed expansion cannot be lowered to the old size, so the capacity counts as well.
    let is_exact = claim.size.iter().chain(&claim.capacity).any(|size| is_equal(size, wanted));
    let actual = claim.capacity.as_ref().or(claim.size.as_ref());
    let exceeds = actual.is_some_and(|actual| is_larger(actual, wanted));
    is_exact || exceeds && !is_larger(&last_spec_size(observed, broker, claim), wanted)
}

/// A claim without the annotation has the size of the template, which is kept until all claims are annotated.
fn last_spec_size(observed: &Observed<'_>, broker: i32, claim: &ClaimView) -> String {
    claim.spec_size.clone().unwrap_or_else(|| template(observed, PoolId::of(broker)).size)
}

fn record_spec_sizes(observed: &Observed<'_>, plan: &mut Plan) {
    for (broker, claim) in in_use(observed).filter(|(_, claim)| claim.is_bound) {
        let storage = &observed.cluster.spec.for_broker(broker).storage;
        let is_satisfied = has_size(observed, broker, claim) && !is_too_small(claim, storage);
        let size = if is_satisfied { storage.size.clone() } else { last_spec_size(observed, broker, claim) };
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
        spec.pool_ids().for_each(|pool| expand(observed, pool, plan));
    }
    if spec.hibernate {
        return;
    }
    for pool in spec.pool_ids() {
        update_template(observed, pool, plan);
        delete_unbound(observed, pool, plan);
    }
    delete_scaled_down(observed, plan);
}

fn of_pool<'a>(
    pool: PoolId,
    claims: impl Iterator<Item = (i32, &'a ClaimView)>,
) -> impl Iterator<Item = &'a ClaimView> {
    claims.filter(move |(broker, _)| PoolId::of(*broker) == pool).map(|(_, claim)| claim)
}

fn expand(observed: &Observed<'_>, pool: PoolId, plan: &mut Plan) {
    let storage = &observed.cluster.spec.for_pool(pool).storage;
    for claim in of_pool(pool, outdated(observed)).filter(|claim| claim.is_bound) {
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
    let small = of_pool(pool, in_use(observed))
        .filter(|claim| is_too_small(claim, storage) && !awaits_mount(claim))
        .count();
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

fn update_template(observed: &Observed<'_>, pool: PoolId, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    let Some(set) = observed.sets.get(&pool).filter(|set| set.is_active()) else { return };
    // New brokers must not get a size that the existing volumes refuse: it may be a typo.
    let is_accepted = spec.storage.update_strategy == UpdateStrategy::Replace
        || !of_pool(pool, outdated(observed)).any(|claim| claim.is_bound);
    // The new StatefulSet takes its size from the spec and the pods, and must not drop a broker that is being
    // drained.
    let keeps_size = set.replicas <= spec.replicas_of(pool)
        || observed.pods.get(&(pool.ids(set.replicas).end - 1)).is_some_and(|pod| !pod.is_terminating);
    // An unbound claim is deleted only if it predates the new StatefulSet.
    let has_new_claim =
        of_pool(pool, in_use(observed)).any(|claim| !claim.is_bound && is_new(claim, observed));
    let is_annotated =
        of_pool(pool, in_use(observed)).all(|claim| !claim.is_bound || claim.spec_size.is_some());
    let is_possible =
        is_accepted && is_annotated && keeps_size && !has_new_claim && plan.disruption.is_none();
    if is_possible && !is_template_current(observed, pool) {
        plan.recreates_set.get_or_insert(pool);
    }
}

/// A claim from the distant future is not new, so that a wrong clock cannot block the operator.
fn is_new(claim: &ClaimView, observed: &Observed<'_>) -> bool {
    claim.created_at.is_some_and(|at| observed.now.duration_since(at).abs() < MIN_CLAIM_AGE)
}

/// A claim with a mistyped size or class may never be bound, and Kubernetes does not allow it to be
/// corrected.
fn delete_unbound(observed: &Observed<'_>, pool: PoolId, plan: &mut Plan) {
    if !is_template_current(observed, pool) {
        return;
    }
    for claim in of_pool(pool, in_use(observed)).filter(|claim| !claim.is_bound && claim.predates_set) {
        plan.steps.push(Step::DeleteClaim {
            claim: claim.clone(),
            reason: "it was never bound, and spec.storage has changed",
        });
    }
}

/// Deletes the claims of brokers that were drained and unregistered, if the retention policy asks for it.
fn delete_scaled_down(observed: &Observed<'_>, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    let Ok(brokers) = &observed.brokers else { return };
    if spec.storage.retention.when_scaled != RetentionPolicy::Delete {
        return;
    }
    for member in
        observed.members().removed().filter(|member| observed.size_of(PoolId::of(member.id)).is_some())
    {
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
