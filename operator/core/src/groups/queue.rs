//! Decides whether a dead-letter topic is created, and whether the topics of a group are usable.

use super::status::{Obstacle, Reason};
use super::{GroupsView, settings};
use crate::config::Properties;
use crate::dependent::Dependent;
use crate::group::{Group, GroupStatus};
use crate::mirrors::MirroredTopics;
use crate::topic::Topic;
use crate::topics::{self, PartitionBudget};
use ottla_types::share::ACCEPTS_DEAD_LETTERS;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The topics of a cluster, and the other resources that may create one.
#[derive(Debug, Default)]
pub struct KnownTopics {
    /// The ids of the existing topics, by name.
    pub ids: BTreeMap<String, String>,
    pub partition_counts: BTreeMap<String, i64>,
    pub resources: Vec<Arc<Topic>>,
    /// The namespaces of Groups whose Topics may be missing from `resources`.
    pub unlisted_namespaces: BTreeSet<String>,
    pub mirrored: MirroredTopics,
    /// The brokers' `errors.deadletterqueue.topic.name.prefix`.
    pub dead_letter_prefix: String,
}

/// A topic to create, with the cluster's default replication factor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterTopic {
    pub name: String,
    pub partitions: i32,
    pub config: Properties,
}

/// Returns the dead-letter topic of `spec.queue` if it is missing, or the reason why the Group must not create it.
pub(super) fn topic_to_create(
    group: &Group,
    wanted: &Properties,
    view: &GroupsView,
    budget: &mut PartitionBudget<'_>,
) -> Result<Option<DeadLetterTopic>, Obstacle> {
    let known = &view.topics;
    let name = settings::dead_letter_topic(wanted).filter(|_| group.spec.queue.is_some());
    let Some(name) = name.filter(|name| !known.ids.contains_key(*name)) else { return Ok(None) };
    let prefix = &known.dead_letter_prefix;
    if !name.starts_with(prefix) {
        let message = format!("spec.queue.deadLetterTopic: {name:?} must begin with {prefix:?}");
        return Err((Reason::InvalidConfig, message));
    }
    if let Some(why) = other_creator(group, name, view) {
        return Err((Reason::NoSuchTopic, format!("the dead-letter topic {name:?} does not exist: {why}")));
    }
    let partitions = 1;
    let over_limit = |why| (Reason::NotAllowed, format!("with the dead-letter topic {name:?}, {why}"));
    budget.reserve_for(group, name, i64::from(partitions)).map_err(over_limit)?;
    let config = [(ACCEPTS_DEAD_LETTERS.to_owned(), "true".to_owned())].into();
    Ok(Some(DeadLetterTopic { name: name.to_owned(), partitions, config }))
}

/// Explains which other resource may create the topic. A Topic that is not admitted holds up no queue.
fn other_creator(group: &Group, name: &str, view: &GroupsView) -> Option<String> {
    let mut named = view.topics.resources.iter().filter(|topic| topic.topic_name() == name);
    if let Some(topic) = named.find(|topic| topics::check_name(topic, &view.teams).is_ok()) {
        return Some(format!("Topic {} declares it; see its status", topic.qualified_name()));
    }
    if view.topics.unlisted_namespaces.contains(group.own_namespace()) {
        return Some("the operator cannot list the Topics of this namespace".to_owned());
    }
    view.topics.mirrored.wait_message(name, false)
}

/// The status of a Group whose group will have the settings `next`. An `obstacle` precedes all other reasons.
pub(super) fn status(
    group: &Group,
    wanted: &Properties,
    next: &Properties,
    view: &GroupsView,
    obstacle: Option<Obstacle>,
) -> GroupStatus {
    let missing = settings::declared_topics(wanted).filter(|name| !view.topics.ids.contains_key(*name));
    let missing: Vec<String> = missing.map(str::to_owned).collect();
    let problem = dead_letter_problem(group, next, view);
    let (reason, message) = match (obstacle, &problem) {
        (Some(obstacle), _) => obstacle,
        (None, Err(unknown)) => unknown.clone(),
        (None, Ok(Some(problem))) => (Reason::DeadLetterTopicUnusable, problem.clone()),
        (None, Ok(None)) if missing.is_empty() => (Reason::Ready, String::new()),
        (None, Ok(None)) => {
            (Reason::NoSuchTopic, format!("these topics of the queue do not exist: {}", missing.join(", ")))
        }
    };
    let mut status = reason.report(group, &message);
    status.missing_topics = missing;
    if let Ok(problem) = problem {
        status.dead_letter_problem = problem;
    }
    status
}

/// Fails while the coordinator's verdict on the topic in `config` is unknown.
fn dead_letter_problem(
    group: &Group,
    config: &Properties,
    view: &GroupsView,
) -> Result<Option<String>, Obstacle> {
    let Some(name) = settings::dead_letter_topic(config) else {
        return Ok(None);
    };
    match view.queues.get(group.group_id()) {
        Some(Ok(queue)) if queue.dead_letter_topic.as_deref() == Some(name) => {
            let describe = |problem| format!("letters cannot be written to {name:?}: {problem}");
            Ok(queue.dead_letter_problem.as_ref().map(describe))
        }
        Some(Err(error)) => {
            Err((Reason::ClusterUnreachable, format!("the dead-letter topic cannot be checked: {error}")))
        }
        _ => Err((Reason::Changing, "the dead-letter topic is being checked".to_owned())),
    }
}
