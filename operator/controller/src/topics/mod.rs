//! The Topic reconciler. All Topics of a cluster are reconciled together, so that admin requests are batched.

pub(crate) mod apply;

use crate::brokers::{Brokers, Seen};
use crate::context::{Context, LookError, key};
use futures::future::{BoxFuture, FutureExt, Shared};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, ListParams};
use kube::runtime::controller::Action;
use kube::runtime::reflector::Store;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::config::Settings;
use ottla_operator_core::topic::Topic;
use ottla_operator_core::topics::{self, ClusterState, Observed, TopicPlan};
use ottla_operator_core::{conditions, names};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The requeue interval while a change is in progress.
const BUSY: Duration = Duration::from_secs(1);
/// The delay before a change that was just sent is observed.
const SOON: Duration = Duration::from_millis(200);
/// The requeue interval while a Topic is unready or a change is refused.
const LATER: Duration = Duration::from_secs(10);
/// The interval at which the configs of up-to-date topics are checked for drift.
const ALL_CONFIGS: Duration = Duration::from_secs(300);
/// Bounds all broker requests of one observation together.
const PATIENCE: Duration = Duration::from_secs(30);

/// The shared [`Context`] and the cache of all watched Topics.
pub struct TopicContext {
    pub context: Arc<Context>,
    pub store: Store<Topic>,
    /// Resolves when `store` holds the initial list. [`Store::wait_until_ready`] wakes only the task that polled it
    /// last, so all reconciles share one call.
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
pub async fn reconcile(cluster: Arc<Cluster>, topics: Arc<TopicContext>) -> Result<Action, LookError> {
    look(&topics, &cluster.namespace().unwrap_or_default(), &cluster.name_any()).await
}

/// Reconciles all Topics that refer to `cluster`, which need not exist.
///
/// # Errors
/// If a request fails or the Lease is lost. The controller then retries.
pub async fn look(topics: &TopicContext, namespace: &str, cluster: &str) -> Result<Action, LookError> {
    let begun = Instant::now();
    let result = look_at_all(topics, namespace, cluster).await;
    let metrics = &topics.context.metrics;
    metrics.reconcile_seconds.with_label_values(&["Topic"]).observe(begun.elapsed().as_secs_f64());
    if let Err(error) = &result
        && !error.is_conflict()
    {
        metrics.reconcile_errors.with_label_values(&["Topic", error.reason()]).inc();
    }
    result
}

async fn look_at_all(topics: &TopicContext, namespace: &str, name: &str) -> Result<Action, LookError> {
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
    let each: Vec<&Topic> = resources.iter().map(AsRef::as_ref).collect();
    let api: Api<Cluster> = Api::namespaced(context.client.clone(), namespace);
    let cluster = api.get_opt(name).await?;
    let every =
        context.remember(&key, |memory| memory.all_configs.is_none_or(|at| at.elapsed() > ALL_CONFIGS));
    let asked = match &cluster {
        Some(cluster) if is_awake(cluster) => ask(context, &key, cluster, &each, every).await,
        _ => Err(String::new()),
    };
    let is_going = match &cluster {
        Some(cluster) if cluster.metadata.deletion_timestamp.is_none() => {
            crate::cluster::namespace_is_going(context, namespace).await
        }
        cluster => cluster.is_some(),
    };
    let state = match (&cluster, &asked) {
        (None, _) => ClusterState::Missing,
        (Some(_), _) if is_going => ClusterState::Going,
        (Some(cluster), _) if cluster.spec.hibernate => ClusterState::Paused("the cluster hibernates"),
        (Some(cluster), _) if cluster.spec.paused => ClusterState::Paused("the cluster is paused"),
        (Some(_), Err(why)) => ClusterState::Unreachable(why),
        (Some(_), Ok(asked)) => {
            ClusterState::Up { brokers: &asked.seen.view, ids: &asked.seen.ids, configs: &asked.configs }
        }
    };
    let plans = topics::plan(&Observed { resources: &each, cluster: state });
    // A successor may have appeared while the brokers were queried.
    let deletes = plans.iter().any(|plan| plan.actions.contains(&topics::Action::Delete));
    if deletes && has_new_claimant(context, &each).await? {
        return Ok(Action::requeue(SOON));
    }
    let way = asked.as_ref().ok().map(|asked| &asked.way);
    let done = apply::apply(context, way, &each, &plans).await?;
    if every && asked.is_ok() {
        context.remember(&key, |memory| memory.all_configs = Some(Instant::now()));
    }
    match state {
        // Topics of a hibernating or paused cluster must not raise an alert.
        ClusterState::Paused(_) => context.metrics.topics_ready(&key, 0, 0),
        _ => measure(context, &key, &each, &plans),
    }
    Ok(Action::requeue(match () {
        () if done.changed => SOON,
        () if matches!(state, ClusterState::Unreachable(_)) => BUSY * 3,
        () if plans.iter().any(is_under_way) => BUSY,
        () if done.refused || plans.iter().any(|plan| !is_ready(plan)) => LATER,
        () => context.resync,
    }))
}

/// Removes the finalizers of Topics in terminating namespaces before the operator exits.
pub async fn farewell(topics: &TopicContext) {
    let context = &topics.context;
    let held = topics.store.state_filter(Topic::has_finalizer);
    let namespaces = held.iter().filter_map(|topic| topic.namespace()).collect();
    let going = crate::cluster::going(context, namespaces).await;
    let is_going =
        |topic: &&Arc<Topic>| topic.namespace().is_some_and(|namespace| going.contains(&namespace));
    let held: Vec<&Topic> = held.iter().filter(is_going).map(AsRef::as_ref).collect();
    if let Err(error) = apply::release(context, &held).await {
        tracing::warn!(%error, "Topics are still held in a namespace that goes");
    }
}

/// True if the API server has a Topic that is not in `known` and names the topic of one that is being deleted.
async fn has_new_claimant(context: &Context, known: &[&Topic]) -> Result<bool, LookError> {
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

fn is_awake(cluster: &Cluster) -> bool {
    cluster.metadata.deletion_timestamp.is_none() && !cluster.spec.hibernate && !cluster.spec.paused
}

fn is_ready(plan: &TopicPlan) -> bool {
    conditions::is_true(&plan.status.conditions, "Ready")
}

fn is_under_way(plan: &TopicPlan) -> bool {
    conditions::is_true(&plan.status.conditions, "Progressing")
}

struct Asked {
    seen: Seen,
    configs: BTreeMap<String, Settings>,
    way: Arc<dyn Brokers>,
}

async fn ask(
    context: &Context,
    key: &str,
    cluster: &Cluster,
    resources: &[&Topic],
    every: bool,
) -> Result<Asked, String> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let brokers = cluster.status.iter().flat_map(|status| &status.brokers);
    let mut known: Vec<_> = brokers.map(|broker| (!broker.ready, broker.id)).collect();
    known.sort_unstable();
    let mut addresses: Vec<String> =
        known.into_iter().map(|(_, id)| names::broker_address(&name, &namespace, id)).collect();
    if addresses.is_empty() {
        return Err("the cluster has no broker yet".to_owned());
    }
    addresses.truncate(10);
    let key = format!("{key}/topics");
    let asked = async {
        let way = context.connect.connect(&key, addresses).await?;
        let seen = way.look().await?;
        let needed = topics::configs_needed(resources, every);
        let there =
            needed.into_iter().filter(|name| seen.ids.contains_key(*name)).map(str::to_owned).collect();
        let configs = way.topic_configs(there).await?;
        Ok(Asked { seen, configs, way })
    };
    let answer = tokio::time::timeout(PATIENCE, asked).await;
    let answer = answer.unwrap_or_else(|_| Err(format!("the brokers gave no answer within {PATIENCE:?}")));
    if answer.is_err() {
        context.connect.forget(&key);
    }
    answer
}

/// Records the number of ready Topics, and the time that each took to become ready.
fn measure(context: &Context, key: &str, resources: &[&Topic], plans: &[TopicPlan]) {
    let ready = plans.iter().filter(|plan| is_ready(plan)).count();
    context.metrics.topics_ready(key, ready, plans.len() - ready);
    let now = Timestamp::now();
    let took = context.remember(key, |memory| {
        let mut took = Vec::new();
        let mut present = HashSet::new();
        for (topic, plan) in resources.iter().zip(plans) {
            let (uid, generation) = (topic.uid().unwrap_or_default(), topic.metadata.generation.unwrap_or(0));
            let known = memory.topics.get(&uid).filter(|(known, _)| *known == generation).copied();
            if is_ready(plan) {
                memory.topics.remove(&uid);
                let is_new = generation == 1 && !topics::is_up_to_date(topic);
                let created = topic.metadata.creation_timestamp.as_ref().filter(|_| is_new);
                let age = created.and_then(|at| now.duration_since(at.0).try_into().ok());
                took.extend(age.or_else(|| known.map(|(_, since)| since.elapsed())));
            } else {
                memory.topics.insert(uid.clone(), known.unwrap_or((generation, Instant::now())));
                present.insert(uid);
            }
        }
        memory.topics.retain(|uid, _| present.contains(uid));
        took
    });
    let took: Vec<Duration> = took;
    for time in took {
        context.metrics.spec_to_applied.with_label_values(&["Topic"]).observe(time.as_secs_f64());
    }
}
