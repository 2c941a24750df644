//! The User reconciler. All Users of a cluster are reconciled together, so that admin requests are batched.

mod apply;
mod observe;

use crate::context::{ReconcileError, key};
use crate::dependents::{BLOCKED_REQUEUE, CHANGED_REQUEUE, DependentContext, Observed, UNREACHABLE_REQUEUE};
use apply::Summary;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::runtime::controller::Action;
use kube::runtime::reflector::{ObjectRef, Store};
use observe::Observation;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::user::User;
use ottla_operator_core::users;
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
    let resources = shared.of_cluster(namespace, name).await?;
    if resources.is_empty() {
        context.metrics.users.set(&key, 0, 0);
        return Ok(Action::await_change());
    }
    let resources: Vec<&User> = resources.iter().map(AsRef::as_ref).collect();
    let query = |cluster| observe::observe(context, cluster, &resources);
    let observed = Observed::read(context, namespace, name, PURPOSE, query).await?;
    let summary = plan_and_apply(shared, &resources, &observed).await?;
    match observed {
        // Users of a hibernating or paused cluster must not raise an alert.
        Observed::Paused(_) => context.metrics.users.set(&key, 0, 0),
        _ => context.metrics.users.set(&key, summary.ready, resources.len() - summary.ready),
    }
    let delay = match &observed {
        // Without a Cluster there is no requeue, so only an error makes the caller try again.
        Observed::Missing if summary.must_repeat => {
            return Err(ReconcileError::Brokers("a User was modified concurrently".to_owned()));
        }
        _ if summary.must_repeat => CHANGED_REQUEUE,
        Observed::Queried(Err(_)) => UNREACHABLE_REQUEUE,
        Observed::Queried(Ok(observation)) if summary.ready == resources.len() => {
            context.resync.min(renewal_interval(&observation.view.cluster))
        }
        _ => BLOCKED_REQUEUE,
    };
    Ok(Action::requeue(delay))
}

async fn plan_and_apply(
    shared: &UserContext,
    resources: &[&User],
    observed: &Observed<Observation>,
) -> Result<Summary, ReconcileError> {
    let admin = observed.response().map(|observation| &*observation.admin);
    let mut plans = users::plan(resources, observed.state(|observation| &observation.view));
    let mut summary = Summary::default();
    for users in resources.chunks(BATCH_USERS) {
        let mut batch = Vec::with_capacity(users.len());
        for &user in users {
            batch.extend(plans.next().map(|plan| (user, plan)));
            // Generating thousands of keys must not keep the only thread from renewing the Lease.
            tokio::task::yield_now().await;
        }
        apply::apply(&shared.context, admin, batch, &mut summary).await?;
    }
    Ok(summary)
}

/// Certificates are renewed in the last third of their life, which this interval fits into twice.
fn renewal_interval(cluster: &Cluster) -> Duration {
    let lifetime = cluster.spec.tls.clone().unwrap_or_default().certificate_validity_seconds;
    Duration::from_secs(lifetime.unsigned_abs() / 6)
}

/// The Clusters whose Users own this Secret or take their password from it.
pub(crate) fn clusters_of_secret(secret: &ObjectMeta, users: &Store<User>) -> Vec<ObjectRef<Cluster>> {
    let cluster = |name: &str| ObjectRef::new(name).within(secret.namespace.as_deref().unwrap_or_default());
    if let Some(name) = users::cluster_of_secret(secret) {
        return vec![cluster(name)];
    }
    let readers = users.state_filter(|user| {
        user.metadata.namespace == secret.namespace
            && user.password_from().map(|source| &source.name) == secret.name.as_ref()
    });
    readers.iter().map(|user| cluster(user.cluster_name())).collect()
}
