//! Applies topic plans in three phases: finalizers, one batched admin request of each kind, and statuses.

use crate::brokers::{Brokers, ConfigChange, NewPartitions, NewTopic, Refusals};
use crate::context::{Context, ReconcileError};
use crate::dependents::{self, concurrently, set_finalizer};
use k8s_openapi::jiff::Timestamp;
use ottla_operator_core::conditions;
use ottla_operator_core::plan::Move;
use ottla_operator_core::topic::{Topic, TopicStatus};
use ottla_operator_core::topics::{Action, TopicPlan, failed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Determines how soon the Topics are reconciled again.
#[derive(Debug, Default)]
pub(super) struct ApplySummary {
    /// At least one change was sent to the brokers.
    pub changed: bool,
    /// The brokers or the API server refused at least one change.
    pub refused: bool,
}

/// The changes of all topics, grouped by admin API.
#[derive(Default)]
struct Requests {
    create: Vec<NewTopic>,
    grow: Vec<NewPartitions>,
    alter: BTreeMap<String, ConfigChange>,
    moves: Vec<Move>,
    delete: Vec<String>,
}

pub(super) async fn apply(
    context: &Context,
    admin: Option<&Arc<dyn Brokers>>,
    resources: &[&Topic],
    plans: &[TopicPlan],
) -> Result<ApplySummary, ReconcileError> {
    // Finalizers and `status.creating` are stored first, so that a crash cannot orphan a new topic.
    let mut refused = Refusals::new();
    let ready = prepare_all(context, resources, plans, &mut refused).await?;
    let requests = collect(resources, plans, &ready);
    let mut changed = false;
    if let Some(admin) = admin {
        let by_brokers;
        (by_brokers, changed) = send(context, admin, requests).await?;
        refused.extend(by_brokers);
    }
    let statuses = plans.iter().filter_map(|plan| status(resources, plan, &refused));
    let writes = statuses.map(|(topic, status)| write_status(context, topic, status));
    concurrently(writes.collect()).await.into_iter().collect::<Result<(), _>>()?;
    Ok(ApplySummary { changed, refused: !refused.is_empty() })
}

/// Updates finalizers and announces creations. Returns the resources for which that succeeded.
async fn prepare_all(
    context: &Context,
    resources: &[&Topic],
    plans: &[TopicPlan],
    refused: &mut Refusals,
) -> Result<BTreeSet<usize>, ReconcileError> {
    let pairs = plans.iter().filter_map(|plan| Some((plan, *resources.get(plan.resource)?)));
    let writes: Vec<_> = pairs
        .map(|(plan, topic)| async move { (plan.resource, topic, prepare(context, topic, plan).await) })
        .collect();
    let results = concurrently(writes).await;
    let mut ready = BTreeSet::new();
    for (resource, topic, result) in results {
        match result {
            Ok(()) => drop(ready.insert(resource)),
            Err(error) if error.is_refusal() => {
                drop(refused.insert(topic.topic_name().to_owned(), error.to_string()))
            }
            Err(error) => return Err(error),
        }
    }
    Ok(ready)
}

async fn prepare(context: &Context, topic: &Topic, plan: &TopicPlan) -> Result<(), ReconcileError> {
    for action in &plan.actions {
        match action {
            Action::AddFinalizer => _ = set_finalizer(context, topic, true).await?,
            Action::RemoveFinalizer => _ = set_finalizer(context, topic, false).await?,
            Action::RecordCreating => {
                let status = TopicStatus { creating: true, ..topic.status.clone().unwrap_or_default() };
                write_status(context, topic, status).await?;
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
                Action::Create { partitions, replication_factor, assignments, config } => {
                    let name = name.clone();
                    requests.create.push(NewTopic {
                        name,
                        partitions,
                        replication_factor,
                        assignments,
                        config,
                    });
                }
                Action::CreatePartitions { count, assignments } => {
                    requests.grow.push(NewPartitions { name: name.clone(), count, assignments });
                }
                Action::AlterConfig { set, delete } => {
                    requests.alter.insert(name.clone(), ConfigChange { set, delete });
                }
                Action::Move(moves) => requests.moves.extend(moves),
                Action::Delete => requests.delete.push(name.clone()),
            }
        }
    }
    requests
}

/// Returns the refusals by topic name, and whether any request was sent.
async fn send(
    context: &Context,
    admin: &Arc<dyn Brokers>,
    requests: Requests,
) -> Result<(Refusals, bool), ReconcileError> {
    let mut refused = Refusals::new();
    let mut changed = false;
    if !requests.create.is_empty() {
        changed = true;
        refused.extend(context.write("create topics", admin.create_topics(requests.create)).await?);
    }
    if !requests.grow.is_empty() {
        changed = true;
        refused.extend(context.write("create partitions", admin.create_partitions(requests.grow)).await?);
    }
    if !requests.alter.is_empty() {
        changed = true;
        refused.extend(context.write("alter topics", admin.alter_topics(requests.alter)).await?);
    }
    if !requests.moves.is_empty() {
        changed = true;
        let response = context.write("move", admin.reassign(requests.moves)).await?;
        let by_topic = response
            .into_iter()
            .filter_map(|(at, message)| Some((at.rsplit_once('-')?.0.to_owned(), message)));
        refused.extend(by_topic);
    }
    if !requests.delete.is_empty() {
        changed = true;
        refused.extend(context.write("delete topics", admin.delete_topics(requests.delete)).await?);
    }
    Ok((refused, changed))
}

/// Returns the status to write, if it has changed. A new topic gets its status once it has been observed.
fn status<'a>(
    resources: &[&'a Topic],
    plan: &TopicPlan,
    refused: &Refusals,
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
    let mut status = match refused.get(topic.topic_name()) {
        Some(message) if !plan.actions.is_empty() => failed(topic, message),
        _ if is_outdated || is_changing && plan.status.topic_id.is_none() => return None,
        _ => plan.status.clone(),
    };
    conditions::stamp(&mut status.conditions, Timestamp::now());
    (topic.status.as_ref() != Some(&status)).then_some((topic, status))
}

async fn write_status(context: &Context, topic: &Topic, status: TopicStatus) -> Result<(), ReconcileError> {
    let mut changed = topic.clone();
    changed.status = Some(status);
    dependents::write_status(context, &changed).await.map(drop)
}
