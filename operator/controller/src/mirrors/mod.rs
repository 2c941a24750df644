//! The Mirror reconciler. It polls, because no watch reports lag, and so also notices new Secrets and Users.

mod apply;

use crate::brokers::{self, Brokers};
use crate::context::{Context, ReconcileError, key};
use crate::dependents::{
    BUSY_REQUEUE, DependentContext, Failures, Observed, UNREACHABLE_REQUEUE, concurrently,
};
use crate::users::UserContext;
use k8s_openapi::api::core::v1::Secret;
use kube::runtime::controller::Action;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::decoding::Lenient;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::mirror::{Mirror, MirrorStatus};
use ottla_operator_core::mirrors::{self, MirrorsView};
use ottla_operator_core::user::User;
use ottla_operator_core::{conditions, users};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The name of the admin client that this reconciler uses.
const PURPOSE: &str = "mirrors";
const POLL_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) type MirrorContext = DependentContext<Mirror>;

/// Reconciles all Mirrors that refer to `cluster`, which need not exist.
pub(crate) async fn reconcile_all(
    mirrors: &MirrorContext,
    users: &UserContext,
    namespace: &str,
    cluster: &str,
) -> Result<Action, ReconcileError> {
    let started = Instant::now();
    let result = reconcile_inner(mirrors, users, namespace, cluster).await;
    mirrors.context.metrics.reconciled("Mirror", started.elapsed(), result.as_ref().err());
    result
}

async fn reconcile_inner(
    shared: &MirrorContext,
    users: &UserContext,
    namespace: &str,
    name: &str,
) -> Result<Action, ReconcileError> {
    let (context, key) = (&*shared.context, key(namespace, name));
    let snapshot = shared.of_cluster(namespace, name).await?;
    let resources: Vec<&Mirror> = snapshot.resources.iter().map(AsRef::as_ref).collect();
    if resources.is_empty() {
        context.metrics.mirrors.set(&key, 0, 0);
        return Ok(Action::await_change());
    }
    let users = users.of_cluster(namespace, name).await?.resources;
    let query = |cluster| observe(context, cluster, &resources, &users);
    let observed = Observed::read(context, &snapshot, namespace, name, PURPOSE, query).await?;
    let state = observed.state(|observation| &observation.view);
    let admin = observed.response().map(|observation| &*observation.admin);
    let is_planned = |current: &Mirror| resources.iter().any(|planned| planned.spec == current.spec);
    let is_outdated = || !shared.filter(|it| it.refers_to(namespace, name) && !is_planned(it)).is_empty();
    let writes = resources
        .iter()
        .map(|it| apply::apply(context, admin, it, mirrors::plan(it, state), &is_outdated))
        .collect();
    let mut failures = Failures::default();
    let statuses: Vec<_> =
        concurrently(writes).await.into_iter().filter_map(|it| failures.keep(it)?).collect();
    let ready = statuses.iter().filter(|status| conditions::is_true(&status.conditions, "Ready")).count();
    // Neither a pause nor the resource of a team may raise an alert.
    let exempt = statuses.iter().filter(|status| has_reason(status, &["Paused", "NotAllowed"])).count();
    context.metrics.mirrors.set(&key, ready, resources.len() - ready - exempt);
    let delay = match observed {
        Observed::Queried(Err(_)) => UNREACHABLE_REQUEUE,
        _ if statuses.iter().any(|status| has_reason(status, &["Changing", "Draining"])) => BUSY_REQUEUE,
        _ => POLL_INTERVAL,
    };
    failures.requeue(context, "Mirror", &observed, delay)
}

fn has_reason(status: &MirrorStatus, reasons: &[&str]) -> bool {
    status.conditions.iter().any(|condition| reasons.contains(&condition.reason.as_str()))
}

struct Observation {
    view: MirrorsView,
    admin: Arc<dyn Brokers>,
}

async fn observe(
    context: &Context,
    cluster: Cluster,
    resources: &[&Mirror],
    users: &[Arc<User>],
) -> Result<Observation, String> {
    let admin = brokers::connect(context, &cluster, PURPOSE).await?;
    let mut view = MirrorsView { mirrors: admin.mirrors().await?, ..MirrorsView::default() };
    view.principals.extend(users.iter().filter_map(|user| users::claimed_principal(user, &cluster)));
    for name in mirrors::secret_names(resources) {
        if let Some(read) = context.api::<Lenient<Secret>>(&cluster).get_opt(name).await.transpose() {
            let read =
                read.map(|Lenient(secret)| secret).map_err(|error| ReconcileError::from(error).to_string());
            view.secrets.insert(name.to_owned(), read);
        }
    }
    Ok(Observation { view, admin })
}
