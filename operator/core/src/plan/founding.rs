//! Keeps empty brokers from founding a new cluster beside a volume of an earlier one.
//!
//! A Cluster without a status may be new or restored, and only a broker can tell what is on its volume. A
//! cluster is therefore founded only with the votes of all brokers, and a broker with data never votes.

use super::comeback::{self, Comeback};
use super::size::Size;
use super::{Disruption, Plan, deleted_claims};
use crate::cluster::PoolId;
use crate::observed::Observed;
use std::collections::BTreeSet;

/// The number of brokers that must be running and empty, or `None` if the cluster already exists.
pub(super) fn founders(observed: &Observed<'_>, size: &Size) -> Option<i32> {
    let bound = observed.claims.iter().filter(|(_, claim)| claim.is_bound).map(|(id, _)| *id);
    // A StatefulSet has no gaps, so the ids below a claim count too.
    let up_to_claims = bound.flat_map(|id| PoolId::of(id).first_id()..=id);
    let ids: BTreeSet<i32> =
        size.planned().chain(observed.cluster.spec.wanted_ids()).chain(up_to_claims).collect();
    (!observed.is_founded()).then(|| i32::try_from(ids.len()).unwrap_or(i32::MAX))
}

/// True if the brokers that the spec omits need no drain, because none of them has ever had a volume.
pub(super) fn can_shrink(observed: &Observed<'_>) -> bool {
    let spec = &observed.cluster.spec;
    !observed.is_founded()
        && !spec.storage.ephemeral
        && !observed.pods.values().any(|pod| pod.is_ready)
        && deleted_claims::at_risk(observed).is_empty()
        && !observed.members().unwanted().filter_map(|member| member.claim).any(|claim| claim.is_bound)
}

pub(super) fn plan(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    if observed.is_founded() || size.is_hibernating || observed.cluster.spec.storage.ephemeral {
        return;
    }
    if observed.sets.iter().any(|(pool, set)| size.replicas(*pool) < set.replicas) {
        // Brokers read the number of founders only when they start.
        if observed.pods.keys().all(|broker| comeback::ask(observed, *broker, plan) == Comeback::WithData) {
            plan.disruption = Some(Disruption::Recreate(observed.pods.keys().copied().collect()));
        } else {
            plan.holds_pods = true;
        }
    }
    let mut surplus =
        observed.members().unwanted().rev().filter_map(|member| Some((member.id, member.claim?)));
    // Brokers with data need no founding, so the claim is reported only once they have failed to form a quorum.
    if let Some((id, claim)) = surplus.find(|(_, claim)| claim.is_bound)
        && plan.recovery_blocked.is_some()
    {
        plan.storage_blocked = Some(format!(
            "no new cluster is founded while {} may hold an earlier one: raise {} to {}, or create \
             the Cluster under another name",
            claim.name,
            observed.cluster.spec.replicas_field(PoolId::of(id)),
            id - PoolId::of(id).first_id() + 1
        ));
    }
}
