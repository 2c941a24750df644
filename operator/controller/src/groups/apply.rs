//! Applies plans in three phases: finalizers and intents, batched admin requests, and statuses with Events.
//!
//! A Group whose write fails is skipped, so that it holds up no other.

use crate::brokers::{Brokers, ConfigChange, NewTopic, Refusals};
use crate::context::{Context, ReconcileError};
use crate::dependents::{Failures, Finalizers, concurrently};
use k8s_openapi::jiff::Timestamp;
use ottla_operator_core::conditions;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::group::{Group, GroupStatus};
use ottla_operator_core::groups::{self, DeadLetterTopic, GroupPlan, RedriveStep};
use std::collections::BTreeMap;

struct Prepared<'a> {
    /// The resource on which the plan is based.
    planned: &'a Group,
    /// The resource as the operator's latest write left it.
    stored: Group,
    plan: GroupPlan,
}

/// A Group whose new status is stored.
pub(super) struct Applied {
    pub group: Group,
    pub redrive: Option<RedriveStep>,
}

/// Returns the Groups that still exist and whose writes succeeded.
pub(super) async fn apply(
    finalizers: &Finalizers<'_, Group>,
    admin: Option<&dyn Brokers>,
    resources: &[&Group],
    plans: Vec<GroupPlan>,
    failures: &mut Failures,
) -> Result<Vec<Applied>, ReconcileError> {
    let writes = resources.iter().zip(plans).map(|(group, plan)| prepare(finalizers, group, plan)).collect();
    let prepared: Vec<_> =
        concurrently(writes).await.into_iter().filter_map(|it| failures.keep(it)?).collect();
    let refusals = match admin {
        Some(admin) => send(finalizers.context, admin, &prepared).await?,
        None => Refusals::new(),
    };
    let writes = prepared.into_iter().map(|it| finish(finalizers, it, &refusals)).collect();
    Ok(concurrently(writes).await.into_iter().filter_map(|result| failures.keep(result)?).collect())
}

/// Returns the refusals by group id. A group whose dead-letter topic is refused keeps its settings.
async fn send(
    context: &Context,
    admin: &dyn Brokers,
    prepared: &[Prepared<'_>],
) -> Result<Refusals, ReconcileError> {
    // Several queues may share a dead-letter topic, which a request must name only once.
    let mut topics = BTreeMap::new();
    for DeadLetterTopic { name, partitions, config } in
        prepared.iter().filter_map(|one| one.plan.create.clone())
    {
        topics.insert(name.clone(), NewTopic { name, partitions, config, ..NewTopic::default() });
    }
    let mut refused_topics = Refusals::new();
    if !topics.is_empty() {
        refused_topics =
            context.write("create topics", admin.create_topics(topics.into_values().collect())).await?;
    }
    let mut refusals = Refusals::new();
    let mut changes = BTreeMap::new();
    for Prepared { planned, plan, .. } in prepared {
        let id = planned.group_id().to_owned();
        if let Some((name, why)) =
            plan.create.as_ref().and_then(|topic| refused_topics.get_key_value(&topic.name))
        {
            refusals.insert(id, format!("the dead-letter topic {name:?} cannot be created: {why}"));
        } else if plan.alters_config() {
            changes.insert(id, ConfigChange { set: plan.set.clone(), delete: plan.delete.clone() });
        }
    }
    if !changes.is_empty() {
        refusals.extend(context.write("alter groups", admin.alter_groups(changes)).await?);
    }
    Ok(refusals)
}

/// Returns `None` if the Group no longer exists.
async fn prepare<'a>(
    finalizers: &Finalizers<'_, Group>,
    planned: &'a Group,
    plan: GroupPlan,
) -> Result<Option<Prepared<'a>>, ReconcileError> {
    let mut stored = Some(planned.clone());
    if plan.needs_finalizer && !planned.has_finalizer() {
        stored = finalizers.set(planned, true).await?;
    }
    // This is written even if it is unchanged, because it fails if the plan is based on an outdated Group.
    if let Some(group) = stored.take_if(|_| plan.changes_brokers()) {
        stored = finalizers.write_status(&Group { status: Some(plan.intent(planned)), ..group }).await?;
    }
    Ok(stored.map(|stored| Prepared { planned, stored, plan }))
}

/// Stores the outcome. Returns `None` if the Group no longer exists.
async fn finish(
    finalizers: &Finalizers<'_, Group>,
    prepared: Prepared<'_>,
    refusals: &Refusals,
) -> Result<Option<Applied>, ReconcileError> {
    let Prepared { planned, mut stored, plan } = prepared;
    if let Some(message) = refusals.get(planned.group_id()).filter(|_| plan.changes_brokers()) {
        let reported = report(finalizers, stored, groups::refused(planned, message)).await?;
        return Ok(reported.map(|group| Applied { group, redrive: None }));
    }
    if let Some(topic) = &plan.create {
        let note = format!("created the dead-letter topic {}", topic.name);
        finalizers.context.events.normal(&stored, "TopicCreated", &note).await;
    }
    if plan.alters_config() {
        let set = plan.set.iter().map(|(key, value)| format!("set {key}={value}"));
        let changes: Vec<_> = set.chain(plan.delete.iter().map(|key| format!("deleted {key}"))).collect();
        finalizers.context.events.normal(&stored, "ConfigChanged", &changes.join(", ")).await;
    }
    if !plan.needs_finalizer && planned.has_finalizer() {
        let updated = finalizers.set(&stored, false).await?;
        let Some(updated) = updated.filter(|updated| !updated.is_deleted()) else { return Ok(None) };
        stored = updated;
    }
    let reported = report(finalizers, stored, plan.status).await?;
    Ok(reported.map(|group| Applied { group, redrive: plan.redrive }))
}

/// Writes a changed status, and warns once of each problem in the spec. The Cluster reports its own problems.
async fn report(
    finalizers: &Finalizers<'_, Group>,
    mut group: Group,
    mut status: GroupStatus,
) -> Result<Option<Group>, ReconcileError> {
    const WARNINGS: [&str; 6] =
        ["Conflict", "DeadLetterTopicUnusable", "Invalid", "InvalidConfig", "NotAllowed", "Refused"];
    conditions::stamp_dependent(&mut status.conditions, group.conditions(), Timestamp::now());
    let before = group.status.replace(status.clone()).unwrap_or_default();
    if before != status {
        let Some(stored) = finalizers.write_status(&group).await? else { return Ok(None) };
        group = stored;
    }
    if let Some(ready) = conditions::find(&status.conditions, "Ready")
        && WARNINGS.contains(&ready.reason.as_str())
        && !before.conditions.contains(ready)
    {
        finalizers.context.events.warning(&group, &ready.reason, &ready.message).await;
    }
    Ok(Some(group))
}
