//! The Topic reconciler. All Topics of a cluster are reconciled together, so that admin requests are batched.

pub(crate) mod apply;

use crate::brokers::{self, Brokers, ClusterMetadata};
use crate::context::{Context, ReconcileError, key};
use futures::future::{BoxFuture, FutureExt, Shared};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, ListParams};
use kube::runtime::controller::Action;
use kube::runtime::reflector::Store;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::conditions;
use ottla_operator_core::config::Properties;
use ottla_operator_core::topic::Topic;
use ottla_operator_core::topics::{self, ClusterState, ObservedTopics, TopicPlan};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The requeue interval while a change is in progress.
const BUSY_REQUEUE: Duration = Duration::from_secs(1);
/// The delay before a change that was just sent is observed.
const CHANGED_REQUEUE: Duration = Duration::from_millis(200);
/// The requeue interval while a Topic is unready or a change is refused.
const BLOCKED_REQUEUE: Duration = Duration::from_secs(10);
/// The interval at which the configs of up-to-date topics are checked for drift.
const DRIFT_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// Bounds all broker requests of one observation together.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The shared [`Context`] and the cache of all watched Topics.
pub struct TopicContext {
    pub context: Arc<Context>,
    pub store: Store<Topic>,
    /// Resolves when `store` holds the initial list. [`Store::wait_until_ready`] wakes only the task that
    /// polled it last, so all reconciles share one call.
    synced: Shared<BoxFuture<'static, Result<(), String>>>,
}

impl TopicContext {
    /// Creates the context. `store` may still be waiting for its initial list.
    pub fn new(context: Arc<Context>, store: Store<Topic>) -> Self {
        let reader = store.clone();
        let synced = async move { reader.wait_until_ready().await.map_err(|error| error.to_string()) };
        Self { context, store, synced: synced.boxed().shared() }
    }
}

/// Reconciles the Topics of an existing Cluster.
///
/// # Errors
/// See [`reconcile_all`], which this calls.
pub async fn reconcile(cluster: Arc<Cluster>, topics: Arc<TopicContext>) -> Result<Action, ReconcileError> {
    reconcile_all(&topics, &cluster.namespace().unwrap_or_default(), &cluster.name_any()).await
}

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
    // The store is empty until the initial list is complete.
    topics.synced.clone().await?;
    let resources: Vec<Arc<Topic>> = topics.store.state_filter(|topic| {
        topic.namespace().as_deref() == Some(namespace) && topic.spec.cluster_ref.name == name
    });
    let key = key(namespace, name);
    if resources.is_empty() {
        context.metrics.topics_ready(&key, 0, 0);
        return Ok(Action::await_change());
    }
    let refs: Vec<&Topic> = resources.iter().map(AsRef::as_ref).collect();
    let api: Api<Cluster> = Api::namespaced(context.client.clone(), namespace);
    let cluster = api.get_opt(name).await?;
    let check_drift = context.with_cache(&key, |cache| {
        cache.drift_checked_at.is_none_or(|at| at.elapsed() > DRIFT_CHECK_INTERVAL)
    });
    let observation = match &cluster {
        Some(cluster) if is_active(cluster) => {
            query_brokers(context, &key, cluster, &refs, check_drift).await
        }
        _ => Err(String::new()),
    };
    let is_terminating = match &cluster {
        Some(cluster) if cluster.metadata.deletion_timestamp.is_none() => {
            crate::cluster::is_namespace_terminating(context, namespace).await
        }
        cluster => cluster.is_some(),
    };
    let state = match (&cluster, &observation) {
        (None, _) => ClusterState::Missing,
        (Some(_), _) if is_terminating => ClusterState::Terminating,
        (Some(cluster), _) if cluster.spec.hibernate => ClusterState::Paused("the cluster is hibernating"),
        (Some(cluster), _) if cluster.spec.paused => ClusterState::Paused("the cluster is paused"),
        (Some(_), Err(message)) => ClusterState::Unreachable(message),
        (Some(_), Ok(observation)) => ClusterState::Up {
            brokers: &observation.metadata.view,
            ids: &observation.metadata.ids,
            configs: &observation.configs,
        },
    };
    let plans = topics::plan(&ObservedTopics { resources: &refs, cluster: state });
    // A successor may have appeared while the brokers were queried.
    let deletes = plans.iter().any(|plan| plan.actions.contains(&topics::Action::Delete));
    if deletes && has_new_claimant(context, &refs).await? {
        return Ok(Action::requeue(CHANGED_REQUEUE));
    }
    let admin = observation.as_ref().ok().map(|observation| &observation.admin);
    let summary = apply::apply(context, admin, &refs, &plans).await?;
    if check_drift && observation.is_ok() {
        context.with_cache(&key, |cache| cache.drift_checked_at = Some(Instant::now()));
    }
    match state {
        // Topics of a hibernating or paused cluster must not raise an alert.
        ClusterState::Paused(_) => context.metrics.topics_ready(&key, 0, 0),
        _ => record_metrics(context, &key, &refs, &plans),
    }
    let delay = if summary.changed {
        CHANGED_REQUEUE
    } else if matches!(state, ClusterState::Unreachable(_)) {
        BUSY_REQUEUE * 3
    } else if plans.iter().any(is_progressing) {
        BUSY_REQUEUE
    } else if summary.refused || !plans.iter().all(is_ready) {
        BLOCKED_REQUEUE
    } else {
        context.resync
    };
    Ok(Action::requeue(delay))
}

/// Removes the finalizers of Topics in terminating namespaces before the operator exits.
pub async fn shutdown_cleanup(topics: &TopicContext) {
    let context = &topics.context;
    let held = topics.store.state_filter(Topic::has_finalizer);
    let namespaces = held.iter().filter_map(|topic| topic.namespace()).collect();
    let terminating = crate::cluster::terminating_namespaces(context, namespaces).await;
    let is_terminating =
        |topic: &&Arc<Topic>| topic.namespace().is_some_and(|namespace| terminating.contains(&namespace));
    let held: Vec<&Topic> = held.iter().filter(is_terminating).map(AsRef::as_ref).collect();
    if let Err(error) = apply::remove_finalizers(context, &held).await {
        tracing::warn!(%error, "failed to remove Topic finalizers in a terminating namespace");
    }
}

/// True if the API server has a Topic that is not in `known` and names the topic of one that is being
/// deleted.
async fn has_new_claimant(context: &Context, known: &[&Topic]) -> Result<bool, ReconcileError> {
    let Some(first) = known.first() else { return Ok(false) };
    let uids: HashSet<_> = known.iter().map(|topic| &topic.metadata.uid).collect();
    let deleting = known.iter().filter(|topic| topic.metadata.deletion_timestamp.is_some());
    let names: HashSet<_> = deleting.map(|topic| topic.topic_name()).collect();
    let current = context.api::<Topic>(*first).list(&ListParams::default()).await?;
    Ok(current.iter().any(|topic| {
        topic.spec.cluster_ref == first.spec.cluster_ref
            && names.contains(topic.topic_name())
            && !uids.contains(&topic.metadata.uid)
    }))
}

fn is_active(cluster: &Cluster) -> bool {
    cluster.metadata.deletion_timestamp.is_none() && !cluster.spec.hibernate && !cluster.spec.paused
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
    admin: Arc<dyn Brokers>,
}

async fn query_brokers(
    context: &Context,
    key: &str,
    cluster: &Cluster,
    resources: &[&Topic],
    check_drift: bool,
) -> Result<Observation, String> {
    let key = format!("{key}/topics");
    let observation = async {
        let admin = brokers::connect(context, cluster, "topics").await?;
        let metadata = admin.describe().await?;
        let needed = topics::configs_needed(resources, check_drift);
        let existing =
            needed.into_iter().filter(|name| metadata.ids.contains_key(*name)).map(str::to_owned).collect();
        let configs = admin.topic_configs(existing).await?;
        Ok(Observation { metadata, configs, admin })
    };
    let response = tokio::time::timeout(OBSERVE_TIMEOUT, observation).await;
    let response =
        response.unwrap_or_else(|_| Err(format!("the brokers did not respond within {OBSERVE_TIMEOUT:?}")));
    if response.is_err() {
        context.connector.forget(&key);
    }
    response
}

/// Records the number of ready Topics, and the time that each took to become ready.
fn record_metrics(context: &Context, key: &str, resources: &[&Topic], plans: &[TopicPlan]) {
    let ready = plans.iter().filter(|plan| is_ready(plan)).count();
    context.metrics.topics_ready(key, ready, plans.len() - ready);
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
