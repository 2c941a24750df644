//! Applies a plan: first the non-disruptive steps, then the disruption, if there is one.
//!
//! A failed step is reported and does not stop the others. The safety of a disruption depends on the observed
//! state and the restart permit, never on another step of the same plan.

use super::observe::Seen;
use super::{objects, restart, volumes, write_status};
use crate::brokers::{Alteration, Brokers};
use crate::context::{Context, LookError};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;
use kube::api::Api;
use ottla_operator_core::cluster::{Cluster, ClusterStatus};
use ottla_operator_core::objects::SetShape;
use ottla_operator_core::observed::PermitScope;
use ottla_operator_core::plan::{Disruption, Plan, Step};
use ottla_operator_core::status::{Outcome, RefusalReason};
use serde_json::json;
use std::sync::Arc;

pub(super) async fn apply(
    context: &Context,
    cluster: &mut Cluster,
    seen: &Seen,
    plan: &Plan,
) -> Result<Outcome, LookError> {
    let mut outcome = Outcome { refusals: seen.refusals.clone(), ..Outcome::default() };
    if seen.has_foreign_set {
        return Ok(outcome);
    }
    let can_start_pods =
        plan.shape.is_some() && objects::surroundings(context, cluster, plan, &mut outcome).await?;
    // Permits take all brokers out of the bootstrap Service, so they are held only if the brokers can be stopped.
    let cannot_hibernate = plan.disruption == Some(Disruption::Hibernate)
        && record(&mut outcome, objects::scale(context, cluster, seen, 0, true).await)?.is_none();
    let mut steps = plan.steps.clone();
    if cannot_hibernate {
        steps.retain(|step| *step != Step::PermitAll);
        steps.extend(permit_releases(seen));
    }
    for step in &steps {
        let result = one(context, cluster, seen.way.as_ref(), step).await;
        record_step(&mut outcome, step, result)?;
    }
    let is_recreating = seen.set.as_ref().is_some_and(|set| set.is_deleting);
    if let Some(shape) = plan.shape.as_ref().filter(|_| !cannot_hibernate && !is_recreating) {
        let is_current = can_start_pods && apply_set(context, cluster, seen, shape, &mut outcome).await?;
        match &plan.disruption {
            Some(Disruption::Restart(choices)) if is_current => {
                let result = restart::first_of(context, cluster, seen, choices).await;
                outcome.wait = record(&mut outcome, result)?.flatten();
            }
            None if is_current && plan.recreates_set => {
                record(&mut outcome, objects::orphan_set(context, cluster, seen, shape).await)?;
            }
            Some(Disruption::Remove { .. } | Disruption::Hibernate) => {
                record(&mut outcome, scale_down(context, cluster, seen, shape.replicas, is_current).await)?;
            }
            _ => {}
        }
    }
    Ok(outcome)
}

/// Records a failure in `outcome`. A lost Lease or a concurrent change ends the reconciliation instead.
pub(super) fn record<T>(outcome: &mut Outcome, result: Result<T, LookError>) -> Result<Option<T>, LookError> {
    match result {
        Ok(value) => return Ok(Some(value)),
        Err(error) if error.is_refusal() => {
            let refusal = RefusalReason::RequestRefused.with(error.to_string());
            if !outcome.refusals.contains(&refusal) {
                outcome.refusals.push(refusal);
            }
        }
        Err(error) if matches!(error, LookError::NotLeading) || error.is_conflict() => return Err(error),
        Err(error) => outcome.errors.push(error.to_string()),
    }
    Ok(None)
}

fn record_step(outcome: &mut Outcome, step: &Step, result: Result<(), LookError>) -> Result<(), LookError> {
    let refusal = match (step, result) {
        (Step::AlterSettings { .. }, Err(LookError::Brokers(error))) => {
            RefusalReason::SettingsRefused.with(error)
        }
        (Step::ResizeClaim { .. }, Err(error)) if error.is_refusal() => {
            let advice = "revert spec.storage.size, or set spec.storage.updateStrategy to Replace";
            RefusalReason::StorageBlocked.with(format!("{error}; {advice}"))
        }
        (_, result) => return record(outcome, result).map(drop),
    };
    // The claims of all brokers are refused for the same cause.
    if !outcome.refusals.iter().any(|known| known.reason == refusal.reason) {
        outcome.refusals.push(refusal);
    }
    Ok(())
}

fn permit_releases(seen: &Seen) -> Vec<Step> {
    let brokers = seen.brokers.iter().flat_map(|view| &view.brokers);
    let held = brokers.filter(|(_, view)| view.unused_permit == Some(PermitScope::Cluster));
    held.filter_map(|(&broker, view)| Some(Step::ReleasePermit { broker, epoch: view.permit? })).collect()
}

/// Returns true if the StatefulSet has the planned shape.
async fn apply_set(
    context: &Context,
    cluster: &Cluster,
    seen: &Seen,
    shape: &SetShape,
    outcome: &mut Outcome,
) -> Result<bool, LookError> {
    if let Some(conflict) = objects::occupied_ordinal(context, cluster, seen, shape.replicas).await? {
        outcome.refusals.push(conflict);
        return Ok(false);
    }
    Ok(record(outcome, objects::stateful_set(context, cluster, seen, shape).await)?.is_some())
}

async fn scale_down(
    context: &Context,
    cluster: &Cluster,
    seen: &Seen,
    replicas: i32,
    is_applied: bool,
) -> Result<(), LookError> {
    if !is_applied {
        objects::scale(context, cluster, seen, replicas, false).await?;
    }
    let (reason, note) = match replicas {
        0 => ("Hibernating", "stopping all brokers and keeping their volumes".to_owned()),
        broker => ("BrokerRemoved", format!("stopping broker {broker}, which is drained")),
    };
    context.events.normal(cluster, reason, &note).await;
    Ok(())
}

async fn one(
    context: &Context,
    cluster: &mut Cluster,
    way: Option<&Arc<dyn Brokers>>,
    step: &Step,
) -> Result<(), LookError> {
    let way = || way.ok_or_else(|| LookError::Brokers("the brokers gave no answer".to_owned()));
    match step {
        Step::RetryPodCreation => objects::retry_pod_creation(context, cluster).await,
        Step::RemoveFinalizer { pod } => volumes::remove_finalizer(context, &context.api(cluster), pod).await,
        Step::ForceDeletePod { pod, uid } => volumes::force_delete_pod(context, cluster, pod, uid).await,
        Step::OwnClaim { name, owned } => volumes::set_owner(context, cluster, name, *owned).await,
        Step::ResizeClaim { name, size } => volumes::resize(context, cluster, name, size).await,
        Step::DeleteClaim { claim, reason } => volumes::delete(context, cluster, claim, reason).await,
        Step::ReleasePermit { broker, epoch } => {
            context.write("release", way()?.release_permit(*broker, *epoch)).await
        }
        Step::LabelRack { pod, node } => label_rack(context, cluster, pod, node).await,
        Step::NoteLeaving(brokers) => {
            note(context, cluster, |status| status.leaving.clone_from(brokers)).await
        }
        Step::NoteSpreading(brokers) => {
            note(context, cluster, |status| status.spreading.clone_from(brokers)).await
        }
        Step::AlterSettings { set, delete, keys } => {
            let change = Alteration { set: set.clone(), delete: delete.clone() };
            settings(context, cluster, way()?, change, keys).await
        }
        Step::Cordon { broker, cordoned } => {
            context.write("cordon", way()?.cordon(*broker, *cordoned)).await?;
            let (reason, what) = if *cordoned { ("Cordoned", "no") } else { ("Uncordoned", "again") };
            context
                .events
                .normal(cluster, reason, &format!("broker {broker} gets {what} new replicas"))
                .await;
            Ok(())
        }
        Step::PermitAll => context.write("permit all", way()?.permit_all("hibernation".to_owned())).await,
        Step::Move(moves) => {
            let refused = context.write("move", way()?.reassign(moves.clone())).await?;
            told(refused)
        }
        Step::ElectPreferred(partitions) => {
            context.write("elect leaders", way()?.elect_preferred(partitions.clone())).await
        }
        Step::Unregister { broker } => {
            context.write("unregister", way()?.unregister(*broker)).await?;
            context
                .events
                .normal(cluster, "Unregistered", &format!("broker {broker} has left the cluster"))
                .await;
            Ok(())
        }
    }
}

fn told(refused: crate::brokers::Refusals) -> Result<(), LookError> {
    match refused.into_iter().next() {
        None => Ok(()),
        Some((at, reason)) => Err(LookError::Brokers(format!("{at}: {reason}"))),
    }
}

async fn note(
    context: &Context,
    cluster: &mut Cluster,
    change: impl FnOnce(&mut ClusterStatus),
) -> Result<(), LookError> {
    let mut status = cluster.status.clone().unwrap_or_default();
    change(&mut status);
    write_status(context, cluster, status).await
}

/// Records the keys in the status before altering the settings, so that a crash cannot leave a setting that
/// the operator would never remove.
async fn settings(
    context: &Context,
    cluster: &mut Cluster,
    way: &Arc<dyn Brokers>,
    change: Alteration,
    keys: &[String],
) -> Result<(), LookError> {
    let noted = cluster.status.as_ref().map(|status| status.dynamic_config_keys.clone()).unwrap_or_default();
    let mut both: Vec<String> = noted.iter().chain(keys).cloned().collect();
    both.sort();
    both.dedup();
    note(context, cluster, |status| status.dynamic_config_keys = both).await?;
    if change != Alteration::default() {
        let keys: Vec<&String> = change.set.keys().chain(&change.delete).collect();
        let note = format!("settings {keys:?} change without a restart");
        context.write("settings", way.alter_defaults(change)).await?;
        context.events.normal(cluster, "SettingsChanged", &note).await;
    }
    note(context, cluster, |status| status.dynamic_config_keys = keys.to_vec()).await
}

async fn label_rack(context: &Context, cluster: &Cluster, pod: &str, node: &str) -> Result<(), LookError> {
    let Some(rack) = cluster.spec.rack.as_ref().filter(|_| context.read_nodes) else { return Ok(()) };
    let nodes: Api<Node> = Api::all(context.client.clone());
    let Some(node) = nodes.get_opt(node).await? else { return Ok(()) };
    let Some(zone) = node.labels().get(&rack.topology_key) else { return Ok(()) };
    let patch = json!({"metadata": {"labels": {&rack.topology_key: zone}}});
    context.merge(&context.api::<Pod>(cluster), pod, patch).await
}
