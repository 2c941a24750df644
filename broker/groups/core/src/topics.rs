//! The topic metadata that group coordination needs.

use ottla_coordinator_core::Presence;
use ottla_types::{TopicId, TopicIdPartition};
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: Arc<str>,
    pub partitions: i32,
    /// The racks of each partition's replicas, by partition; empty where racks are not known.
    pub racks: Vec<Vec<Arc<str>>>,
}

/// A snapshot of the cluster's topics.
pub trait Topics {
    fn by_name(&self, name: &str) -> Option<Topic>;
    fn by_id(&self, id: TopicId) -> Option<Topic>;
    fn name_of(&self, id: TopicId) -> Option<Arc<str>> {
        self.by_id(id).map(|topic| topic.name)
    }
    /// True if the topic exists with this id. A zero id matches any.
    fn has(&self, name: &str, id: TopicId) -> bool;
    /// Tells a deleted partition from one that is merely unknown.
    fn presence(&self, id: TopicIdPartition) -> Presence;
    /// All topic names in ascending order.
    fn names(&self) -> Vec<Arc<str>>;
    /// Increases with every change of topics, partitions or racks. The metadata log offset is sufficient.
    fn version(&self) -> i64;
    /// True if a mirror has created the topic, whose records are then older than its id.
    fn is_mirrored(&self, _: TopicId) -> bool {
        false
    }
    /// The era that a commit must name; see [`ottla_metadata::record::MirrorPartition::era`].
    fn mirror_era(&self, _: TopicId, _partition: i32) -> u32 {
        0
    }
}

/// A cluster without any topics.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoTopics;

impl Topics for NoTopics {
    fn by_name(&self, _: &str) -> Option<Topic> {
        None
    }

    fn by_id(&self, _: TopicId) -> Option<Topic> {
        None
    }

    fn has(&self, _: &str, _: TopicId) -> bool {
        false
    }

    fn presence(&self, _: TopicIdPartition) -> Presence {
        Presence::Unknown
    }

    fn names(&self) -> Vec<Arc<str>> {
        Vec::new()
    }

    fn version(&self) -> i64 {
        0
    }
}
