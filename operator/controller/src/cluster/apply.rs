//! Applies a plan: first the non-disruptive steps, then the disruption, if there is one.
//!
//! A failed step is reported and does not stop the others. The safety of a disruption depends on the observed
//! state and the restart permit, never on another step of the same plan.

use super::observe::Observation;
use super::{image_check, objects, racks, restart, services, stateful_sets, volumes, write_status};
use crate::brokers::{Brokers, ConfigChange};
use crate::context::{Context, ReconcileError};
use k8s_openapi::api::core::v1::Pod;
use ottla_operator_core::cluster::{Cluster, ClusterStatus, PoolId};
use ottla_operator_core::names;
use ottla_operator_core::objects::StatefulSetShape;
use ottla_operator_core::observed::PermitScope;
use ottla_operator_core::plan::{Disruption, Plan, Step};
use ottla_operator_core::status::{PlanOutcome, RefusalReason};
use serde_json::json;
use std::sync::Arc;

pub(super) async fn apply(
    context: &Context,
    cluster: &mut Cluster,
    observation: &Observation,
    plan: &Plan,
) -> Result<PlanOutcome, ReconcileError> {
    let mut outcome = PlanOutcome { refusals: observation.refusals.clone(), ..PlanOutcome::default() };
    if observation.foreign_pools.contains(&PoolId::DEFAULT) {
        return Ok(outcome);
    }
    let can_start_pods =
        !plan.shapes.is_empty() && objects::apply_supporting(context, cluster, plan, &mut outcome).await?;
    // Permits take all brokers out of the bootstrap Service, so they are held only if the brokers can be
    // stopped.
    let cannot_hibernate = plan.disruption == Some(Disruption::Hibernate)
        && record(&mut outcome, check_hibernation(context, cluster, observation, plan).await)?.is_none();
    let mut steps = plan.steps.clone();
    if cannot_hibernate {
        steps.retain(|step| *step != Step::PermitAll);
        steps.extend(permit_releases(observation));
    }
    for step in &steps {
        let result = apply_step(context, cluster, observation, step).await;
        record_step(&mut outcome, step, result)?;
    }
    let is_recreating = observation.sets.values().any(|set| set.is_terminating);
    if plan.shapes.is_empty() || cannot_hibernate || is_recreating {
        return Ok(outcome);
    }
    // The pods are deleted first: once the StatefulSet has shrunk, no later plan would repeat this.
    if let Some(Disruption::Recreate(brokers)) = plan.disruption.as_ref().filter(|_| can_start_pods) {
        record(&mut outcome, restart::without_quorum(context, cluster, observation, brokers).await)?;
    }
    let mut outdated = Vec::new();
    for shape in plan.shapes.values() {
        if !(can_start_pods && apply_set(context, cluster, observation, shape, &mut outcome).await?) {
            outdated.push(shape);
        }
    }
    match &plan.disruption {
        Some(Disruption::Restart(choices)) if outdated.is_empty() => {
            let result = restart::permitted(context, cluster, observation, choices).await;
            outcome.wait = record(&mut outcome, result)?.flatten();
        }
        None if outdated.is_empty() => {
            if let Some(shape) = plan.recreates_set.and_then(|pool| plan.shapes.get(&pool)) {
                record(&mut outcome, stateful_sets::orphan_set(context, cluster, observation, shape).await)?;
            }
        }
        Some(stop @ (Disruption::Remove { .. } | Disruption::Hibernate)) => {
            record(&mut outcome, scale_down(context, cluster, observation, stop, &outdated).await)?;
        }
        _ => {}
    }
    Ok(outcome)
}

/// Checks that Kubernetes would stop all pods, and would keep their volumes.
async fn check_hibernation(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    plan: &Plan,
) -> Result<(), ReconcileError> {
    for &broker in observation.pods.keys() {
        volumes::check_kept(context, cluster, observation, broker).await?;
    }
    for shape in plan.shapes.values() {
        if shrinks(observation, shape) {
            stateful_sets::scale(context, cluster, observation, shape, true).await?;
        }
    }
    Ok(())
}

fn shrinks(observation: &Observation, shape: &StatefulSetShape) -> bool {
    observation.sets.get(&shape.pool).is_some_and(|set| shape.replicas < set.replicas)
}

/// Records a failure in `outcome`. A lost Lease or a concurrent change ends the reconciliation instead.
pub(super) fn record<T>(
    outcome: &mut PlanOutcome,
    result: Result<T, ReconcileError>,
) -> Result<Option<T>, ReconcileError> {
    match result {
        Ok(value) => return Ok(Some(value)),
        Err(error) if error.is_refusal() => {
            let refusal = RefusalReason::RequestRefused.with(error.to_string());
            if !outcome.refusals.contains(&refusal) {
                outcome.refusals.push(refusal);
            }
        }
        Err(error) if matches!(error, ReconcileError::NotLeader) || error.is_conflict() => return Err(error),
        Err(error) => outcome.errors.push(error.to_string()),
    }
    Ok(None)
}

fn record_step(
    outcome: &mut PlanOutcome,
    step: &Step,
    result: Result<(), ReconcileError>,
) -> Result<(), ReconcileError> {
    let refusal = match (step, result) {
        (Step::AlterSettings { .. }, Err(ReconcileError::Brokers(error))) => {
            RefusalReason::SettingsRefused.with(error)
        }
        (_, Err(ReconcileError::MovesRefused(error))) => RefusalReason::MovesRefused.with(error),
        (Step::ResizeClaim { .. }, Err(error)) if error.is_refusal() => {
            let advice = "revert spec.storage.size or the size of its pool, or set spec.storage.updateStrategy to Replace";
            RefusalReason::StorageBlocked.with(format!("{error}; {advice}"))
        }
        (Step::GrowClaim { .. }, Err(error)) if error.is_refusal() => {
            RefusalReason::StorageBlocked.with(format!("{error}; allow the expansion, or remove autoGrow"))
        }
        (Step::CheckImage(_), Err(error)) if error.is_refusal() => {
            let advice = "admit this pod, or set spec.features.checkImage to false";
            RefusalReason::ImageUnchecked.with(format!("{error}; {advice}"))
        }
        (Step::CheckScheduling(_), Err(error)) if error.is_refusal() => {
            let advice = "correct the spec, admit this pod, or set spec.rollout.skipSchedulingCheck";
            RefusalReason::Unschedulable.with(format!("{error}; {advice}"))
        }
        (_, result) => return record(outcome, result).map(drop),
    };
    // The claims of all brokers are refused for the same cause.
    if !outcome.refusals.iter().any(|known| known.reason == refusal.reason) {
        outcome.refusals.push(refusal);
    }
    Ok(())
}

fn permit_releases(observation: &Observation) -> Vec<Step> {
    let brokers = observation.brokers.iter().flat_map(|view| &view.brokers);
    let held = brokers.filter(|(_, view)| view.unused_permit == Some(PermitScope::Cluster));
    held.filter_map(|(&broker, view)| Some(Step::ReleasePermit { broker, epoch: view.permit? })).collect()
}

/// Returns true if the StatefulSet has the planned shape.
async fn apply_set(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    shape: &StatefulSetShape,
    outcome: &mut PlanOutcome,
) -> Result<bool, ReconcileError> {
    if observation.foreign_pools.contains(&shape.pool) {
        return Ok(false);
    }
    if let Some(conflict) = stateful_sets::occupied_ordinal(context, cluster, observation, shape).await? {
        outcome.refusals.push(conflict);
        return Ok(false);
    }
    Ok(record(outcome, stateful_sets::update(context, cluster, observation, shape).await)?.is_some())
}

async fn scale_down(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    stop: &Disruption,
    outdated: &[&StatefulSetShape],
) -> Result<(), ReconcileError> {
    for shape in outdated {
        if shrinks(observation, shape) {
            stateful_sets::scale(context, cluster, observation, shape, false).await?;
        }
    }
    let (reason, note) = match stop {
        Disruption::Remove { broker } => {
            ("BrokerRemoved", format!("stopping broker {broker}, which is drained"))
        }
        _ => ("Hibernating", "stopping all brokers and keeping their volumes".to_owned()),
    };
    context.events.normal(cluster, reason, &note).await;
    Ok(())
}

async fn apply_step(
    context: &Context,
    cluster: &mut Cluster,
    observation: &Observation,
    step: &Step,
) -> Result<(), ReconcileError> {
    let admin = || observation.admin.as_ref().ok_or_else(|| "the brokers are unreachable".to_owned());
    let secrets = || observation.secrets.as_ref().ok_or_else(|| "the Secrets are unusable".to_owned());
    match step {
        Step::RetryPodCreation(pools) => stateful_sets::retry_pod_creation(context, cluster, pools).await,
        Step::DeleteSet { name, uid } => stateful_sets::delete_set(context, cluster, name, uid).await,
        Step::RemoveFinalizer { pod } => volumes::remove_finalizer(context, &context.api(cluster), pod).await,
        Step::ForceDeletePod { pod, uid } | Step::DeleteSchedulingCheck { name: pod, uid } => {
            volumes::force_delete_pod(context, cluster, pod, uid).await
        }
        Step::SetClaimMetadata { claim, metadata } => {
            volumes::set_metadata(context, cluster, claim, metadata).await
        }
        Step::AnnotateClaim { claim, key, value } => {
            volumes::annotate(context, cluster, claim, key, value.as_deref()).await
        }
        Step::SetClaimOwner { name, owned } => volumes::set_owner(context, cluster, name, *owned).await,
        Step::ResizeClaim { name, size } | Step::GrowClaim { name, size } => {
            volumes::resize(context, cluster, name, size).await
        }
        Step::DeleteClaim { claim, reason } => volumes::delete(context, cluster, claim, reason).await,
        Step::ReleasePermit { broker, epoch } => {
            context.write("release", admin()?.release_permit(*broker, *epoch)).await
        }
        Step::AnnotatePod { pod, patch } => {
            context.merge(&context.api::<Pod>(cluster), pod, patch.clone()).await
        }
        Step::LabelRack { pod, uid, rack } => racks::label_pod(context, cluster, pod, uid, rack).await,
        Step::DeleteService { name, uid } => services::delete(context, cluster, name, uid).await,
        Step::AdvanceCa(kind) => secrets()?.advance_ca(context, cluster, *kind, observation.now).await,
        Step::SetCaOwner(kind) => secrets()?.set_owner(context, cluster, *kind).await,
        Step::IssueBrokerCertificate { hosts } => secrets()?.issue_for_brokers(context, cluster, hosts).await,
        Step::RefreshVolumes { pod, hash } => {
            let patch = json!({"metadata": {"annotations": {names::CERTIFICATES_HASH: hash}}});
            context.merge(&context.api::<Pod>(cluster), pod, patch).await
        }
        Step::RecordLeaving(brokers) => {
            update_status(context, cluster, |status| status.leaving.clone_from(brokers)).await
        }
        Step::RecordSpreading(brokers) => {
            update_status(context, cluster, |status| status.spreading.clone_from(brokers)).await
        }
        Step::AlterSettings { set, delete, keys } => {
            let change = ConfigChange { set: set.clone(), delete: delete.clone() };
            alter_settings(context, cluster, admin()?, change, keys).await
        }
        Step::RaiseFeatures { levels, status } => {
            update_status(context, cluster, |stored| stored.features = Some(status.clone())).await?;
            raise_features(context, cluster, admin()?, levels).await
        }
        Step::CheckImage(pod) | Step::CheckScheduling(pod) => {
            image_check::create(context, cluster, Pod::clone(pod)).await
        }
        Step::Restore(step) => super::restore::apply(context, cluster, observation, step).await,
        Step::DeleteImageCheck { uid } => image_check::delete(context, cluster, uid).await,
        Step::Cordon { broker, cordoned } => {
            context.write("cordon", admin()?.cordon(*broker, *cordoned)).await?;
            let reason = if *cordoned { "Cordoned" } else { "Uncordoned" };
            let note = format!("{} broker {broker}", reason.to_lowercase());
            context.events.normal(cluster, reason, &note).await;
            Ok(())
        }
        Step::PermitAll => context.write("permit all", admin()?.permit_all("hibernation".to_owned())).await,
        Step::SubmitMoves(moves) => {
            super::balance::submit(context, cluster, admin()?.as_ref(), moves.clone()).await
        }
        Step::Approve(approval) => context.write("submit moves", admin()?.approve(approval.clone())).await,
        Step::AlterMoves { name, action } => {
            context.write("alter moves", admin()?.alter_move_plan((*name).to_owned(), *action)).await
        }
        Step::Move(moves) => {
            let refused = context.write("move", admin()?.reassign(moves.clone())).await?;
            first_refusal(refused)
        }
        Step::ElectPreferred(partitions) => {
            context.write("elect leaders", admin()?.elect_preferred(partitions.clone())).await
        }
        Step::Unregister { broker } => {
            context.write("unregister", admin()?.unregister(*broker)).await?;
            context.events.normal(cluster, "Unregistered", &format!("unregistered broker {broker}")).await;
            Ok(())
        }
    }
}

fn first_refusal(refused: crate::brokers::Refusals) -> Result<(), ReconcileError> {
    match refused.into_iter().next() {
        None => Ok(()),
        Some((at, reason)) => Err(ReconcileError::Brokers(format!("{at}: {reason}"))),
    }
}

pub(super) async fn update_status(
    context: &Context,
    cluster: &mut Cluster,
    change: impl FnOnce(&mut ClusterStatus),
) -> Result<(), ReconcileError> {
    let mut status = cluster.status.clone().unwrap_or_default();
    change(&mut status);
    write_status(context, cluster, status).await
}

/// Records the keys in the status before altering the settings, so that a crash cannot leave a setting that
/// the operator would never remove.
async fn alter_settings(
    context: &Context,
    cluster: &mut Cluster,
    admin: &Arc<dyn Brokers>,
    change: ConfigChange,
    keys: &[String],
) -> Result<(), ReconcileError> {
    let recorded =
        cluster.status.as_ref().map(|status| status.dynamic_config_keys.clone()).unwrap_or_default();
    let mut both: Vec<String> = recorded.iter().chain(keys).cloned().collect();
    both.sort();
    both.dedup();
    update_status(context, cluster, |status| status.dynamic_config_keys = both).await?;
    if change != ConfigChange::default() {
        let keys: Vec<&String> = change.set.keys().chain(&change.delete).collect();
        let note = format!("updated dynamic settings {keys:?}");
        context.write("settings", admin.alter_defaults(change)).await?;
        context.events.normal(cluster, "SettingsChanged", &note).await;
    }
    update_status(context, cluster, |status| status.dynamic_config_keys = keys.to_vec()).await
}

async fn raise_features(
    context: &Context,
    cluster: &Cluster,
    admin: &Arc<dyn Brokers>,
    levels: &[(String, i32)],
) -> Result<(), ReconcileError> {
    context.write("features", admin.raise_features(levels.to_vec())).await?;
    let each: Vec<String> = levels.iter().map(|(name, level)| format!("{name} to {level}")).collect();
    context.events.normal(cluster, "FeaturesRaised", &format!("raised {}", each.join(" and "))).await;
    Ok(())
}
