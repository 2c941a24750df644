//! Applies topic plans in three phases: finalizers, one batched admin request of each kind, and statuses.

use crate::brokers::{Brokers, ConfigChange, NewPartitions, NewTopic, Refusals};
use crate::context::{Context, ReconcileError};
use crate::dependents::{Failures, Finalizers, concurrently};
use k8s_openapi::jiff::Timestamp;
use ottla_operator_core::conditions;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::plan::Move;
use ottla_operator_core::topic::{Topic, TopicStatus};
use ottla_operator_core::topics::{Action, TopicPlan, failed};
use ottla_types::move_plan::{MovePlanAction, NewMovePlan};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Determines how soon the Topics are reconciled again.
#[derive(Debug, Default)]
pub(super) struct ApplySummary {
    /// The brokers accepted the changes of at least one topic.
    pub changed: bool,
    /// The brokers or the API server refused at least one change.
    pub refused: bool,
    pub failures: Failures,
}

/// The changes of all topics, grouped by admin API.
#[derive(Default)]
struct Requests {
    create: Vec<NewTopic>,
    grow: Vec<NewPartitions>,
    alter: BTreeMap<String, ConfigChange>,
    moves: Vec<Move>,
    submit_moves: BTreeMap<String, NewMovePlan>,
    alter_moves: BTreeMap<String, (String, MovePlanAction)>,
    delete: Vec<String>,
}

pub(super) async fn apply(
    finalizers: &Finalizers<'_, Topic>,
    admin: Option<&Arc<dyn Brokers>>,
    resources: &[&Topic],
    plans: &[TopicPlan],
) -> Result<ApplySummary, ReconcileError> {
    // Finalizers and `status.creating` are stored first, so that a crash cannot orphan a new topic.
    let writes = resources.iter().zip(plans).map(|(topic, plan)| prepare(finalizers, topic, plan));
    let (mut summary, mut ready, mut refusals) = (ApplySummary::default(), BTreeSet::new(), BTreeMap::new());
    for (resource, result) in concurrently(writes.collect()).await.into_iter().enumerate() {
        match result {
            Err(error) if error.is_refusal() => drop(refusals.insert(resource, error.to_string())),
            result => ready.extend(summary.failures.keep(result).map(|()| resource)),
        }
    }
    if let Some(admin) = admin {
        let refused = send(finalizers.context, admin, collect(resources, plans, &ready)).await?;
        let is_request = |action: &Action| !matches!(action, Action::AddFinalizer | Action::RemoveFinalizer);
        let is_sent =
            |plan: &TopicPlan| ready.contains(&plan.resource) && plan.actions.iter().any(is_request);
        for (topic, plan) in resources.iter().zip(plans).filter(|(_, plan)| is_sent(plan)) {
            match refused.get(topic.topic_name()) {
                Some(message) => drop(refusals.insert(plan.resource, message.clone())),
                None => summary.changed = true,
            }
        }
    }
    let statuses = plans.iter().filter_map(|plan| status(resources, plan, refusals.get(&plan.resource)));
    let writes = statuses.map(|(topic, status)| write_status(finalizers, topic, status));
    for result in concurrently(writes.collect()).await {
        summary.failures.keep(result);
    }
    Ok(ApplySummary { refused: !refusals.is_empty(), ..summary })
}

async fn prepare(
    finalizers: &Finalizers<'_, Topic>,
    topic: &Topic,
    plan: &TopicPlan,
) -> Result<(), ReconcileError> {
    for action in &plan.actions {
        match action {
            Action::AddFinalizer => _ = finalizers.set(topic, true).await?,
            Action::RemoveFinalizer => _ = finalizers.set(topic, false).await?,
            Action::RecordCreating => {
                let status = TopicStatus { creating: true, ..topic.status.clone().unwrap_or_default() };
                write_status(finalizers, topic, status).await?;
            }
            _ => {}
        }
    }
    Ok(())
}

fn collect(resources: &[&Topic], plans: &[TopicPlan], ready: &BTreeSet<usize>) -> Requests {
    let mut requests = Requests::default();
    for plan in plans.iter().filter(|plan| ready.contains(&plan.resource)) {
        let Some(topic) = resources.get(plan.resource) else { continue };
        let name = topic.topic_name().to_owned();
        for action in plan.actions.iter().cloned() {
            match action {
                Action::AddFinalizer | Action::RemoveFinalizer | Action::RecordCreating => {}
                Action::Create { partitions, replication_factor, config } => {
                    let name = name.clone();
                    requests.create.push(NewTopic { name, partitions, replication_factor, config });
                }
                Action::CreatePartitions { count, assignments } => {
                    requests.grow.push(NewPartitions { name: name.clone(), count, assignments });
                }
                Action::AlterConfig { set, delete } => {
                    requests.alter.insert(name.clone(), ConfigChange { set, delete });
                }
                Action::Move(moves) => requests.moves.extend(moves),
                Action::SubmitMoves(moves) => _ = requests.submit_moves.insert(name.clone(), moves),
                Action::AlterMoves { name: plan, action } => {
                    _ = requests.alter_moves.insert(name.clone(), (plan, action))
                }
                Action::Delete => requests.delete.push(name.clone()),
            }
        }
    }
    requests
}

/// Returns the refusals by topic name.
async fn send(
    context: &Context,
    admin: &Arc<dyn Brokers>,
    requests: Requests,
) -> Result<Refusals, ReconcileError> {
    let mut refused = Refusals::new();
    if !requests.create.is_empty() {
        refused.extend(context.write("create topics", admin.create_topics(requests.create)).await?);
    }
    if !requests.grow.is_empty() {
        refused.extend(context.write("create partitions", admin.create_partitions(requests.grow)).await?);
    }
    if !requests.alter.is_empty() {
        refused.extend(context.write("alter topics", admin.alter_topics(requests.alter)).await?);
    }
    if !requests.moves.is_empty() {
        let response = context.write("move", admin.reassign(requests.moves)).await?;
        let by_topic = response
            .into_iter()
            .filter_map(|(at, message)| Some((at.rsplit_once('-')?.0.to_owned(), message)));
        refused.extend(by_topic);
    }
    for (topic, moves) in requests.submit_moves {
        refused.extend(refusal(topic, context.write("submit moves", admin.submit_move_plan(moves)).await)?);
    }
    for (topic, (plan, action)) in requests.alter_moves {
        refused
            .extend(refusal(topic, context.write("alter moves", admin.alter_move_plan(plan, action)).await)?);
    }
    if !requests.delete.is_empty() {
        refused.extend(context.write("delete topics", admin.delete_topics(requests.delete)).await?);
    }
    Ok(refused)
}

/// Attributes the brokers' error to one topic, so that the others continue.
fn refusal(topic: String, result: Result<(), ReconcileError>) -> Result<Refusals, ReconcileError> {
    match result {
        Err(ReconcileError::Brokers(message)) => Ok([(topic, message)].into()),
        result => result.map(|()| Refusals::new()),
    }
}

/// Returns the status to write, if it has changed. A new topic gets its status once it has been observed.
fn status<'a>(
    resources: &[&'a Topic],
    plan: &TopicPlan,
    refusal: Option<&String>,
) -> Option<(&'a Topic, TopicStatus)> {
    let topic = *resources.get(plan.resource)?;
    // A changed finalizer outdates this copy of the resource, and triggers the reconciliation that writes the
    // status.
    let is_outdated =
        plan.actions.iter().any(|action| matches!(action, Action::AddFinalizer | Action::RemoveFinalizer));
    let is_changing = plan.actions.iter().any(|action| {
        matches!(
            action,
            Action::Create { .. }
                | Action::CreatePartitions { .. }
                | Action::AlterConfig { .. }
                | Action::Move(_)
        )
    });
    let mut status = match refusal {
        Some(message) => failed(topic, message),
        _ if is_outdated || is_changing && plan.status.topic_id.is_none() => return None,
        _ => plan.status.clone(),
    };
    conditions::stamp_dependent(&mut status.conditions, topic.conditions(), Timestamp::now());
    (topic.status.as_ref() != Some(&status)).then_some((topic, status))
}

async fn write_status(
    finalizers: &Finalizers<'_, Topic>,
    topic: &Topic,
    status: TopicStatus,
) -> Result<(), ReconcileError> {
    let mut changed = topic.clone();
    changed.status = Some(status);
    finalizers.write_status(&changed).await.map(drop)
}
