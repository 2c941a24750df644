//! Keeps the plans in the controller's reassignment executor in line with the spec.
//!
//! The controller stores each plan under its name, with a reason that identifies what it was computed for. The
//! operator therefore needs no record of what it has submitted.

use super::{Plan, Step};
use crate::cluster::{Cluster, Rollout};
use crate::observed::BrokersView;
use ottla_metadata::placement;
use ottla_types::balance::{Approval, BALANCE_PLAN, Purpose};
use ottla_types::move_plan::{
    MAX_PLAN_MOVES, MoveLimits, MovePlanAction, MovePlanStatus, NewMovePlan, PlannedMove,
};

/// The name of one of the operator's plans.
#[derive(Debug, Clone, Copy)]
pub(super) struct MovePlan(&'static str);

pub(super) const DRAIN: MovePlan = MovePlan("operator/drain");
pub(super) const SPREAD: MovePlan = MovePlan("operator/spread");
pub(super) const REBALANCE: MovePlan = MovePlan("operator/rebalance");
/// The brokers start this plan, and the operator only cancels it.
pub(super) const BALANCE: MovePlan = MovePlan(BALANCE_PLAN);

impl MovePlan {
    pub(super) fn find(self, view: &BrokersView) -> Option<&MovePlanStatus> {
        view.move_plans.iter().find(|stored| stored.name == self.0)
    }

    pub(super) fn unfinished(self, view: &BrokersView) -> Option<&MovePlanStatus> {
        self.find(view).filter(|stored| !stored.state.is_finished())
    }

    pub(super) fn submit(self, reason: String, mut moves: Vec<PlannedMove>, limits: MoveLimits) -> Step {
        moves.truncate(MAX_PLAN_MOVES);
        Step::SubmitMoves(NewMovePlan { name: self.0.to_owned(), reason, moves, limits })
    }

    pub(super) fn approve(self, number: u32, reason: String, limits: MoveLimits) -> Step {
        Step::Approve(Approval { number, limits, name: Some(self.0.to_owned()), reason: Some(reason) })
    }

    pub(super) fn alter(self, action: MovePlanAction) -> Step {
        Step::AlterMoves { name: self.0, action }
    }

    pub(super) fn throttle(self, stored: &MovePlanStatus, limits: MoveLimits) -> Option<Step> {
        (stored.limits != limits).then(|| self.alter(MovePlanAction::SetLimits(limits)))
    }

    /// Cancels the plan if it is unfinished. Returns true in that case, in which `view` shows targets that are
    /// about to be reverted.
    pub(super) fn cancel(self, view: &BrokersView, plan: &mut Plan) -> bool {
        let (is_unfinished, step) = (self.unfinished(view).is_some(), self.alter(MovePlanAction::Cancel));
        if is_unfinished && !plan.steps.contains(&step) {
            plan.steps.push(step);
        }
        is_unfinished
    }
}

/// `Some` if the brokers should weigh the moves before they are submitted.
#[must_use]
pub fn weighing(new: &NewMovePlan, cluster: &Cluster) -> Option<Purpose> {
    if new.moves.is_empty() {
        None
    } else if new.name == DRAIN.0 {
        let recorded = cluster.status.iter().flat_map(|status| &status.leaving);
        Some(Purpose::Drain { brokers: recorded.copied().collect() })
    } else {
        (new.name == SPREAD.0).then_some(Purpose::Spread {})
    }
}

/// The limits of `rollout`, in which the other arguments replace those that they set.
#[must_use]
pub fn limits(rollout: &Rollout, max_moves: Option<i32>, bytes_per_second: Option<i64>) -> MoveLimits {
    MoveLimits {
        max_moves: Some(max_moves.unwrap_or(rollout.max_moves).unsigned_abs()),
        bytes_per_second: bytes_per_second.or(rollout.move_bytes_per_second).map(i64::unsigned_abs),
    }
}

/// Names the partitions of `moves`, and leaves out those that are already moving.
pub(super) fn startable(view: &BrokersView, moves: Vec<placement::Move>) -> Vec<PlannedMove> {
    let name = |planned: placement::Move| {
        let partition = view.partitions.get(planned.partition).filter(|partition| !partition.is_moving)?;
        let replicas = planned.replicas.iter().map(|id| id.0).collect();
        Some(PlannedMove { topic: partition.topic.clone(), partition: partition.partition, replicas })
    };
    moves.into_iter().filter_map(name).collect()
}
