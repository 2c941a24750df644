//! Finds the groups whose members read the same mirrored topic in both clusters, and so process its records twice.

use super::link::Link;
use futures::future::join_all;
use ottla_client::mirror::Source;
use ottla_client::{GroupListing, GroupMember};
use ottla_types::TopicPartition;
use std::collections::BTreeSet;
use std::sync::Arc;

/// One round asks the source about at most this many groups.
const MAX_COMPARED: usize = 64;

impl Link {
    /// `at_source` are the groups that may have members there, and that this broker coordinates here. The source is
    /// asked only about those that have members here too.
    pub async fn split_groups(&self, source: &Source, at_source: &[GroupListing]) -> Vec<String> {
        let mut candidates = Vec::new();
        for group in at_source {
            let topics = self.topics_read_here(&group.id).await;
            if !topics.is_empty() && candidates.len() < MAX_COMPARED {
                candidates.push((group, topics));
            }
        }
        let requests = candidates.iter().map(|(group, _)| source.members(group.coordinator, &group.id));
        let answers = join_all(requests.collect::<Vec<_>>()).await;
        let mut split = Vec::new();
        for ((group, topics), members) in candidates.iter().zip(answers) {
            if may_read(group, members.ok().as_deref(), topics) {
                split.push(group.id.clone());
            }
        }
        split
    }

    /// The topics that the group's members read here, of those in which its offsets follow the source's.
    async fn topics_read_here(&self, group: &str) -> BTreeSet<Arc<str>> {
        let image = self.broker.metadata.image();
        // The new coordinator of a group that has just moved compares it in its own round.
        let Ok(shard) = self.broker.groups.shard_of(&image, group) else { return BTreeSet::new() };
        let read = shard.inspect(|machine| {
            let found = machine.observe_from(group).next().filter(|found| **found.group_id == *group);
            found.map(|found| found.topics_in_use(&image)).unwrap_or_default()
        });
        let mut topics = read.await.unwrap_or_default();
        topics.retain(|topic| self.mirrored_partition(&TopicPartition::new(&**topic, 0)).is_some());
        topics
    }
}

/// Where the source tells no assignment, as during a rebalance, it is enough that it lists the group as running.
fn may_read(group: &GroupListing, members: Option<&[GroupMember]>, topics: &BTreeSet<Arc<str>>) -> bool {
    let mut assigned = members.into_iter().flatten().flat_map(|member| &member.assignment).peekable();
    if assigned.peek().is_some() {
        return assigned.any(|at| topics.contains(at.topic.as_str()));
    }
    match members {
        Some(members) => !members.is_empty() || group.kind.eq_ignore_ascii_case("streams"),
        // Before version 2.6, Kafka lists no states.
        None => !group.state.is_empty(),
    }
}
