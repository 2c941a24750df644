//! The conditions of a Cluster. `docs/troubleshoot/kubernetes.md` lists every reason.

use super::{PlanOutcome, Refusal, RefusalReason, features, overdue, tiered_storage};
use crate::cluster::{ClusterStatus, RestartUnit};
use crate::conditions;
use crate::observed::{BrokersView, Observed};
use crate::plan::{OperationKind, Plan, WaitReason, has_paused_cleanup};
use ottla_types::settings::CLEANUP_PAUSED;

/// Whether a condition is true, its reason, and its message.
pub(super) type Verdict = (bool, &'static str, String);

/// Derives the conditions from the other fields of `status`, which still has the previous conditions.
pub(super) fn update(
    status: &mut ClusterStatus,
    observed: &Observed<'_>,
    plan: &Plan,
    outcome: &PlanOutcome,
) {
    let stall = stall(plan, outcome).or_else(|| overdue::find(status, observed));
    let unless_stalled = |verdict: Verdict| match &stall {
        Some(stall) => (false, stall.reason.as_str(), stall.message.clone()),
        None => verdict,
    };
    let mut ready = ready(status, observed);
    if ready.0 {
        ready = broken_listener(status, observed, plan).unwrap_or(ready);
    }
    if outcome.lacks_bootstrap
        || !observed.cluster.spec.hibernate && !observed.pods.values().any(|pod| pod.is_running)
    {
        ready = unless_stalled(ready);
    }
    let trouble = stall.as_ref().map(|stall| &stall.message).or(plan.deleted_claims.as_ref());
    let progressing = progressing(status, plan, stall.as_ref(), outcome);
    // Flux's kstatus takes the first of Reconciling and Stalled that is true, so they exclude each other.
    let is_reconciling = progressing.0 && stall.is_none() && !is_rebalance_paused(plan);
    let reconciling = is_reconciling.then(|| progressing.clone());
    for (kind, verdict) in [
        ("Ready", Some(ready)),
        ("Healthy", Some(healthy(status, observed, outcome, trouble))),
        ("Progressing", Some(progressing)),
        ("ConfigurationApplied", Some(unless_stalled(applied(plan)))),
        ("Reconciling", reconciling),
        ("Stalled", stall.as_ref().map(|stall| (true, stall.reason.as_str(), stall.message.clone()))),
        ("VolumesAtRisk", plan.deleted_claims.clone().map(|message| (true, "ClaimDeleted", message))),
        ("Quiesced", quiesced(observed, plan)),
        ("Restored", tiered_storage::restored(observed.cluster)),
        ("BackupFound", tiered_storage::backup_found(observed)),
        ("CleanupPaused", cleanup_paused(observed)),
        ("FeaturesHeldBack", plan.features.as_ref().and_then(features::held_back)),
        ("RollbackPossible", plan.features.as_ref().and_then(|it| features::rollback(it, observed))),
    ] {
        match verdict {
            Some((is_true, reason, message)) => {
                conditions::set(
                    &mut status.conditions,
                    kind,
                    is_true,
                    reason,
                    &message,
                    status.observed_generation,
                );
            }
            None => status.conditions.retain(|condition| condition.type_ != kind),
        }
    }
}

/// All refusals in one message, under the reason of the first.
fn stall(plan: &Plan, outcome: &PlanOutcome) -> Option<Refusal> {
    let invalid = plan.invalid.iter().map(|invalid| RefusalReason::InvalidSpec.with(invalid.to_string()));
    let storage = plan.storage_blocked.iter().map(|message| RefusalReason::StorageBlocked.with(message));
    let all =
        invalid.chain(outcome.refusals.iter().cloned()).chain(storage).chain(plan.recovery_blocked.clone());
    let listeners = plan.listener_faults.iter().filter_map(|fault| Some(fault.reason?.with(fault.message())));
    let all = all.chain(plan.refusals.iter().cloned()).chain(listeners);
    all.reduce(|first, next| first.reason.with(format!("{}; {}", first.message, next.message)))
}

/// Clients are served. A cluster that starts needs all its brokers, and later only enough for every partition.
fn ready(status: &ClusterStatus, observed: &Observed<'_>) -> Verdict {
    let spec = &observed.cluster.spec;
    if spec.hibernate && !observed.is_awake() {
        return match observed.pods.len() {
            0 => (false, "Hibernating", "all brokers are stopped".to_owned()),
            left => (false, "Hibernating", format!("{left} brokers are stopping")),
        };
    }
    let problem =
        observed.pods.values().find_map(|pod| Some(format!("; {}: {}", pod.name, pod.problem.as_ref()?)));
    let problem = problem.unwrap_or_default();
    let ready = observed.pods.values().filter(|pod| pod.is_ready).count();
    let shortage = format!("{ready} of {} brokers are ready{problem}", spec.total_replicas());
    let offline = status.partitions.map_or(0, |partitions| partitions.offline);
    match &observed.brokers {
        Err(_) if ready == 0 && status.cluster_id.is_none() => (false, "Creating", shortage),
        Err(error) => (false, "BrokersUnreachable", format!("{error}{problem}")),
        Ok(_) if offline > 0 => (false, "Offline", format!("{offline} partitions have no leader{problem}")),
        Ok(view) if ready == 0 || !has_enough_brokers(status, observed, view) => {
            (false, "BrokersNotReady", shortage)
        }
        Ok(_) if status.tiered_storage.as_ref().is_some_and(|tier| tier.awaits_restore) => {
            (false, "AwaitingRestore", "the brokers create no topics until they are restored".to_owned())
        }
        Ok(_) => {
            let bootstrap = status.bootstrap.as_deref().unwrap_or_default();
            let serving = observed
                .pods
                .iter()
                .filter(|(id, pod)| pod.is_ready && !spec.is_controller_only(**id))
                .count();
            (true, "Ready", format!("{serving} brokers serve clients at {bootstrap}"))
        }
    }
}

/// A fault does not make a ready cluster unready if it lies in a change that has reached no serving broker.
fn broken_listener(status: &ClusterStatus, observed: &Observed<'_>, plan: &Plan) -> Option<Verdict> {
    let was_ready = conditions::is_true(&status.conditions, "Ready");
    let is_current =
        |id: &i32| observed.pods.contains_key(id) && plan.restarts.iter().all(|(due, _)| due != id);
    let brokers = &observed.brokers.as_ref().ok()?.brokers;
    let fault = plan.listener_faults.iter().find(|fault| match fault.broker {
        Some(id) if !was_ready => observed.pods.contains_key(&id),
        Some(id) => {
            is_current(&id) && brokers.get(&id).is_some_and(|it| it.replicas > 0 || fault.reason.is_some())
        }
        None => !was_ready || brokers.keys().any(is_current),
    })?;
    Some((false, fault.reason.map_or("AddressPending", RefusalReason::as_str), fault.message()))
}

fn has_enough_brokers(status: &ClusterStatus, observed: &Observed<'_>, view: &BrokersView) -> bool {
    let was_ready = conditions::is_true(&status.conditions, "Ready");
    let is_growing = status.step.as_ref().is_some_and(|step| step.kind == OperationKind::ScaleUp.as_str());
    let is_missing = |id: &i32| {
        let broker = view.brokers.get(id);
        let is_joining =
            (was_ready || is_growing) && broker.is_none_or(|broker| broker.replicas == 0 && !broker.is_voter);
        // The controller knows that a broker is back before the kubelet has probed it.
        let is_back = was_ready && broker.is_some_and(|broker| broker.is_caught_up);
        !(is_joining || is_back || observed.pods.get(id).is_some_and(|pod| pod.is_ready))
    };
    let is_restarting = view.brokers.values().any(|broker| broker.permit.is_some())
        || observed.pods.values().any(|pod| pod.is_terminating);
    let missing: Vec<i32> = observed.members().wanted().map(|member| member.id).filter(is_missing).collect();
    let is_planned = was_ready && is_restarting && may_restart_together(observed, view, &missing);
    // A start is an operation until its last broker is available. Scripts wait for that, and then create topics.
    let has_started = was_ready || status.step.is_none();
    missing.is_empty() || is_planned || has_started && view.under_min_isr == 0
}

fn may_restart_together(observed: &Observed<'_>, view: &BrokersView, brokers: &[i32]) -> bool {
    let rack = |id: &i32| view.brokers.get(id)?.rack.as_ref();
    let first = brokers.first().and_then(rack);
    let is_one_zone = first.is_some() && brokers.iter().all(|id| rack(id) == first);
    brokers.len() == 1 || is_one_zone && observed.cluster.spec.rollout.restart_by == RestartUnit::Zone
}

/// Every broker is ready, every replica is in sync, and no step has failed.
fn healthy(
    status: &ClusterStatus,
    observed: &Observed<'_>,
    outcome: &PlanOutcome,
    trouble: Option<&String>,
) -> Verdict {
    let spec = &observed.cluster.spec;
    let counts = status.partitions.unwrap_or_default();
    let mut problems = Vec::new();
    if !spec.hibernate {
        problems.extend(observed.brokers.as_ref().err().map(|error| ("BrokersUnreachable", error.clone())));
        let states = [
            (counts.offline, "have no leader"),
            (counts.under_min_isr, "are below min.insync.replicas"),
            (counts.under_replicated, "are under-replicated"),
        ];
        for (count, state) in states.into_iter().filter(|(count, _)| *count > 0) {
            problems.push(("UnderReplicated", format!("{count} partitions {state}")));
        }
        for member in observed.members().wanted().filter(|member| !member.has_ready_pod()) {
            let is_full = member.registration.is_some_and(|broker| broker.is_full);
            let state = if is_full { "its volume is full or takes no writes" } else { "not ready" };
            let problem = member.pod.and_then(|pod| pod.problem.as_deref()).unwrap_or(state);
            problems.push(("BrokersNotReady", format!("broker {}: {problem}", member.id)));
        }
    }
    let failures = outcome.errors.iter().chain(trouble);
    problems.extend(failures.map(|message| ("Problems", message.clone())));
    match problems.into_iter().reduce(|(reason, first), (_, next)| (reason, format!("{first}; {next}"))) {
        Some((reason, message)) => (false, reason, message),
        None => (true, "Healthy", String::new()),
    }
}

/// False only when nothing is left to do, so that `kubectl wait` cannot mistake a refusal for completion.
fn progressing(
    status: &ClusterStatus,
    plan: &Plan,
    stall: Option<&Refusal>,
    outcome: &PlanOutcome,
) -> Verdict {
    match (plan.operation.as_ref().zip(status.step.as_ref()), stall) {
        (Some((operation, step)), _) => (true, operation.kind.as_str(), step.message.clone()),
        (None, Some(stall)) => (true, "Stalled", stall.message.clone()),
        (None, None) => match &plan.held_back {
            Some(change) => (true, "Paused", change.clone()),
            None if plan.is_idle() && outcome.errors.is_empty() => (false, "Done", String::new()),
            None => (true, "Changing", outcome.errors.join("; ")),
        },
    }
}

/// A paused rebalancing is what was asked for, although it stays an operation.
fn is_rebalance_paused(plan: &Plan) -> bool {
    let operation = plan.operation.as_ref().map(|operation| (operation.kind, operation.wait));
    operation == Some((OperationKind::Rebalance, Some(WaitReason::Paused)))
}

fn applied(plan: &Plan) -> Verdict {
    let brokers: Vec<String> = plan.restarts.iter().map(|(broker, _)| broker.to_string()).collect();
    match &plan.operation {
        _ if !brokers.is_empty() => {
            (false, "RestartPending", format!("brokers {} still need a restart", brokers.join(", ")))
        }
        Some(operation) if !matches!(operation.kind, OperationKind::Spread | OperationKind::Rebalance) => {
            (false, operation.kind.as_str(), operation.message.clone())
        }
        _ => match &plan.held_back {
            Some(change) => (false, "Paused", change.clone()),
            None => (true, "Applied", String::new()),
        },
    }
}

fn quiesced(observed: &Observed<'_>, plan: &Plan) -> Option<Verdict> {
    let spec = &observed.cluster.spec;
    if spec.hibernate && observed.pods.is_empty() {
        let volumes = plan.deleted_claims.as_deref().unwrap_or("their volumes are kept");
        return Some((true, "Hibernating", format!("all brokers are stopped and {volumes}")));
    }
    spec.paused.then(|| (true, "Paused", "the operator changes nothing while spec.paused is set".to_owned()))
}

fn cleanup_paused(observed: &Observed<'_>) -> Option<Verdict> {
    let dynamic = &observed.brokers.as_ref().ok()?.dynamic;
    dynamic.get(CLEANUP_PAUSED).filter(|value| value.trim().eq_ignore_ascii_case("true"))?;
    let remedy = match observed.cluster.spec.recovery.as_ref().and_then(|it| it.accept_plan.as_ref()) {
        Some(plan) => format!("set spec.recovery.resumeCleanup to {plan}"),
        None if has_paused_cleanup(observed.cluster) => {
            "set spec.tieredStorage.restore.resumeCleanup to true".to_owned()
        }
        None => format!("delete the cluster-wide setting {CLEANUP_PAUSED}"),
    };
    let message =
        format!("retention and compaction are paused; check the topics' settings, and then {remedy}");
    Some((true, "CleanupPaused", message))
}
