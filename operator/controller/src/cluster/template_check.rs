//! Finds out whether a new pod and its claim would be admitted, and whether the pod would find its Secrets and ConfigMaps.

use super::observe::Observation;
use super::scheduling;
use crate::context::{Context, ReconcileError};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret};
use kube::api::PostParams;
use ottla_operator_core::cluster::{Cluster, PoolId, ReferenceKind, References};
use ottla_operator_core::objects::{self, StatefulSetShape};
use ottla_operator_core::observed::ClaimView;
use ottla_operator_core::plan::{Disruption, Plan};
use ottla_operator_core::quota::QuotaRefusal;
use ottla_operator_core::scheduling::Requirements;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the remedy for each template from which no pod would start, if the plan depends on new pods.
pub(super) async fn find_faults(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    plan: &Plan,
) -> Result<BTreeMap<PoolId, String>, ReconcileError> {
    let mut faults = BTreeMap::new();
    for (pool, shape) in &plan.shapes {
        if let Some(remedy) = find_fault(context, cluster, observation, plan, shape).await? {
            faults.insert(*pool, remedy);
        }
    }
    Ok(faults)
}

async fn find_fault(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    plan: &Plan,
    shape: &StatefulSetShape,
) -> Result<Option<String>, ReconcileError> {
    let Some(set) = observation.sets.get(&shape.pool) else { return Ok(None) };
    let pods = Vec::from_iter(observation.pods.range(shape.pool.all_ids()).map(|(_, pod)| pod));
    let is_changing = pods.iter().any(|pod| pod.hash.as_ref() != Some(&shape.hash));
    // After a fault in one pool, the next plan may choose a broker of another.
    let is_stopping = matches!(plan.disruption, Some(Disruption::Restart(_))) && !pods.is_empty();
    if !(is_changing || is_stopping) || cluster.spec.rollout.skip_scheduling_check {
        return Ok(None);
    }
    if let Some(missing) = find_missing(context, cluster).await? {
        return Ok(Some(format!("create {missing}, or remove it from spec.podTemplate")));
    }
    if let Some(replaced) = replaced_claim(observation, plan, shape.pool)
        && let Some(remedy) = find_claim_fault(context, cluster, shape, replaced).await?
    {
        return Ok(Some(remedy));
    }
    let mut pod = objects::first_pod(cluster, shape, &set.uid);
    context.pull_secrets.add_to(cluster, pod.spec.get_or_insert_default());
    let params = PostParams { dry_run: true, ..PostParams::default() };
    let dry_run = context.api::<Pod>(cluster).create(&params, &pod).await.map_err(ReconcileError::from);
    let Err(error) = dry_run else { return Ok(None) };
    if let Some(refusal) = QuotaRefusal::parse(&error.to_string()) {
        // While a pod is being replaced, the quota and the observation count different pods.
        let is_new = set.hash != shape.hash;
        if !(is_new || is_stopping) {
            return Ok(None);
        }
        let replaced: Vec<&Requirements> = pods.iter().map(|pod| &pod.requirements).collect();
        let shortage = refusal.shortage(&replaced, &running_checks(context, cluster).await?);
        return Ok(shortage.map(|resource| {
            format!("raise {resource} in the ResourceQuota until all new pods fit, or ask for less ({error})")
        }));
    }
    remedy_for("pod", error)
}

/// The claim whose broker the plan stops in order to replace its volume, or one of `pool` in its place.
fn replaced_claim<'a>(observation: &'a Observation, plan: &Plan, pool: PoolId) -> Option<&'a ClaimView> {
    let Some(Disruption::Restart(choices)) = &plan.disruption else { return None };
    let choice = choices.iter().find(|choice| choice.replaces_volume)?;
    let claims = observation.claims.range(pool.all_ids());
    claims.min_by_key(|(broker, _)| **broker != choice.broker).map(|(_, claim)| claim)
}

async fn find_claim_fault(
    context: &Context,
    cluster: &Cluster,
    shape: &StatefulSetShape,
    replaced: &ClaimView,
) -> Result<Option<String>, ReconcileError> {
    let Some(claim) = objects::next_claim(cluster, shape, &replaced.name) else { return Ok(None) };
    let params = PostParams { dry_run: true, ..PostParams::default() };
    let dry_run = context.api::<PersistentVolumeClaim>(cluster).create(&params, &claim).await;
    let Err(error) = dry_run.map_err(ReconcileError::from) else { return Ok(None) };
    let Some(refusal) = QuotaRefusal::parse(&error.to_string()) else {
        return remedy_for("new claim", error);
    };
    Ok(refusal.claim_shortage(replaced).map(|resource| {
        format!(
            "raise {resource} in the ResourceQuota until its new claim fits, or revert spec.storage ({error})"
        )
    }))
}

/// Interprets the failed dry run of an `object` whose name is in use.
fn remedy_for(object: &str, error: ReconcileError) -> Result<Option<String>, ReconcileError> {
    if is_refused_by_admission(&error) {
        return Ok(Some(format!("change the spec or the policy that refuses its {object} ({error})")));
    }
    // The name is found to be taken only after admission.
    if error.is_refusal() || error.is_conflict() { Ok(None) } else { Err(error) }
}

/// The scheduling checks that still count in a quota.
async fn running_checks(context: &Context, cluster: &Cluster) -> Result<Vec<Requirements>, ReconcileError> {
    let mut pods = scheduling::list_checks(context, cluster).await?;
    pods.retain(|pod| {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        !matches!(phase, Some("Succeeded" | "Failed"))
    });
    Ok(pods.iter().filter_map(|pod| pod.spec.as_ref()).map(Requirements::observed).collect())
}

/// Other refusals say nothing about the real object: the operator may lack a right that the StatefulSet controller
/// has, and an invalid template is refused with its StatefulSet.
fn is_refused_by_admission(error: &ReconcileError) -> bool {
    let message = error.to_string();
    error.is_refusal()
        && !["cannot create resource", "is invalid"].iter().any(|words| message.contains(words))
}

/// Names the first object or key that does not exist.
async fn find_missing(context: &Context, cluster: &Cluster) -> Result<Option<String>, ReconcileError> {
    for ((kind, name), required) in References::of(&cluster.spec.pod_template).0 {
        let present: Option<BTreeSet<String>> = match kind {
            ReferenceKind::Secret => {
                let secret = context.api::<Secret>(cluster).get_opt(&name).await?;
                secret.map(|secret| secret.data.unwrap_or_default().into_keys().collect())
            }
            ReferenceKind::ConfigMap => context.api::<ConfigMap>(cluster).get_opt(&name).await?.map(|map| {
                let binary_keys = map.binary_data.unwrap_or_default().into_keys();
                map.data.unwrap_or_default().into_keys().chain(binary_keys).collect()
            }),
        };
        let Some(present) = present else { return Ok(Some(format!("{kind:?} {name}"))) };
        if let Some(key) = required.difference(&present).next() {
            return Ok(Some(format!("the key {key} in {kind:?} {name}")));
        }
    }
    Ok(None)
}
