//! The Topic reconciler. All Topics of a cluster are reconciled together, so that admin requests are batched.

mod apply;

use crate::brokers::{self, Brokers, ClusterMetadata};
use crate::context::{Context, ReconcileError, key};
use crate::dependents::{
    BLOCKED_REQUEUE, BUSY_REQUEUE, CHANGED_REQUEUE, DependentContext, Finalizers, Observed, Snapshot,
    UNREACHABLE_REQUEUE, list,
};
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::ResourceExt;
use kube::runtime::controller::Action;
use ottla_client::activity::{ManagedKind, ManagedResources};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::conditions;
use ottla_operator_core::config::Properties;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::mirror::Mirror;
use ottla_operator_core::mirrors::MirroredTopics;
use ottla_operator_core::plan;
use ottla_operator_core::teams::{Admission, Team};
use ottla_operator_core::topic::Topic;
use ottla_operator_core::topics::{self, ClusterState, ObservedTopics, TopicPlan, TopicsView};
use ottla_types::move_plan::MoveLimits;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The interval at which the configs of up-to-date topics are checked for drift.
const DRIFT_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// The name of the admin client that this reconciler uses.
const PURPOSE: &str = "topics";

pub type TopicContext = DependentContext<Topic>;

/// Reconciles all Topics that refer to `cluster`, which need not exist.
///
/// # Errors
/// If a request fails or the Lease is lost. The controller then retries.
pub async fn reconcile_all(
    topics: &TopicContext,
    namespace: &str,
    cluster: &str,
) -> Result<Action, ReconcileError> {
    let started = Instant::now();
    let result = reconcile_inner(topics, namespace, cluster).await;
    topics.context.metrics.reconciled("Topic", started.elapsed(), result.as_ref().err());
    result
}

async fn reconcile_inner(
    topics: &TopicContext,
    namespace: &str,
    name: &str,
) -> Result<Action, ReconcileError> {
    let context = &topics.context;
    let (finalizers, snapshot) = Finalizers::read(topics, namespace, name).await?;
    let resources = &snapshot.resources;
    let key = key(namespace, name);
    if resources.is_empty() {
        context.metrics.topics.set(&key, 0, 0);
        context.mark(&key, ManagedKind::Topic, ManagedResources::new());
        return Ok(finalizers.idle());
    }
    let refs: Vec<&Topic> = resources.iter().map(AsRef::as_ref).collect();
    let check_drift = context.with_cache(&key, |cache| {
        cache.drift_checked_at.is_none_or(|at| at.elapsed() > DRIFT_CHECK_INTERVAL)
    });
    let query = |cluster| query_brokers(context, cluster, &refs, check_drift);
    let observed = Observed::read(context, &snapshot, namespace, name, PURPOSE, query).await?;
    let state =
        observed.state(|Observation { metadata, configs, teams, move_limits, mirrored, .. }| TopicsView {
            mirrored,
            move_limits: *move_limits,
            teams,
            brokers: &metadata.view,
            ids: &metadata.ids,
            configs,
        });
    let plans = topics::plan(&ObservedTopics { resources: &refs, cluster: state });
    // A successor may have appeared while the brokers were queried.
    let teams = observed.response().map(|observation| observation.teams.as_slice()).unwrap_or_default();
    if has_new_claimant(context, &snapshot, &plans, teams).await? {
        return Ok(Action::requeue(CHANGED_REQUEUE));
    }
    if let Some(observation) = observed.response() {
        context.mark(&key, ManagedKind::Topic, managed(&refs, &plans, &observation.metadata));
    }
    let admin = observed.response().map(|observation| &observation.admin);
    let summary = apply::apply(&finalizers, admin, &refs, &plans).await?;
    if check_drift && admin.is_some() {
        context.with_cache(&key, |cache| cache.drift_checked_at = Some(Instant::now()));
    }
    match state {
        // Topics of a hibernating or paused cluster must not raise an alert.
        ClusterState::Paused(_) => context.metrics.topics.set(&key, 0, 0),
        _ => record_metrics(context, &key, &refs, &plans),
    }
    let delay = if summary.changed {
        CHANGED_REQUEUE
    } else if matches!(state, ClusterState::Unreachable(_)) {
        UNREACHABLE_REQUEUE
    } else if plans.iter().any(is_progressing) {
        BUSY_REQUEUE
    } else if summary.refused || !plans.iter().all(is_ready) {
        BLOCKED_REQUEUE
    } else {
        context.resync
    };
    summary.failures.requeue(context, "Topic", &observed, finalizers.shorten(delay))
}

/// True if the API server has a Topic that is not in `known` and may claim a topic that the plans delete.
async fn has_new_claimant(
    context: &Context,
    known: &Snapshot<Topic>,
    plans: &[TopicPlan],
    teams: &[Team],
) -> Result<bool, ReconcileError> {
    let deleting =
        known.resources.iter().zip(plans).filter(|(_, plan)| plan.actions.contains(&topics::Action::Delete));
    let names: HashSet<_> = deleting.map(|(topic, _)| topic.topic_name()).collect();
    let Some(first) = known.resources.first().filter(|_| !names.is_empty()) else { return Ok(false) };
    let uids: HashSet<_> =
        known.resources.iter().chain(&known.waiting).map(|topic| &topic.metadata.uid).collect();
    let mut namespaces: Vec<&str> = teams.iter().map(|team| team.namespace.as_str()).collect();
    namespaces.retain(|namespace| {
        let owns_any = |admission: Admission<'_>| names.iter().any(|name| admission.owns_topic(name));
        known.is_complete(namespace) && Admission::find(teams, namespace).is_some_and(owns_any)
    });
    namespaces.push(first.cluster_namespace());
    let is_new = |topic: &Topic| {
        topic.refers_to(first.cluster_namespace(), first.cluster_name())
            && names.contains(topic.topic_name())
            && !uids.contains(&topic.metadata.uid)
            && topics::check_name(topic, teams).is_ok()
    };
    for namespace in namespaces {
        let current = match list(&Api::namespaced(context.client.clone(), namespace)).await {
            // The operator's Role in a team's namespace is deleted with that namespace.
            Err(error) if error.is_refusal() && namespace != first.cluster_namespace() => continue,
            current => current?,
        };
        if current.iter().any(is_new) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn managed(resources: &[&Topic], plans: &[TopicPlan], metadata: &ClusterMetadata) -> ManagedResources {
    let owners = resources.iter().zip(plans).filter(|(topic, plan)| plan.manages(topic, &metadata.ids));
    owners.map(|(topic, _)| (topic.topic_name().to_owned(), topic.qualified_name())).collect()
}

fn is_ready(plan: &TopicPlan) -> bool {
    conditions::is_true(&plan.status.conditions, "Ready")
}

fn is_progressing(plan: &TopicPlan) -> bool {
    conditions::is_true(&plan.status.conditions, "Progressing")
}

struct Observation {
    metadata: ClusterMetadata,
    configs: BTreeMap<String, Properties>,
    teams: Vec<Team>,
    move_limits: MoveLimits,
    mirrored: MirroredTopics,
    admin: Arc<dyn Brokers>,
}

async fn query_brokers(
    context: &Context,
    cluster: Cluster,
    resources: &[&Topic],
    check_drift: bool,
) -> Result<Observation, String> {
    let admin = brokers::connect(context, &cluster, PURPOSE).await?;
    let mut metadata = admin.describe().await?;
    if resources.iter().any(|topic| topic.spec.placement.is_some()) {
        metadata.view.features = admin.features().await?;
    }
    let needed = topics::configs_needed(resources, check_drift);
    let existing =
        needed.into_iter().filter(|name| metadata.ids.contains_key(*name)).map(str::to_owned).collect();
    let configs = admin.topic_configs(existing).await?;
    let move_limits = plan::move_limits(&cluster.spec.rollout, None, None);
    let mut mirrors: Vec<Mirror> = Vec::new();
    // A cache could lack a Mirror that was applied just before its Topics.
    if resources.iter().any(|topic| !metadata.ids.contains_key(topic.topic_name())) {
        mirrors = list(&context.api(&cluster)).await.map_err(|error| error.to_string())?;
        mirrors.retain(|mirror| mirror.cluster_name() == cluster.name_any());
    }
    let mirrored = MirroredTopics::new(admin.mirrored_topics().await?, &mirrors);
    Ok(Observation { metadata, mirrored, move_limits, configs, teams: cluster.spec.teams, admin })
}

/// Records the number of ready Topics, and the time that each took to become ready.
fn record_metrics(context: &Context, key: &str, resources: &[&Topic], plans: &[TopicPlan]) {
    let ready = plans.iter().filter(|plan| is_ready(plan)).count();
    // A standby mirrors its topics for ever, which must not raise an alert.
    let mirrored = plans.iter().filter(|plan| topics::is_mirrored(&plan.status)).count();
    // A move can take hours, and one that is stuck has an alert of its own.
    let moving = plans.iter().filter(|plan| topics::is_moving(&plan.status)).count();
    context.metrics.topics.set(key, ready, plans.len() - ready - mirrored - moving);
    let now = Timestamp::now();
    let elapsed = context.with_cache(key, |cache| {
        let mut elapsed: Vec<Duration> = Vec::new();
        let mut present = HashSet::new();
        for (topic, plan) in resources.iter().zip(plans) {
            let (uid, generation) = (topic.uid().unwrap_or_default(), topic.metadata.generation.unwrap_or(0));
            let known = cache.topics.get(&uid).filter(|(known, _)| *known == generation).copied();
            if is_ready(plan) {
                cache.topics.remove(&uid);
                let is_new = generation == 1 && !topics::is_up_to_date(topic);
                let created = topic.metadata.creation_timestamp.as_ref().filter(|_| is_new);
                let age = created.and_then(|at| now.duration_since(at.0).try_into().ok());
                elapsed.extend(age.or_else(|| known.map(|(_, since)| since.elapsed())));
            } else {
                cache.topics.insert(uid.clone(), known.unwrap_or((generation, Instant::now())));
                present.insert(uid);
            }
        }
        cache.topics.retain(|uid, _| present.contains(uid));
        elapsed
    });
    for time in elapsed {
        context.metrics.spec_to_applied.with_label_values(&["Topic"]).observe(time.as_secs_f64());
    }
}
