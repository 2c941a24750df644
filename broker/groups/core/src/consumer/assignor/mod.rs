//! Server-side assignors, which are pure functions of the subscriptions, the topics and the previous target.
//!
//! Invariant: every partition of a subscribed topic is assigned to exactly one of its subscribers, and no
//! other partition is assigned.

mod range;
mod shares;
#[cfg(test)]
mod tests;
mod uniform;

use super::request::Partitions;
use crate::settings::AssignorName;
use ottla_types::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An assignor's input for one member.
#[derive(Debug, Clone)]
pub struct MemberSpec {
    pub id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    /// The subscribed topics that exist.
    pub topics: Arc<BTreeSet<TopicId>>,
    /// The member's previous target assignment.
    pub current: Arc<Partitions>,
}

/// An assignor's input for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSpec {
    pub partitions: i32,
    /// The racks of each partition's replicas; empty where they are not known.
    pub racks: Vec<Vec<Arc<str>>>,
}

impl TopicSpec {
    /// True if the partition has a replica in `rack`.
    fn is_in_rack(&self, partition: i32, rack: Option<&Arc<str>>) -> bool {
        let racks = usize::try_from(partition).ok().and_then(|at| self.racks.get(at));
        rack.is_some_and(|rack| racks.is_some_and(|racks| racks.contains(rack)))
    }
}

pub type TopicSpecs = BTreeMap<TopicId, TopicSpec>;

/// Computes the target of every member, in the order of `members`.
#[must_use]
pub fn assign(assignor: AssignorName, members: &[MemberSpec], topics: &TopicSpecs) -> Vec<Partitions> {
    match assignor {
        AssignorName::Uniform => uniform::assign(members, topics),
        AssignorName::Range => range::assign(members, topics),
    }
}

/// True if all members subscribe to the same topics, which is the common case.
fn is_homogeneous(members: &[MemberSpec]) -> bool {
    members.windows(2).all(|pair| pair[0].topics == pair[1].topics)
}

/// For each subscribed topic that exists, the indexes of its subscribers in the given `order`.
fn subscribers(
    members: &[MemberSpec],
    order: Vec<usize>,
    topics: &TopicSpecs,
) -> BTreeMap<TopicId, Arc<Vec<usize>>> {
    let mut subscribers: BTreeMap<TopicId, Arc<Vec<usize>>> = BTreeMap::new();
    if let Some(first) = members.first().filter(|_| is_homogeneous(members)) {
        let all = Arc::new(order);
        subscribers.extend(first.topics.iter().map(|topic| (*topic, Arc::clone(&all))));
    } else {
        for at in order {
            for topic in members[at].topics.iter() {
                Arc::make_mut(subscribers.entry(*topic).or_default()).push(at);
            }
        }
    }
    subscribers.retain(|topic, _| topics.contains_key(topic));
    subscribers
}
