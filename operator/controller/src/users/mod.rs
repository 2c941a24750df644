//! The User reconciler. All Users of a cluster are reconciled together, so that admin requests are batched.

mod apply;
mod observe;
mod records;

use crate::context::{ReconcileError, key};
use crate::dependents::{
    BLOCKED_REQUEUE, CHANGED_REQUEUE, DependentContext, Observed, UNREACHABLE_REQUEUE, cluster_of,
};
use apply::Summary;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::runtime::controller::Action;
use kube::runtime::reflector::ObjectRef;
use observe::Observation;
use ottla_client::activity::{ManagedKind, ManagedResources};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::user::User;
use ottla_operator_core::users::{self, Records};
use records::RecordStore;
use std::time::{Duration, Instant};

/// The number of Users whose plans are held in memory and sent to the brokers together.
const BATCH_USERS: usize = 500;
/// The name of the admin client that this reconciler uses.
const PURPOSE: &str = "users";

pub type UserContext = DependentContext<User>;

/// Reconciles all Users that refer to `cluster`, which need not exist.
///
/// # Errors
/// If a request fails or the Lease is lost. The controller then retries.
pub async fn reconcile_all(
    users: &UserContext,
    namespace: &str,
    cluster: &str,
) -> Result<Action, ReconcileError> {
    let started = Instant::now();
    let result = reconcile_inner(users, namespace, cluster).await;
    users.context.metrics.reconciled("User", started.elapsed(), result.as_ref().err());
    result
}

async fn reconcile_inner(
    shared: &UserContext,
    namespace: &str,
    name: &str,
) -> Result<Action, ReconcileError> {
    let (context, key) = (&*shared.context, key(namespace, name));
    let snapshot = shared.of_cluster(namespace, name).await?;
    let store = RecordStore { context, namespace, cluster: name };
    let records = store.read(&snapshot).await?;
    if snapshot.resources.is_empty() && records.is_empty() {
        context.metrics.users.set(&key, 0, 0);
        context.mark(&key, ManagedKind::User, ManagedResources::new());
        return Ok(Action::await_change());
    }
    let resources: Vec<&User> = snapshot.resources.iter().map(AsRef::as_ref).collect();
    let query = |cluster| observe::observe(context, cluster, &resources);
    let observed = Observed::read(context, &snapshot, namespace, name, PURPOSE, query).await?;
    let mut summary = Summary::default();
    if let Some(observation) = observed.response()
        && store.revoke(&records, &snapshot, observation, &mut summary.failures).await?
    {
        return Ok(Action::requeue(CHANGED_REQUEUE));
    }
    if matches!(observed, Observed::Paused(_) | Observed::Queried(Err(_))) {
        store.mark_orphans(&records, &snapshot, &mut summary.failures).await;
    }
    plan_and_apply(store, &resources, &records, &observed, &mut summary).await?;
    match observed {
        // Users of a hibernating or paused cluster must not raise an alert.
        Observed::Paused(_) => context.metrics.users.set(&key, 0, 0),
        _ => context.metrics.users.set(&key, summary.ready, resources.len() - summary.ready),
    }
    let delay = match &observed {
        _ if summary.must_repeat => CHANGED_REQUEUE,
        Observed::Queried(Err(_)) => UNREACHABLE_REQUEUE,
        Observed::Queried(Ok(observation)) if summary.ready == resources.len() => {
            context.resync.min(renewal_interval(&observation.view.cluster))
        }
        _ => BLOCKED_REQUEUE,
    };
    summary.failures.requeue(context, "User", &observed, delay)
}

async fn plan_and_apply(
    store: RecordStore<'_>,
    resources: &[&User],
    records: &Records,
    observed: &Observed<Observation>,
    summary: &mut Summary,
) -> Result<(), ReconcileError> {
    let admin = observed.response().map(|observation| &*observation.admin);
    let mut plans = users::plan(resources, records, observed.state(|observation| &observation.view));
    let mut managed = ManagedResources::new();
    for users in resources.chunks(BATCH_USERS) {
        let mut batch = Vec::with_capacity(users.len());
        for &user in users {
            let Some(plan) = plans.next() else { break };
            managed.extend(plan.managed_name(user).map(|name| (name.to_owned(), user.qualified_name())));
            batch.push((user, plan));
            // Generating thousands of keys must not keep the only thread from renewing the Lease.
            tokio::task::yield_now().await;
        }
        apply::apply(store, admin, batch, summary).await?;
    }
    if admin.is_some() {
        store.context.mark(&key(store.namespace, store.cluster), ManagedKind::User, managed);
    }
    Ok(())
}

/// Certificates are renewed in the last third of their life, which this interval fits into twice.
fn renewal_interval(cluster: &Cluster) -> Duration {
    let lifetime = cluster.spec.tls.clone().unwrap_or_default().certificate_validity_seconds;
    Duration::from_secs(lifetime.unsigned_abs() / 6)
}

/// The Clusters whose Users own this Secret or take their password from it.
pub(crate) fn clusters_of_secret(secret: &ObjectMeta, users: &UserContext) -> Vec<ObjectRef<Cluster>> {
    if let Some((namespace, name)) = users::cluster_of_secret(secret) {
        return vec![ObjectRef::new(name).within(namespace)];
    }
    let readers = users.filter(|user| {
        user.metadata.namespace == secret.namespace
            && user.password_from().map(|source| &source.name) == secret.name.as_ref()
    });
    readers.iter().map(|user| cluster_of(&**user)).collect()
}
