//! Handles the requests that submit, alter and describe move plans. A refused request changes nothing.

use super::{complete_if_empty, end_move, forget_intention, release, update_plan};
use crate::capacity::ReplicaGrowth;
use crate::topics::{self, Assignment, racks};
use crate::{Controller, ControllerResult, Draft, Reply};
use ottla_metadata::record::{MoveStage, RemoveMovePlan};
use ottla_metadata::{Image, MoveImage, MovePlanImage};
use ottla_types::move_plan::{
    MAX_PLAN_MOVES, MAX_PLAN_NAME_BYTES, MAX_PLAN_REASON_BYTES, MAX_PLANS, MoveLimits, MovePlanAction,
    MovePlanState, MovePlanStatus, NewMovePlan, REPAIR_PLAN,
};
use ottla_types::{ApiError, BrokerId, ErrorCode, TopicIdPartition};
use std::collections::BTreeMap;

pub(super) type Targets = BTreeMap<TopicIdPartition, Vec<BrokerId>>;

impl Controller {
    pub(crate) fn describe_move_plans(&self) -> ControllerResult {
        let plans = self.image.move_plans().values().map(|plan| self.plan_status(&self.image, plan));
        ControllerResult::reply(Reply::MovePlans(Ok(plans.collect())))
    }

    pub(crate) fn submit_move_plan(&mut self, new: NewMovePlan) -> ControllerResult {
        let total = new.moves.len();
        self.submit_moves(new, total)
    }

    /// A proposal never takes a partition from another plan, and never restores replicas that have changed.
    pub(crate) fn submit_proposal(
        &mut self,
        mut new: NewMovePlan,
        expected: &[(TopicIdPartition, Vec<BrokerId>)],
    ) -> ControllerResult {
        if let Some(other) = self.image.unfinished_plans().next() {
            let is_repeated = other.name == new.name && other.reason == new.reason;
            let message = format!("The plan {} is unfinished; wait for it, or cancel it.", other.name);
            let result = if is_repeated {
                Ok(self.plan_status(&self.image, other))
            } else {
                Err(ApiError::new(ErrorCode::PolicyViolation, message))
            };
            return ControllerResult::reply(Reply::MovePlan(result));
        }
        let total = new.moves.len();
        let mut still_applies = expected.iter().map(|(key, replicas)| {
            self.image
                .partition(*key)
                .is_some_and(|partition| !partition.is_reassigning() && partition.replicas == *replicas)
        });
        new.moves.retain(|_| still_applies.next() == Some(true));
        // An approval that is repeated must not replace the record of the plan that has run.
        if total > 0 && new.moves.is_empty() {
            let message = "All partitions of the proposal have changed since it was made; ask for a new one.";
            return ControllerResult::reply(Reply::MovePlan(Err(ApiError::new(
                ErrorCode::PolicyViolation,
                message,
            ))));
        }
        self.submit_moves(new, total)
    }

    /// Those of the `total` moves that `new` lacks count as skipped.
    fn submit_moves(&mut self, new: NewMovePlan, total: usize) -> ControllerResult {
        let resolved = self.check_plan(&new).and_then(|()| resolve(&self.image, &new));
        let targets = match resolved.and_then(|targets| self.check_room(&targets).map(|()| targets)) {
            Ok(targets) => targets,
            Err(error) => return ControllerResult::reply(Reply::MovePlan(Err(error))),
        };
        let skipped = (total - targets.len()) as u32;
        let NewMovePlan { name, reason, limits, .. } = new;
        let plan = MovePlanImage { name, reason, limits, skipped, ..MovePlanImage::default() };
        let mut draft = self.draft();
        let id = self.store_plan(&mut draft, plan, targets);
        self.reply_with_plan(draft, id)
    }

    /// Only the outcome must fit into the brokers' memory, because few partitions move at a time.
    fn check_room(&self, targets: &Targets) -> Result<(), ApiError> {
        let mut growth = ReplicaGrowth::default();
        for (key, target) in targets {
            if let Some((topic, partition)) = self.image.topic(key.topic_id).zip(self.image.partition(*key)) {
                growth.replace(&partition.replicas, target);
                growth.transfer(&partition.replicas, target, self.coordinator_bytes(topic, partition));
            }
        }
        self.check_moved_replicas(&self.image, &growth)
    }

    /// Records `plan` with the moves to `targets`, in place of any plan of its name, and returns its new id.
    pub(super) fn store_plan(&self, draft: &mut Draft, plan: MovePlanImage, targets: Targets) -> u64 {
        let replaced = find(&draft.image, &plan.name).map(|replaced| replaced.id);
        // Plans are removed only here, so the latest id is always in the image.
        let id = draft.image.move_plans().get_max().map_or(1, |(id, _)| id + 1);
        draft.push(MovePlanImage { id, ..plan }.to_record());
        for (key, target) in targets {
            self.add_move(draft, id, key, target);
        }
        if let Some(replaced) = replaced {
            for (key, planned) in draft.image.move_plans()[&replaced].moving.clone() {
                draft.push(planned.to_record(id, key, MoveStage::Moving));
            }
            draft.push(RemoveMovePlan { plan_id: replaced });
        }
        complete_if_empty(draft, id);
        let plans = draft.image.move_plans().clone();
        for old in plans.values().rev().filter(|plan| plan.state.is_finished()).skip(MAX_PLANS) {
            draft.push(RemoveMovePlan { plan_id: old.id });
        }
        id
    }

    /// A reassignment in flight is adopted if it has the same target, and reverted otherwise.
    fn add_move(&self, draft: &mut Draft, id: u64, key: TopicIdPartition, target: Vec<BrokerId>) {
        let Some(partition) = draft.image.partition(key).cloned() else { return };
        let without = |excluded: &[BrokerId]| -> Vec<BrokerId> {
            partition.replicas.iter().copied().filter(|id| !excluded.contains(id)).collect()
        };
        let earlier = release(draft, key).filter(|_| partition.is_reassigning());
        let original = earlier.map_or_else(|| without(&partition.adding), |earlier| earlier.original);
        let stage = if partition.is_reassigning() && without(&partition.removing) == target {
            MoveStage::Moving
        } else {
            self.revert(draft, key, &original);
            MoveStage::Pending
        };
        draft.push(MoveImage { original, target }.to_record(id, key, stage));
    }

    pub(crate) fn alter_move_plan(&mut self, name: &str, action: MovePlanAction) -> ControllerResult {
        let (id, state) = match self.check_action(name, action) {
            Ok(plan) => (plan.id, plan.state),
            Err(error) => return ControllerResult::reply(Reply::MovePlan(Err(error))),
        };
        let mut draft = self.draft();
        match action {
            _ if state.is_finished() => {}
            MovePlanAction::Pause => update_plan(&mut draft, id, |plan| plan.state = MovePlanState::Paused),
            MovePlanAction::Resume => update_plan(&mut draft, id, |plan| plan.state = MovePlanState::Running),
            MovePlanAction::SetLimits(limits) => update_plan(&mut draft, id, |plan| plan.limits = limits),
            MovePlanAction::Cancel => {
                if name == REPAIR_PLAN {
                    // The administrator has decided where these partitions stay, so the repair must not return.
                    let plan = &self.image.move_plans()[&id];
                    for &key in plan.moving.keys().chain(plan.pending.keys()) {
                        forget_intention(&mut draft, key);
                    }
                }
                self.cancel_plan(&mut draft, id);
            }
        }
        self.reply_with_plan(draft, id)
    }

    pub(super) fn cancel_plan(&self, draft: &mut Draft, id: u64) {
        self.end_moves(draft, id);
        let plan = draft.image.move_plans()[&id].clone();
        for (&key, planned) in &plan.moving {
            self.revert(draft, key, &planned.original);
        }
        for &key in plan.moving.keys().chain(plan.pending.keys()) {
            end_move(draft, id, key, MoveStage::Skipped);
        }
        update_plan(draft, id, |plan| plan.state = MovePlanState::Cancelled);
    }

    fn reply_with_plan(&mut self, draft: Draft, id: u64) -> ControllerResult {
        let status = self.plan_status(&draft.image, &draft.image.move_plans()[&id]);
        self.finish(draft, Reply::MovePlan(Ok(status)))
    }

    fn plan_status(&self, image: &Image, plan: &MovePlanImage) -> MovePlanStatus {
        let (pending, moving) = (plan.pending.len(), plan.moving.len());
        let (done, skipped) = (plan.done as usize, plan.skipped as usize);
        MovePlanStatus {
            name: plan.name.clone(),
            reason: plan.reason.clone(),
            id: plan.id,
            state: plan.state,
            limits: plan.limits,
            bytes_per_second: plan.bytes_per_second(),
            total: pending + moving + done + skipped,
            pending,
            moving,
            done,
            skipped,
            wait: self.schedule(image, plan).wait,
        }
    }

    fn check_plan(&self, new: &NewMovePlan) -> Result<(), ApiError> {
        check_name(&new.name)?;
        if new.name == REPAIR_PLAN {
            return Err(invalid(format!(
                "The name {REPAIR_PLAN} is reserved for the controller's own plan."
            )));
        }
        check_limits(new.limits)?;
        if new.reason.len() > MAX_PLAN_REASON_BYTES {
            return Err(invalid(format!(
                "The reason of a plan is limited to {MAX_PLAN_REASON_BYTES} bytes."
            )));
        }
        if new.moves.len() > MAX_PLAN_MOVES {
            return Err(invalid(format!("A plan is limited to {MAX_PLAN_MOVES} moves.")));
        }
        if self.image.unfinished_plans().filter(|plan| plan.name != new.name).count() >= MAX_PLANS {
            let message = format!("{MAX_PLANS} plans are unfinished; wait for one of them, or cancel it.");
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        Ok(())
    }

    fn check_action(&self, name: &str, action: MovePlanAction) -> Result<&MovePlanImage, ApiError> {
        check_name(name)?;
        if let MovePlanAction::SetLimits(limits) = action {
            check_limits(limits)?;
        }
        find(&self.image, name)
            .ok_or_else(|| ApiError::new(ErrorCode::ResourceNotFound, format!("No plan is named {name}.")))
    }
}

fn find<'a>(image: &'a Image, name: &str) -> Option<&'a MovePlanImage> {
    image.move_plans().values().find(|plan| plan.name == name)
}

/// Validates the moves, and leaves out those of partitions that do not exist.
fn resolve(image: &Image, new: &NewMovePlan) -> Result<Targets, ApiError> {
    let mut targets = Targets::new();
    for planned in &new.moves {
        let (topic, partition) = (&planned.topic, planned.partition);
        let key = image.topic_id(topic).map(|topic_id| TopicIdPartition { topic_id, partition });
        let Some((key, current)) = key.and_then(|key| Some((key, image.partition(key)?))) else { continue };
        let assignment =
            Assignment { partition, brokers: planned.replicas.iter().copied().map(BrokerId).collect() };
        let new_brokers = assignment.brokers.iter().filter(|broker| !current.replicas.contains(broker));
        let checked = topics::check_assignment(image, &assignment, None)
            .and_then(|()| racks::check(image, &image.allowed_racks(topic), new_brokers));
        checked.map_err(|error| {
            ApiError::new(error.code, format!("{topic}-{partition}: {}", error.message.unwrap_or_default()))
        })?;
        if targets.insert(key, assignment.brokers).is_some() {
            return Err(invalid(format!("The plan moves {topic}-{partition} more than once.")));
        }
    }
    Ok(targets)
}

fn check_name(name: &str) -> Result<(), ApiError> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._/-".contains(&byte);
    if (1..=MAX_PLAN_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_legal) {
        return Ok(());
    }
    Err(invalid(format!(
        "The name of a plan must be 1 to {MAX_PLAN_NAME_BYTES} characters of [A-Za-z0-9._/-]."
    )))
}

fn check_limits(limits: MoveLimits) -> Result<(), ApiError> {
    if limits.max_moves == Some(0) || limits.bytes_per_second == Some(0) {
        return Err(invalid("The limits of a plan must be positive; pause the plan to stop it."));
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}
