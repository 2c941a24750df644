//! Plans the changes to a cluster's topics, as a pure function of the Topics and the cluster metadata.
//!
//! All Topics of a cluster are planned together, so that admin requests can be batched. The only persistent
//! state is each resource's status, which holds the topic id and the managed config keys.

mod admission;
mod moves;
mod placement;
mod plan_topic;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use admission::PartitionBudget;
pub use admission::check_name;
pub use placement::declared_racks;
pub use status::{Reason, failed, is_mirrored, is_moving, is_up_to_date};

use crate::config::Properties;
use crate::dependent::{self, Dependent};
use crate::mirrors::MirroredTopics;
use crate::observed::{BrokersView, PartitionView};
use crate::plan::Move;
use crate::teams::Team;
use crate::topic::{DeletionPolicy, Topic, TopicStatus};
use ottla_types::move_plan::{MoveLimits, MovePlanAction, NewMovePlan};
use std::collections::{BTreeMap, BTreeSet};

/// The input of [`plan`] for one cluster.
#[derive(Debug)]
pub struct ObservedTopics<'a> {
    /// The resources. Earlier ones take precedence when a team reaches its limit.
    pub resources: &'a [&'a Topic],
    pub cluster: ClusterState<'a>,
}

/// The state of the Cluster that the Topics refer to.
pub type ClusterState<'a> = dependent::ClusterState<'a, TopicsView<'a>>;

/// The metadata that the brokers reported, and the teams of the Cluster.
#[derive(Debug, Clone, Copy)]
pub struct TopicsView<'a> {
    pub brokers: &'a BrokersView,
    pub teams: &'a [Team],
    /// The limits of the Cluster's `spec.rollout`.
    pub move_limits: MoveLimits,
    /// Ids of all topics, by name.
    pub ids: &'a BTreeMap<String, String>,
    /// The config overrides of the topics that [`configs_needed`] returned.
    pub configs: &'a BTreeMap<String, Properties>,
    pub mirrored: &'a MirroredTopics,
}

/// The actions and the resulting status of one Topic.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicPlan {
    /// The index in [`ObservedTopics::resources`].
    pub resource: usize,
    /// The actions in order of execution.
    pub actions: Vec<Action>,
    /// The status to write if all actions succeed.
    pub status: TopicStatus,
}

impl TopicPlan {
    /// True if `topic` has created or adopted the existing Kafka topic of its name, and is still its owner.
    #[must_use]
    pub fn manages(&self, topic: &Topic, ids: &BTreeMap<String, String>) -> bool {
        let refusals = [Reason::Conflict, Reason::NotAllowed].map(Reason::as_str);
        !topic.is_deleted()
            && ids.get(topic.topic_name()).is_some_and(|id| self.status.topic_id.as_ref() == Some(id))
            && !self.status.conditions.iter().any(|it| refusals.contains(&it.reason.as_str()))
    }
}

/// A change to a Topic resource or its Kafka topic.
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    AddFinalizer,
    RemoveFinalizer,
    /// Sets `status.creating` before the topic is created.
    RecordCreating,
    Create {
        partitions: i32,
        /// `None` selects the cluster's `default.replication.factor`.
        replication_factor: Option<i32>,
        config: Properties,
    },
    CreatePartitions {
        /// The new total number of partitions.
        count: i32,
        /// The replicas of each added partition, if the controller cannot keep `spec.placement`.
        assignments: Option<Vec<Vec<i32>>>,
    },
    AlterConfig {
        set: Properties,
        delete: Vec<String>,
    },
    /// Reassigns partitions to change the replication factor, on brokers without the executor.
    Move(Vec<Move>),
    /// Hands those reassignments to the controller's executor.
    SubmitMoves(NewMovePlan),
    /// Cancels or throttles the topic's plan in the executor.
    AlterMoves {
        name: String,
        action: MovePlanAction,
    },
    Delete,
}

/// Returns one plan per resource, in the order of the resources.
#[must_use]
pub fn plan(observed: &ObservedTopics<'_>) -> Vec<TopicPlan> {
    let up = if let ClusterState::Up(view) = observed.cluster { Some(view) } else { None };
    let mut executor = up.map(|view| moves::Executor::new(view, observed.resources));
    let teams = up.map(|view| view.teams).unwrap_or_default();
    let owners = owners(observed.resources, teams);
    let retained = retained(observed.resources, teams);
    let partitions = by_topic(observed);
    let mut budget = up.map(|view| PartitionBudget::new(view.teams, &partitions));
    let each = observed.resources.iter().enumerate().map(|(resource, topic)| {
        if let Some(Err(why)) = up.map(|view| check_name(topic, view.teams)) {
            let (actions, status) = plan_topic::not_allowed(topic, &why);
            return TopicPlan { resource, actions, status };
        }
        let name = topic.topic_name();
        let owner = owners.get(name).copied().filter(|owner| *owner != resource);
        let view = plan_topic::TopicView {
            topic,
            other_owner: owner.and_then(|owner| observed.resources.get(owner).copied()),
            is_retained: [None, Some(topic.own_namespace())]
                .iter()
                .any(|scope| retained.contains(&(name, *scope))),
            partitions: partitions.get(name).map(Vec::as_slice).unwrap_or_default(),
        };
        let (mut actions, mut status) = plan_topic::plan(&view, observed.cluster);
        if let Some(Err(why)) = budget.as_mut().map(|budget| budget.reserve(topic, &actions)) {
            (actions, status) = view.decide(vec![], Reason::LimitExceeded, why);
        }
        let mut plan = TopicPlan { resource, actions, status };
        if let Some(executor) = &mut executor {
            executor.take_over(&view, &mut plan);
        }
        plan
    });
    each.collect()
}

/// The topics whose configs must be described. Up-to-date Topics are included only if `check_drift` is set.
#[must_use]
pub fn configs_needed<'a>(resources: &[&'a Topic], check_drift: bool) -> Vec<&'a str> {
    let needs = |topic: &&&Topic| {
        let names_settings = topic.spec.config_policy == crate::topic::ConfigPolicy::Exact
            || !topic.spec.config.is_empty()
            || topic.status.as_ref().is_some_and(|status| !status.config_keys.is_empty());
        // A raised feature level lets the racks be stored, without any change to the resource.
        let has_unstored_racks = topic.spec.placement.is_some() && !placement::is_recorded(topic);
        // New replicas must stay in the racks that an administrator has set.
        let may_add_replicas = topic.spec.replication_factor.is_some() && !is_up_to_date(topic);
        has_unstored_racks || may_add_replicas || names_settings && (check_drift || !is_up_to_date(topic))
    };
    let mut names: Vec<&str> = resources.iter().filter(needs).map(|topic| topic.topic_name()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Chooses the owner among the resources that name one topic: one that is not being deleted, then the one
/// that already manages the topic, then the oldest.
fn owners<'a>(resources: &[&'a Topic], teams: &[Team]) -> BTreeMap<&'a str, usize> {
    let is_new = |topic: &Topic| topic.status.as_ref().is_none_or(|status| status.topic_id.is_none());
    let claim = |topic: &'a Topic| check_name(topic, teams).is_ok().then(|| topic.topic_name());
    dependent::owners(resources, claim, |topic| (topic.is_deleted(), is_new(topic)))
}

/// The topics for which a resource has `Retain`, each with the only namespace in which that counts, if there is one.
/// The teams are unknown while the brokers are down, but resources of one namespace have the same rights.
fn retained<'a>(resources: &[&'a Topic], teams: &[Team]) -> BTreeSet<(&'a str, Option<&'a str>)> {
    let retaining = resources.iter().filter(|topic| topic.spec.deletion_policy == DeletionPolicy::Retain);
    retaining
        .map(|topic| (topic.topic_name(), check_name(topic, teams).is_err().then(|| topic.own_namespace())))
        .collect()
}

fn by_topic<'a>(observed: &ObservedTopics<'a>) -> BTreeMap<&'a str, Vec<&'a PartitionView>> {
    let mut topics: BTreeMap<&str, Vec<&PartitionView>> = BTreeMap::new();
    if let ClusterState::Up(TopicsView { brokers, .. }) = observed.cluster {
        for partition in &brokers.partitions {
            topics.entry(&partition.topic).or_default().push(partition);
        }
    }
    topics
}
