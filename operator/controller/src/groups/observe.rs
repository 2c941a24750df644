//! Collects the input of the Group planner.

use super::PURPOSE;
use crate::brokers::{self, Brokers};
use crate::dependents::{concurrently, list};
use crate::topics::TopicContext;
use kube::ResourceExt;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::group::Group;
use ottla_operator_core::groups::{self, GroupsView, KnownTopics};
use ottla_operator_core::mirror::Mirror;
use ottla_operator_core::mirrors::MirroredTopics;
use ottla_types::settings::broker;
use ottla_types::share::QueueStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Bounds the requests to all coordinators together, so that a silent one does not keep settings from changing.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(10);
const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";

pub(super) struct Observation {
    pub view: GroupsView,
    pub admin: Arc<dyn Brokers>,
}

pub(super) async fn observe(
    topics: &TopicContext,
    cluster: Cluster,
    resources: &[&Group],
) -> Result<Observation, String> {
    let admin = brokers::connect(&topics.context, &cluster, PURPOSE).await?;
    let ids: BTreeSet<String> = resources.iter().map(|group| group.group_id().to_owned()).collect();
    let configs = admin.group_configs(ids.into_iter().collect()).await?;
    let mut view = GroupsView { configs, ..GroupsView::default() };
    let deadline = Instant::now() + COORDINATOR_TIMEOUT;
    let mut requests = Vec::new();
    for (id, config) in &view.configs {
        if groups::dead_letter_topic(config).is_some() {
            requests.push(queue_status(&*admin, id.clone(), deadline));
        }
    }
    view.queues = concurrently(requests).await.into_iter().collect();
    if resources.iter().any(|group| groups::declares_topics(group)) {
        view.topics = known_topics(topics, &*admin, &cluster, resources).await?;
    }
    view.teams = cluster.spec.teams;
    Ok(Observation { view, admin })
}

async fn queue_status(
    admin: &dyn Brokers,
    id: String,
    deadline: Instant,
) -> (String, Result<QueueStatus, String>) {
    let status = match timeout_at(deadline, admin.queue_status(id.clone())).await {
        Ok(Ok(Some(status))) => Ok(status),
        Ok(Ok(None)) => Err("the group's coordinator did not report on it".to_owned()),
        Ok(Err(error)) => Err(error),
        Err(_) => Err("the group's coordinator did not respond in time".to_owned()),
    };
    (id, status)
}

async fn known_topics(
    topics: &TopicContext,
    admin: &dyn Brokers,
    cluster: &Cluster,
    resources: &[&Group],
) -> Result<KnownTopics, String> {
    let metadata = admin.describe().await?;
    let mut partition_counts = BTreeMap::new();
    for partition in metadata.view.partitions {
        *partition_counts.entry(partition.topic).or_default() += 1;
    }
    let configured =
        metadata.view.dynamic.get(DEAD_LETTER_PREFIX).or(cluster.spec.config.get(DEAD_LETTER_PREFIX));
    let prefix =
        configured.map(|prefix| prefix.trim()).or_else(|| broker::lookup(DEAD_LETTER_PREFIX)?.default);

    let name = cluster.name_any();
    let mut mirrors: Vec<Mirror> =
        list(&topics.context.api(cluster)).await.map_err(|error| error.to_string())?;
    mirrors.retain(|mirror| mirror.cluster_name() == name);
    // The Topics are read last, to include those that were applied just after their Group.
    let namespace = cluster.namespace().unwrap_or_default();
    let snapshot = topics.of_cluster(&namespace, &name).await.map_err(|error| error.to_string())?;
    let unlisted =
        resources.iter().map(|group| group.own_namespace()).filter(|own| !snapshot.is_complete(own));
    Ok(KnownTopics {
        ids: metadata.ids,
        partition_counts,
        unlisted_namespaces: unlisted.map(str::to_owned).collect(),
        resources: snapshot.resources,
        // A topic that the brokers already mirror exists, so no Group would create it.
        mirrored: MirroredTopics::new(BTreeSet::new(), &mirrors),
        dead_letter_prefix: prefix.unwrap_or_default().to_owned(),
    })
}
