//! Finds out whether a new pod of the brokers would be admitted, and would find its Secrets and ConfigMaps.

use super::observe::Observation;
use crate::context::{Context, ReconcileError};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use kube::api::PostParams;
use ottla_operator_core::cluster::{Cluster, ReferenceKind, References};
use ottla_operator_core::objects;
use ottla_operator_core::plan::{Disruption, Plan};
use std::collections::BTreeSet;

/// Returns the remedy for a template from which no pod would start, if the plan depends on new pods.
pub(super) async fn find_fault(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    plan: &Plan,
) -> Result<Option<String>, ReconcileError> {
    let Some((shape, set_uid)) = plan.shape.as_ref().zip(observation.set_uid.as_ref()) else {
        return Ok(None);
    };
    let is_changing = observation.pods.values().any(|pod| pod.hash.as_ref() != Some(&shape.hash));
    let is_stopping = matches!(plan.disruption, Some(Disruption::Restart(_)));
    if !(is_changing || is_stopping) || cluster.spec.rollout.skip_scheduling_check {
        return Ok(None);
    }
    if let Some(missing) = find_missing(context, cluster).await? {
        return Ok(Some(format!("create {missing}, or remove it from spec.podTemplate")));
    }
    let mut pod = objects::first_pod(cluster, shape, set_uid);
    context.pull_secrets.add_to(cluster, pod.spec.get_or_insert_default());
    let params = PostParams { dry_run: true, ..PostParams::default() };
    match context.api::<Pod>(cluster).create(&params, &pod).await.map_err(ReconcileError::from) {
        Err(error) if is_refused_by_admission(&error) => {
            Ok(Some(format!("change the spec or the policy that refuses its pod ({error})")))
        }
        // The name is found to be taken only after admission.
        Err(error) if !error.is_refusal() && !error.is_conflict() => Err(error),
        _ => Ok(None),
    }
}

/// Other refusals say nothing about the real pod: a quota counts this one beside its predecessor, and the operator
/// may lack a right that the StatefulSet controller has. An invalid template is refused with its StatefulSet.
fn is_refused_by_admission(error: &ReconcileError) -> bool {
    let message = error.to_string();
    error.is_refusal()
        && !["exceeded quota", "cannot create resource", "is invalid"]
            .iter()
            .any(|words| message.contains(words))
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
