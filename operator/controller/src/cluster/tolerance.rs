//! Reads the cluster's tolerance, and the rules of its topics from both the brokers and the Topic resources.

use super::observe::Observation;
use crate::brokers::AdminFuture;
use crate::context::Context;
use crate::dependents::list;
use kube::{Api, ResourceExt};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::observed::TopicRulesView;
use ottla_operator_core::topic::Topic;
use ottla_operator_core::topics;
use std::collections::BTreeSet;
use std::time::Duration;

/// Bounds each request to the brokers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

async fn bounded<T>(request: AdminFuture<'_, T>) -> Result<T, String> {
    let timed_out = |_| Err(format!("the brokers did not respond within {REQUEST_TIMEOUT:?}"));
    tokio::time::timeout(REQUEST_TIMEOUT, request).await.unwrap_or_else(timed_out)
}

/// Adds the tolerance to the brokers' view. A failure leaves only the tolerance unknown.
pub(super) async fn read(observation: &mut Observation) {
    if let (Some(admin), Ok(view)) = (&observation.admin, &mut observation.brokers) {
        view.tolerance = Some(bounded(admin.tolerance()).await);
    }
}

pub(super) async fn read_topic_rules(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
) -> Result<TopicRulesView, String> {
    let admin = observation.admin.as_ref().ok_or("the brokers are unreachable")?;
    let stored = bounded(admin.topic_rules()).await?;
    let own = cluster.namespace().unwrap_or_default();
    let teams = cluster.spec.teams.iter().map(|team| team.namespace.as_str());
    let mut resources: Vec<Topic> = Vec::new();
    for namespace in teams.chain([own.as_str()]).collect::<BTreeSet<_>>() {
        match list(&Api::<Topic>::namespaced(context.client.clone(), namespace)).await {
            Ok(listed) => resources.extend(listed),
            // The operator does not manage the Topics of a team's namespace that it may not read.
            Err(error) if error.reason() == "forbidden" && namespace != own => {}
            Err(error) => return Err(error.to_string()),
        }
    }
    let name = cluster.name_any();
    let ours: Vec<&Topic> = resources.iter().filter(|topic| topic.refers_to(&own, &name)).collect();
    Ok(TopicRulesView { stored, declared: topics::declared_racks(&ours, &cluster.spec.teams) })
}
