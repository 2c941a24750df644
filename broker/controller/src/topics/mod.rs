//! Topic creation, expansion and deletion (Kafka's `ReplicationControlManager`).

mod batch;
mod create;
mod create_partitions;
mod delete;
mod directories;
pub(super) mod internal;
pub(super) mod names;
pub(super) mod place;
pub(super) mod racks;
pub(super) mod replica_defaults;

pub use names::is_valid as is_valid_topic_name;
pub(super) use names::{check as check_name, check_collision};

pub use create_partitions::NewPartitions;
pub(crate) use place::brokers;
pub(super) use place::check_assignment;

use ottla_types::{ApiError, BrokerId, TopicId};

/// A topic to create.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct CreateTopic {
    pub name: String,
    /// The partition count, or -1 for the default.
    pub partitions: i32,
    /// The replica count, or -1 for the default.
    pub replication_factor: i16,
    /// Empty for automatic placement. Otherwise both counts must be -1.
    pub assignments: Vec<Assignment>,
    /// The topic's overrides. `None` is a null on the wire, and is rejected.
    pub configs: Vec<(String, Option<String>)>,
}

impl CreateTopic {
    /// The value of an override. If a key is repeated, the last value is the one that is stored.
    fn setting(&self, key: &str) -> Option<&str> {
        self.configs.iter().rfind(|(given, _)| given == key)?.1.as_deref()
    }

    /// A topic with the cluster's defaults.
    pub fn with_defaults(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            partitions: -1,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: Vec::new(),
        }
    }
}

/// A manual replica assignment for one partition.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Assignment {
    pub partition: i32,
    /// The replicas, preferred leader first.
    pub brokers: Vec<BrokerId>,
}

/// The result of creating or validating a topic.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct CreatedTopic {
    /// Zero if the request was only validated.
    pub topic_id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
}

/// A topic from the request, with its id and name if it was deleted.
pub type DeleteTopicResult = (TopicRef, Result<(TopicId, String), ApiError>);

/// A topic by name or by id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum TopicRef {
    Name(String),
    Id(TopicId),
}
