//! Checks the Topics of teams against their prefixes and their limit on partitions.

use super::Action;
use crate::dependent::Dependent;
use crate::observed::PartitionView;
use crate::teams::{self, Admission, Team};
use crate::topic::Topic;
use std::collections::BTreeMap;

/// Checks that the namespace of `topic` may manage a topic of its name.
///
/// # Errors
/// The reason for the resource's status.
pub fn check_name(topic: &Topic, teams: &[Team]) -> Result<(), String> {
    match Admission::of(teams, topic)? {
        Some(admission) if !admission.owns_topic(topic.topic_name()) => {
            Err(teams::foreign_name(topic.topic_name(), "topicPrefixes", &admission.team.topic_prefixes))
        }
        _ => Ok(()),
    }
}

/// The number of partitions of each topic, including those that earlier plans add.
pub(crate) struct PartitionBudget<'a> {
    teams: &'a [Team],
    counts: BTreeMap<String, i64>,
}

impl<'a> PartitionBudget<'a> {
    pub(super) fn new(teams: &'a [Team], partitions: &BTreeMap<&'a str, Vec<&PartitionView>>) -> Self {
        Self {
            teams,
            counts: partitions.iter().map(|(topic, all)| ((*topic).to_owned(), all.len() as i64)).collect(),
        }
    }

    pub(crate) const fn from_counts(teams: &'a [Team], counts: BTreeMap<String, i64>) -> Self {
        Self { teams, counts }
    }

    pub(super) fn reserve(&mut self, topic: &'a Topic, actions: &[Action]) -> Result<(), String> {
        if !actions
            .iter()
            .any(|action| matches!(action, Action::Create { .. } | Action::CreatePartitions { .. }))
        {
            return Ok(());
        }
        self.reserve_for(topic, topic.topic_name(), topic.spec.partitions.into())
    }

    /// Topics without a resource count too, so that deleting a Topic with `Retain` frees nothing.
    pub(crate) fn reserve_for(
        &mut self,
        resource: &impl Dependent,
        name: &str,
        wanted: i64,
    ) -> Result<(), String> {
        if let Some(admission) = Admission::of(self.teams, resource)?
            && let Some(max) = admission.team.max_partitions
        {
            let others =
                self.counts.iter().filter(|(other, _)| **other != name && admission.owns_topic(other));
            let total = wanted + others.map(|(_, count)| count).sum::<i64>();
            if total > max.into() {
                return Err(format!(
                    "this namespace would have {total} partitions, but maxPartitions in the Cluster's spec.teams is {max}"
                ));
            }
        }
        self.counts.insert(name.to_owned(), wanted);
        Ok(())
    }
}
