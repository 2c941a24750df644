//! Gives each pool its StatefulSet, and holds a move between pools back until the arriving brokers serve.

use super::scale_down::Verdict;
use super::size::Size;
use super::{Plan, Step, WaitReason, claims, racks};
use crate::cluster::PoolId;
use crate::members::Member;
use crate::objects::{self, StatefulSetShape};
use crate::observed::Observed;
use crate::validate::FieldError;
use std::collections::BTreeMap;

pub(super) fn shapes(
    observed: &Observed<'_>,
    size: &Size,
    image: &str,
    plan: &Plan,
) -> BTreeMap<PoolId, StatefulSetShape> {
    let shapes = size.pools.iter().map(|(&pool, pool_size)| StatefulSetShape {
        pool,
        replicas: size.replicas(pool),
        is_empty_pool: pool_size.kept == 0,
        image: image.to_owned(),
        hash: objects::restart_hash(&observed.cluster.spec.for_pool(pool), image, &plan.config),
        claim: claims::template(observed, pool),
        inter_broker: plan.listeners.inter_broker,
        recovery: None,
    });
    shapes.map(|shape| (shape.pool, shape)).collect()
}

/// The errors in `spec.pools` that depend on the state of the cluster.
pub(super) fn check(observed: &Observed<'_>) -> Vec<FieldError> {
    let occupied = observed.unlisted_sets.iter().filter(|set| set.size() != Some(0));
    let omitted = occupied.map(|set| FieldError {
        field: "spec.pools".to_owned(),
        reason: format!(
            "StatefulSet {} still has brokers; list its pool again, with the same firstId",
            set.name
        ),
    });
    omitted.collect()
}

pub(super) fn delete_unlisted(observed: &Observed<'_>, plan: &mut Plan) {
    for set in observed.unlisted_sets.iter().filter(|set| !set.is_terminating) {
        assert_eq!(set.size(), Some(0), "a pool with brokers makes the spec invalid");
        plan.steps.push(Step::DeleteSet { name: set.name.clone(), uid: set.uid.clone() });
    }
}

/// A drain that began without some arriving brokers would have to be followed by a second copy.
pub(super) fn await_arrivals(observed: &Observed<'_>, size: &mut Size, plan: &Plan) {
    let has_work = size.leaving.iter().any(|id| observed.member(*id).registration.is_some());
    // More brokers cannot help a topic whose replication factor exceeds the spec.
    let is_final = matches!(size.review.verdict, Verdict::Blocked(WaitReason::ReplicationFactor, _));
    if !has_work || is_final {
        return;
    }
    let awaited =
        observed.members().wanted().find_map(|member| Some((member.id, obstacle(observed, member, plan)?)));
    let Some((broker, cause)) = awaited else { return };
    let message = format!("brokers {:?} are drained once broker {broker} serves: {cause}", size.leaving);
    size.review.verdict = Verdict::Waiting(WaitReason::PodMissing, message);
    size.review.loss = None;
}

/// Why a broker cannot take replicas yet.
fn obstacle(observed: &Observed<'_>, member: Member<'_>, plan: &Plan) -> Option<String> {
    let was_leaving =
        observed.cluster.status.as_ref().is_some_and(|status| status.leaving.contains(&member.id));
    match member.registration {
        // A new topic may already have given replicas to such a broker.
        _ if racks::is_changing(observed, member.id) => Some("it does not have its rack yet".to_owned()),
        _ if observed.cluster.spec.pools.is_empty() => None,
        Some(broker) if broker.is_cordoned && was_leaving => Some("it is being uncordoned".to_owned()),
        Some(broker) if broker.replicas > 0 => None,
        _ if !observed.is_available(member.id) => {
            Some(member.pod.and_then(|pod| pod.problem.clone()).unwrap_or_else(|| "not ready yet".to_owned()))
        }
        _ => Some(plan.listener_faults.iter().find(|fault| fault.broker == Some(member.id))?.message()),
    }
}
