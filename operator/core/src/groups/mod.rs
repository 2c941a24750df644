//! Plans the settings of a cluster's groups. No plan touches a group's members or offsets.
//!
//! At most one resource changes each group. A key is in `status.configKeys` from before it is set until after it
//! is deleted, so a crash of the operator leaves no setting behind.

mod admission;
mod status;
#[cfg(test)]
mod tests;

pub use status::refused;

use crate::config::Properties;
use crate::dependent::{self, ClusterState, Dependent};
use crate::group::{Group, GroupStatus};
use crate::teams::Team;
use crate::{decoding, validate};
use ottla_types::share::DEAD_LETTER_TOPIC;
use status::Reason;
use std::collections::BTreeMap;

/// The settings that the brokers reported, and the teams of the Cluster.
#[derive(Debug, Default)]
pub struct GroupsView {
    pub teams: Vec<Team>,
    /// The config overrides by group id, without the groups that could not be described.
    pub configs: BTreeMap<String, Properties>,
}

/// The changes for one Group.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupPlan {
    pub set: Properties,
    pub delete: Vec<String>,
    /// The finalizer is added before the settings change, and removed afterwards.
    pub needs_finalizer: bool,
    /// The status to write if the brokers accept the change.
    pub status: GroupStatus,
}

impl GroupPlan {
    #[must_use]
    pub fn alters_config(&self) -> bool {
        !self.set.is_empty() || !self.delete.is_empty()
    }

    /// The status to write before the change, which has both the old and the new keys.
    #[must_use]
    pub fn intent(&self, group: &Group) -> GroupStatus {
        let config_keys = [self.status.config_keys.as_slice(), &self.delete].concat();
        GroupStatus { config_keys, ..group.status.clone().unwrap_or_default() }
    }

    fn report(group: &Group, reason: Reason, message: &str) -> Self {
        let status = reason.report(group, message);
        Self { set: Properties::new(), delete: Vec::new(), needs_finalizer: group.has_finalizer(), status }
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
    let plan = |group: &Group| {
        if let Err(why) = admission::check_id(group, &view.teams) {
            return GroupPlan::release(group, Reason::NotAllowed, &why);
        }
        match current.get(group.group_id()).copied() {
            None => GroupPlan::release(group, Reason::Deleting, ""),
            Some(owner) if !std::ptr::eq(owner, group) => conflict(group, owner),
            Some(_) if group.is_deleted() => delete(group, next.get(group.group_id()).copied(), view),
            Some(_) => update(group, view),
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
    let kept = successor.filter(|next| check(next, view).is_ok()).map(|next| &next.spec.config);
    let mut plan = GroupPlan::release(group, Reason::Deleting, "");
    plan.delete = std::mem::take(&mut plan.status.config_keys);
    plan.delete.retain(|key| kept.is_none_or(|kept| !kept.contains_key(key)));
    plan
}

fn update(group: &Group, view: &GroupsView) -> GroupPlan {
    let current = match check(group, view) {
        Ok(current) => current,
        Err((reason, message)) => return reject(group, view, reason, &message),
    };
    let (wanted, mut status) = (&group.spec.config, Reason::Ready.report(group, ""));
    let mut set = wanted.clone();
    set.retain(|key, value| current.get(key) != Some(value));
    // A key is deleted even if `current` lacks it, because the responding broker may lag.
    let mut delete = std::mem::replace(&mut status.config_keys, wanted.keys().cloned().collect());
    delete.retain(|key| !wanted.contains_key(key));
    GroupPlan { set, delete, needs_finalizer: true, status }
}

/// The group keeps its settings, except for a dead-letter topic that its team has lost.
fn reject(group: &Group, view: &GroupsView, reason: Reason, message: &str) -> GroupPlan {
    let mut plan = GroupPlan::report(group, reason, message);
    let current = view.configs.get(group.group_id());
    if current.is_some_and(|current| admission::has_lost_topic(group, &view.teams, current)) {
        plan.delete.push(DEAD_LETTER_TOPIC.to_owned());
        plan.status.config_keys.retain(|key| key != DEAD_LETTER_TOPIC);
    }
    plan
}

/// Returns the group's overrides if the spec can be applied to them.
fn check<'a>(group: &Group, view: &'a GroupsView) -> Result<&'a Properties, (Reason, String)> {
    if let Some(error) = decoding::spec_error(group) {
        return Err((Reason::Invalid, error.to_owned()));
    }
    let invalid: Vec<_> =
        validate::group_config(&group.spec.config).iter().map(ToString::to_string).collect();
    if !invalid.is_empty() {
        return Err((Reason::InvalidConfig, invalid.join("; ")));
    }
    let undescribed = || (Reason::Refused, "the brokers did not describe the group's settings".to_owned());
    let current = view.configs.get(group.group_id()).ok_or_else(undescribed)?;
    admission::check_dead_letters(group, &view.teams, current).map_err(|why| (Reason::NotAllowed, why))?;
    Ok(current)
}
