//! Hands the reassignments of a changed replication factor to the controller's executor, one plan per topic.

use super::plan_topic::TopicView;
use super::status::{self, Reason};
use super::{Action, TopicPlan, TopicsView};
use crate::topic::Topic;
use crate::{conditions, decoding, objects};
use ottla_types::move_plan::{MAX_PLAN_MOVES, MAX_PLANS, MovePlanAction, MovePlanStatus, NewMovePlan};
use std::collections::BTreeMap;

/// Topics leave the rest of the executor's room to scaling and to administrators.
const MAX_TOPIC_PLANS: usize = MAX_PLANS * 3 / 4;
/// One team must not take the room of all others.
const MAX_NAMESPACE_PLANS: usize = MAX_PLANS / 4;

/// The unfinished plans of the executor, and the room that remains in this reconciliation.
pub(super) struct Executor<'a> {
    view: TopicsView<'a>,
    unfinished: BTreeMap<&'a str, &'a MovePlanStatus>,
    room: usize,
    by_namespace: BTreeMap<Option<String>, usize>,
}

/// Every client that may describe the cluster sees this name, so it has the topic's id only.
fn plan_name(topic_id: &str) -> String {
    format!("operator/topic/{topic_id}")
}

/// Identifies the fields of the spec from which the moves are computed.
fn reason(topic: &Topic) -> String {
    let racks = objects::stable_hash(serde_json::json!(topic.spec.placement).to_string().as_bytes());
    format!("replication factor {}, placement {racks}", topic.spec.replication_factor.unwrap_or(0))
}

impl<'a> Executor<'a> {
    pub(super) fn new(view: TopicsView<'a>, resources: &[&Topic]) -> Self {
        let stored = view.brokers.move_plans.iter().filter(|it| !it.state.is_finished());
        let unfinished: BTreeMap<_, _> = stored.map(|it| (it.name.as_str(), it)).collect();
        let mut by_namespace = BTreeMap::new();
        for topic in resources {
            if view.ids.get(topic.topic_name()).is_some_and(|id| unfinished.contains_key(&*plan_name(id))) {
                *by_namespace.entry(topic.metadata.namespace.clone()).or_default() += 1;
            }
        }
        Self { view, room: MAX_TOPIC_PLANS.saturating_sub(unfinished.len()), unfinished, by_namespace }
    }

    /// Replaces [`Action::Move`] with the requests that bring the topic's stored plan in line with its spec.
    pub(super) fn take_over(&mut self, view: &TopicView<'_>, plan: &mut TopicPlan) {
        let (topic, limits) = (view.topic, self.view.move_limits);
        let is_manager = view.other_owner.is_none() && decoding::spec_error(topic).is_none();
        // The status may have been written by the resource's owner, and name the topic of another team.
        let is_own = |id: &&str| self.view.ids.get(topic.topic_name()).is_some_and(|own| own == id);
        let Some(name) = plan.status.topic_id.as_deref().filter(|id| is_manager && is_own(id)).map(plan_name)
        else {
            return;
        };
        let direct = plan.actions.iter().position(|action| matches!(action, Action::Move(_)));
        let message = match (self.unfinished.get(&*name), direct.map(|at| plan.actions.remove(at))) {
            (Some(stored), _) if stored.reason != reason(topic) => {
                plan.actions.push(Action::AlterMoves { name, action: MovePlanAction::Cancel });
                "the reassignments of the previous spec are being cancelled".to_owned()
            }
            (Some(stored), _) => {
                let action = MovePlanAction::SetLimits(limits);
                plan.actions.extend((stored.limits != limits).then_some(Action::AlterMoves { name, action }));
                let state = stored.wait.map_or_else(|| stored.state.as_str().to_owned(), |it| it.to_string());
                format!("{} partitions are being reassigned ({state})", stored.remaining())
            }
            (None, Some(Action::Move(mut moves))) => {
                let used = self.by_namespace.entry(topic.metadata.namespace.clone()).or_default();
                if self.room > 0 && *used < MAX_NAMESPACE_PLANS {
                    (self.room, *used) = (self.room - 1, *used + 1);
                    moves.truncate(MAX_PLAN_MOVES);
                    let reason = reason(topic);
                    return plan.actions.push(Action::SubmitMoves(NewMovePlan {
                        name,
                        reason,
                        moves,
                        limits,
                    }));
                }
                "waiting for the reassignments of other topics".to_owned()
            }
            (None, _) => return,
        };
        let is = |kind| conditions::is_true(&plan.status.conditions, kind);
        if (is("Ready") || is("Progressing")) && topic.metadata.deletion_timestamp.is_none() {
            plan.status = status::with(view, plan.status.clone(), Reason::Moving, &message);
        }
    }
}
