//! Plans the rebalancing that `spec.rebalance` requests. Each request runs once, and scaling takes precedence.

use super::move_plans::{self, REBALANCE};
use super::size::Size;
use super::{Operation, OperationKind, Plan, Step, WaitReason, moves, racks, tiered_storage};
use crate::cluster::{BalanceStatus, RebalancePhase, RebalanceState, RebalanceStatus};
use crate::observed::{BrokersView, Observed};
use ottla_types::move_plan::{MAX_PLAN_MOVES, MovePlanAction, MovePlanState, MovePlanStatus, REPAIR_PLAN};

fn reason(id: &str) -> String {
    format!("spec.rebalance.id is {id}")
}

fn is_final(phase: RebalancePhase) -> bool {
    matches!(phase, RebalancePhase::Completed | RebalancePhase::Cancelled)
}

/// The new value of `status.rebalance`. A final one is kept, because the controller forgets old plans.
pub(super) fn status(observed: &Observed<'_>) -> Option<RebalanceStatus> {
    let request = observed.cluster.spec.rebalance.as_ref();
    let recorded = observed.cluster.status.as_ref().and_then(|status| status.rebalance.as_ref());
    let id = request.map(|it| &it.id).or(recorded.map(|it| &it.id))?;
    let recorded = recorded.filter(|it| it.id == *id).cloned();
    let pending = RebalanceStatus { id: id.clone(), ..RebalanceStatus::default() };
    let Ok(view) = &observed.brokers else { return recorded.or(Some(pending)) };
    let stored = REBALANCE.find(view).filter(|stored| stored.reason == reason(id));
    let known = recorded.filter(|it| is_final(it.phase)).or_else(|| Some(progress(id, stored?)));
    let mut status = known.unwrap_or(pending);
    if status.phase == RebalancePhase::Pending {
        status.phase = match request.map(|it| it.state) {
            Some(RebalanceState::Running) => RebalancePhase::Pending,
            Some(RebalanceState::Paused) => RebalancePhase::Paused,
            Some(RebalanceState::Cancelled) | None => RebalancePhase::Cancelled,
        };
    }
    Some(status)
}

pub(super) fn balancer_status(observed: &Observed<'_>) -> Option<BalanceStatus> {
    let view = observed.brokers.as_ref().ok()?;
    let unfinished = view.move_plans.iter().filter(|stored| !stored.state.is_finished());
    Some(BalanceStatus::new(view.balance.as_ref()?, unfinished.count()))
}

fn progress(id: &str, stored: &MovePlanStatus) -> RebalanceStatus {
    let count = |number: usize| i32::try_from(number).unwrap_or(i32::MAX);
    RebalanceStatus {
        id: id.to_owned(),
        phase: match stored.state {
            MovePlanState::Running => RebalancePhase::Running,
            MovePlanState::Paused => RebalancePhase::Paused,
            // A full plan may have left moves out, so another one follows.
            MovePlanState::Completed if stored.total >= MAX_PLAN_MOVES => RebalancePhase::Pending,
            MovePlanState::Completed => RebalancePhase::Completed,
            MovePlanState::Cancelled => RebalancePhase::Cancelled,
        },
        total: count(stored.total),
        moving: count(stored.moving),
        done: count(stored.done),
        skipped: count(stored.skipped),
        bytes_per_second: stored.bytes_per_second.try_into().ok().filter(|_| !stored.state.is_finished()),
        message: stored.wait.map(|wait| wait.to_string()),
    }
}

pub(super) fn plan(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    let (Ok(view), spec) = (&observed.brokers, &observed.cluster.spec) else { return };
    let request = spec.rebalance.as_ref().filter(|request| request.state != RebalanceState::Cancelled);
    let Some((request, mut status)) = request.zip(plan.rebalance.clone().filter(|it| !is_final(it.phase)))
    else {
        REBALANCE.cancel(view, plan);
        return;
    };
    let is_paused = request.state == RebalanceState::Paused;
    let limits = move_plans::limits(&spec.rollout, request.max_moves, request.bytes_per_second);
    match REBALANCE.unfinished(view) {
        Some(stored) if stored.reason != reason(&request.id) => _ = REBALANCE.cancel(view, plan),
        Some(stored) => {
            plan.steps.extend(REBALANCE.throttle(stored, limits));
            if is_paused != (stored.state == MovePlanState::Paused) {
                let action = if is_paused { MovePlanAction::Pause } else { MovePlanAction::Resume };
                plan.steps.push(REBALANCE.alter(action));
            }
        }
        None if is_paused => {}
        None => {
            status.message = obstacle(observed, view, size, plan);
            if status.message.is_none() {
                if let Some(number) = request.proposal {
                    plan.steps.push(REBALANCE.approve(number.unsigned_abs(), reason(&request.id), limits));
                } else if let Some(rules) = plan.topic_rules(observed) {
                    let moves = move_plans::startable(view, moves::even_moves(observed, view, rules));
                    plan.steps.push(REBALANCE.submit(reason(&request.id), moves, limits));
                } else {
                    status.message =
                        Some("the rebalancing starts once the rules of the topics can be read".to_owned());
                }
            }
        }
    }
    if !is_paused {
        let moved = || format!("{} of {} partitions are moved", status.done, status.total);
        let message = status.message.clone().unwrap_or_else(moved);
        let left = usize::try_from(status.total - status.done - status.skipped).unwrap_or(0);
        plan.report(Operation::new(OperationKind::Rebalance, None, Some(WaitReason::Moving), message, left));
    }
    plan.rebalance = Some(status);
}

/// The moves are computed once, so they wait until the brokers and the assignments are stable.
fn obstacle(observed: &Observed<'_>, view: &BrokersView, size: &Size, plan: &Plan) -> Option<String> {
    let is_scaling =
        !size.leaving.is_empty() || plan.steps.iter().any(|it| matches!(it, Step::RecordSpreading(_)));
    // The controller's repair yields to other plans.
    let mut others = view.move_plans.iter().filter(|stored| stored.name != REPAIR_PLAN);
    let has_plans = others.any(|stored| !stored.state.is_finished());
    let cause = if let Some(operation) = &plan.operation {
        format!("the operation {} has ended", operation.kind.as_str())
    } else if is_scaling || has_plans || view.moving() > 0 {
        "the other reassignments have ended".to_owned()
    } else if racks::is_any_changing(observed) {
        "all brokers have their racks".to_owned()
    } else if tiered_storage::outage(observed, plan).is_some() {
        "all brokers can use the bucket".to_owned()
    } else if let Some(broker) = plan.listener_faults.iter().find_map(|fault| fault.broker) {
        format!("clients can reach broker {broker}")
    } else {
        format!("broker {} is ready", size.planned().find(|id| !observed.is_available(*id))?)
    };
    Some(format!("the rebalancing starts once {cause}"))
}
