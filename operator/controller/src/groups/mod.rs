//! The Group reconciler. All Groups of a cluster are reconciled together, so that admin requests are batched.

mod apply;
mod observe;
mod redrive;

use crate::context::{ReconcileError, key};
use crate::dependents::{
    BLOCKED_REQUEUE, BUSY_REQUEUE, DependentContext, Failures, Finalizers, Observed, UNREACHABLE_REQUEUE,
};
use crate::topics::TopicContext;
use apply::Applied;
use kube::runtime::controller::Action;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::group::Group;
use ottla_operator_core::{conditions, groups};
use std::time::{Duration, Instant};

/// The requeue interval while a topic may be about to appear, which triggers no reconciliation of Groups.
const TOPIC_REQUEUE: Duration = Duration::from_secs(3);
/// The name of the admin client that this reconciler uses.
const PURPOSE: &str = "groups";

pub(crate) type GroupContext = DependentContext<Group>;

/// Reconciles all Groups that refer to `cluster`, which need not exist.
pub(crate) async fn reconcile_all(
    groups: &GroupContext,
    topics: &TopicContext,
    namespace: &str,
    cluster: &str,
) -> Result<Action, ReconcileError> {
    let started = Instant::now();
    let result = reconcile_inner(groups, topics, namespace, cluster).await;
    groups.context.metrics.reconciled("Group", started.elapsed(), result.as_ref().err());
    result
}

async fn reconcile_inner(
    shared: &GroupContext,
    topics: &TopicContext,
    namespace: &str,
    name: &str,
) -> Result<Action, ReconcileError> {
    let (context, key) = (&*shared.context, key(namespace, name));
    let (finalizers, snapshot) = Finalizers::read(shared, namespace, name).await?;
    let resources: Vec<&Group> = snapshot.resources.iter().map(AsRef::as_ref).collect();
    if resources.is_empty() {
        context.metrics.groups.set(&key, 0, 0);
        return Ok(finalizers.idle());
    }
    let query = |cluster| observe::observe(topics, cluster, &resources);
    let observed = Observed::read(context, &snapshot, namespace, name, PURPOSE, query).await?;
    let plans = groups::plan(&resources, observed.state(|observation| &observation.view));
    let admin = observed.response().map(|observation| &*observation.admin);
    let mut failures = Failures::default();
    let mut applied = apply::apply(&finalizers, admin, &resources, plans, &mut failures).await?;
    if let Some(admin) = admin {
        redrive::advance_all(&finalizers, admin, &mut applied, &mut failures).await;
    }
    let ready = applied.iter().filter(|one| conditions::is_true(one.group.conditions(), "Ready")).count();
    match observed {
        // Groups of a hibernating or paused cluster must not raise an alert.
        Observed::Paused(_) => context.metrics.groups.set(&key, 0, 0),
        _ => context.metrics.groups.set(&key, ready, resources.len() - ready),
    }
    let delay = match observed {
        Observed::Queried(Err(_)) => UNREACHABLE_REQUEUE,
        _ if ready < resources.len() => BLOCKED_REQUEUE,
        _ => context.resync,
    };
    let delay = applied.iter().filter_map(next_visit).fold(delay, Duration::min);
    failures.requeue(context, "Group", &observed, finalizers.shorten(delay))
}

/// The requeue interval for a Group with work in progress.
fn next_visit(Applied { group, redrive }: &Applied) -> Option<Duration> {
    if redrive.is_some() {
        return Some(if redrive::is_postponed(group) { BLOCKED_REQUEUE } else { BUSY_REQUEUE });
    }
    let is_stalled = conditions::is_true(group.conditions(), "Stalled");
    match conditions::find(group.conditions(), "Ready")?.reason.as_str() {
        "Changing" => Some(BUSY_REQUEUE),
        "NoSuchTopic" | "DeadLetterTopicUnusable" if !is_stalled => Some(TOPIC_REQUEUE),
        _ => None,
    }
}
