//! The Group reconciler. All Groups of a cluster are reconciled together, so that admin requests are batched.

mod apply;

use crate::brokers::{self, Brokers};
use crate::context::{Context, ReconcileError, key};
use crate::dependents::{
    BLOCKED_REQUEUE, DependentContext, Failures, Finalizers, Observed, UNREACHABLE_REQUEUE,
};
use kube::runtime::controller::Action;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::group::Group;
use ottla_operator_core::groups::{self, GroupsView};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

/// The name of the admin client that this reconciler uses.
const PURPOSE: &str = "groups";

pub(crate) type GroupContext = DependentContext<Group>;

/// Reconciles all Groups that refer to `cluster`, which need not exist.
pub(crate) async fn reconcile_all(
    groups: &GroupContext,
    namespace: &str,
    cluster: &str,
) -> Result<Action, ReconcileError> {
    let started = Instant::now();
    let result = reconcile_inner(groups, namespace, cluster).await;
    groups.context.metrics.reconciled("Group", started.elapsed(), result.as_ref().err());
    result
}

async fn reconcile_inner(
    shared: &GroupContext,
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
    let query = |cluster| observe(context, cluster, &resources);
    let observed = Observed::read(context, &snapshot, namespace, name, PURPOSE, query).await?;
    let plans = groups::plan(&resources, observed.state(|observation| &observation.view));
    let admin = observed.response().map(|observation| &*observation.admin);
    let mut failures = Failures::default();
    let ready = apply::apply(&finalizers, admin, &resources, plans, &mut failures).await?;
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
    failures.requeue(context, "Group", &observed, finalizers.shorten(delay))
}

struct Observation {
    view: GroupsView,
    admin: Arc<dyn Brokers>,
}

async fn observe(context: &Context, cluster: Cluster, resources: &[&Group]) -> Result<Observation, String> {
    let admin = brokers::connect(context, &cluster, PURPOSE).await?;
    let ids: BTreeSet<String> = resources.iter().map(|group| group.group_id().to_owned()).collect();
    let configs = admin.group_configs(ids.into_iter().collect()).await?;
    Ok(Observation { view: GroupsView { teams: cluster.spec.teams, configs }, admin })
}
