//! Plans the settings, dead-letter topics and redrives of a cluster's groups. No plan touches a group's members or
//! offsets, or deletes a topic.
//!
//! At most one resource changes each group. A key is in `status.configKeys` from before it is set until after it
//! is deleted, so a crash of the operator leaves no setting behind.

mod admission;
mod queue;
mod redrive;
mod settings;
mod status;
#[cfg(test)]
mod tests;

pub use queue::{DeadLetterTopic, KnownTopics};
pub use redrive::{RedriveCounts, RedriveOutcome, RedriveStep};
pub use settings::dead_letter_topic;
pub use status::refused;

use crate::config::Properties;
use crate::dependent::{self, ClusterState, Dependent};
use crate::group::{Group, GroupStatus};
use crate::teams::Team;
use crate::topics::PartitionBudget;
use crate::{conditions, decoding};
use ottla_types::share::{QueueStatus, TOPICS};
use status::{Obstacle, Reason};
use std::collections::BTreeMap;

/// The settings that the brokers reported, and the teams of the Cluster.
#[derive(Debug, Default)]
pub struct GroupsView {
    pub teams: Vec<Team>,
    /// The config overrides by group id, without the groups that could not be described.
    pub configs: BTreeMap<String, Properties>,
    /// The coordinators' responses by group id, for the groups that have a dead-letter topic.
    pub queues: BTreeMap<String, Result<QueueStatus, String>>,
    /// This is needed only if a Group [declares topics](declares_topics).
    pub topics: KnownTopics,
}

/// True if the resource declares a queue, in either part of its spec.
#[must_use]
pub fn declares_topics(group: &Group) -> bool {
    group.spec.queue.is_some() || group.spec.config.contains_key(TOPICS)
}

/// The changes for one Group.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupPlan {
    /// This is created before the settings change.
    pub create: Option<DeadLetterTopic>,
    pub set: Properties,
    pub delete: Vec<String>,
    /// The finalizer is added before the settings change, and removed afterwards.
    pub needs_finalizer: bool,
    /// The status to write if the brokers accept the change.
    pub status: GroupStatus,
    /// This runs after the status is stored.
    pub redrive: Option<RedriveStep>,
}

impl GroupPlan {
    #[must_use]
    pub fn alters_config(&self) -> bool {
        !self.set.is_empty() || !self.delete.is_empty()
    }

    #[must_use]
    pub fn changes_brokers(&self) -> bool {
        self.create.is_some() || self.alters_config()
    }

    /// The status to write before the change, which has both the old and the new keys.
    #[must_use]
    pub fn intent(&self, group: &Group) -> GroupStatus {
        let config_keys = [self.status.config_keys.as_slice(), &self.delete].concat();
        GroupStatus { config_keys, ..group.status.clone().unwrap_or_default() }
    }

    fn report(group: &Group, reason: Reason, message: &str) -> Self {
        Self::unchanged(group, reason.report(group, message))
    }

    fn unchanged(group: &Group, status: GroupStatus) -> Self {
        Self {
            create: None,
            set: Properties::new(),
            delete: Vec::new(),
            needs_finalizer: group.has_finalizer(),
            status,
            redrive: None,
        }
    }

    fn release(group: &Group, reason: Reason, message: &str) -> Self {
        Self { needs_finalizer: false, ..Self::report(group, reason, message) }
    }
}

/// Returns one plan per resource, in the order of the resources.
#[must_use]
pub fn plan(resources: &[&Group], cluster: ClusterState<'_, &GroupsView>) -> Vec<GroupPlan> {
    let each = |plan: &dyn Fn(&Group) -> GroupPlan| resources.iter().copied().map(plan).collect();
    match cluster {
        ClusterState::Up(view) => plan_all(resources, view),
        ClusterState::Missing => {
            each(&|group| GroupPlan::release(group, Reason::ClusterMissing, &group.missing_cluster_message()))
        }
        ClusterState::Terminating => {
            each(&|group| GroupPlan::release(group, Reason::ClusterMissing, "the Cluster is being deleted"))
        }
        ClusterState::Unreachable(why) => {
            each(&|group| GroupPlan::report(group, Reason::ClusterUnreachable, why))
        }
        ClusterState::Paused(why) => each(&|group| GroupPlan::report(group, Reason::Paused, why)),
    }
}

fn plan_all(resources: &[&Group], view: &GroupsView) -> Vec<GroupPlan> {
    // A deleted resource remains the owner until it has removed its settings.
    let current = owners(resources, view, |group| !group.is_deleted() || group.has_finalizer());
    let next = owners(resources, view, |group| !group.is_deleted());
    let mut budget = PartitionBudget::from_counts(&view.teams, view.topics.partition_counts.clone());
    let plan = |group: &Group| {
        if let Err(why) = admission::check_id(group, &view.teams) {
            return GroupPlan::release(group, Reason::NotAllowed, &why);
        }
        match current.get(group.group_id()).copied() {
            None => GroupPlan::release(group, Reason::Deleting, ""),
            Some(owner) if !std::ptr::eq(owner, group) => conflict(group, owner),
            Some(_) if group.is_deleted() => delete(group, next.get(group.group_id()).copied(), view),
            Some(_) => update(group, view, &mut budget),
        }
    };
    resources.iter().copied().map(plan).collect()
}

/// Chooses among the candidates for each group id: the one that already manages settings, then the oldest.
fn owners<'a>(
    resources: &[&'a Group],
    view: &GroupsView,
    is_candidate: fn(&Group) -> bool,
) -> BTreeMap<&'a str, &'a Group> {
    let claim = |group: &'a Group| {
        (is_candidate(group) && admission::check_id(group, &view.teams).is_ok()).then(|| group.group_id())
    };
    let owners = dependent::owners(resources, claim, |group| group.managed_keys().is_empty());
    owners.into_iter().filter_map(|(id, index)| Some((id, *resources.get(index)?))).collect()
}

fn conflict(group: &Group, owner: &Group) -> GroupPlan {
    let (owner, id) = (owner.name_seen_from(group), group.group_id());
    let message = format!("Group {owner} manages {id:?}; delete it to hand the settings over");
    GroupPlan::release(group, Reason::Conflict, &message)
}

/// The keys that a successor will set stay, so that a handover does not suspend dead letters.
fn delete(group: &Group, successor: Option<&Group>, view: &GroupsView) -> GroupPlan {
    let kept =
        successor.and_then(|next| check(next, view).ok()).map(|(wanted, _)| wanted).unwrap_or_default();
    let mut plan = GroupPlan::release(group, Reason::Deleting, "");
    plan.delete = std::mem::take(&mut plan.status.config_keys);
    plan.delete.retain(|key| !kept.contains_key(key));
    plan
}

fn update(group: &Group, view: &GroupsView, budget: &mut PartitionBudget<'_>) -> GroupPlan {
    let (wanted, current) = match check(group, view) {
        Ok(settings) => settings,
        Err((reason, message)) => return hold(group, view, reason.report(group, &message)),
    };
    let (create, obstacle) = match queue::topic_to_create(group, &wanted, view, budget) {
        Ok(None) => (None, None),
        Ok(topic) => (topic, Some((Reason::Changing, "the dead-letter topic is being created".to_owned()))),
        // A queue that has lost its dead-letter topic still gets other changes, such as a pause.
        Err(obstacle) if dead_letter_topic(&wanted) == dead_letter_topic(current) => (None, Some(obstacle)),
        Err(obstacle) => {
            return hold(group, view, queue::status(group, &wanted, current, view, Some(obstacle)));
        }
    };
    let mut set = wanted.clone();
    set.retain(|key, value| current.get(key) != Some(value));
    // A key is deleted even if `current` lacks it, because the responding broker may lag.
    let mut delete = group.managed_keys().to_vec();
    delete.retain(|key| !wanted.contains_key(key));
    let mut next = current.clone();
    next.retain(|key, _| !delete.contains(key));
    next.extend(set.clone());

    let mut status = queue::status(group, &wanted, &next, view, obstacle);
    status.config_keys = wanted.keys().cloned().collect();
    let is_ready = conditions::is_true(&status.conditions, "Ready");
    let progress = status.redrive.as_mut().filter(|_| is_ready);
    let redrive = progress.and_then(|progress| redrive::plan(group, &wanted, view, progress));
    GroupPlan { create, set, delete, needs_finalizer: true, status, redrive }
}

/// The group keeps its settings, except for those with a topic that its team has lost.
fn hold(group: &Group, view: &GroupsView, status: GroupStatus) -> GroupPlan {
    let mut plan = GroupPlan::unchanged(group, status);
    if let Some(current) = view.configs.get(group.group_id()) {
        plan.delete =
            admission::lost_keys(group, &view.teams, current).into_iter().map(str::to_owned).collect();
        plan.status.config_keys.retain(|key| !plan.delete.contains(key));
    }
    plan
}

/// Returns the settings of the spec and the group's overrides, if the former can be applied to the latter.
fn check<'a>(group: &Group, view: &'a GroupsView) -> Result<(Properties, &'a Properties), Obstacle> {
    if let Some(error) = decoding::spec_error(group) {
        return Err((Reason::Invalid, error.to_owned()));
    }
    let wanted = settings::wanted(group).map_err(|why| (Reason::InvalidConfig, why))?;
    let undescribed = || (Reason::Refused, "the brokers did not describe the group's settings".to_owned());
    let current = view.configs.get(group.group_id()).ok_or_else(undescribed)?;
    admission::check_topics(group, &view.teams, &wanted, current).map_err(|why| (Reason::NotAllowed, why))?;
    // The withdrawal is a change of its own, or a setting that the brokers refuse could prevent it.
    if admission::lost_keys(group, &view.teams, current).contains(&TOPICS) {
        return Err((Reason::Changing, "a topic that the team may not read is being withdrawn".to_owned()));
    }
    Ok((wanted, current))
}
