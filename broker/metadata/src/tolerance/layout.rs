//! The input of the assessment: where the voters and the replicas are, and which of them are working.

use crate::record::Preference;
use crate::{BrokerImage, Image, MIN_INSYNC_REPLICAS, PartitionImage, StaticSettings, TopicImage};
use ottla_types::tolerance::TopicRules;
use ottla_types::{BrokerId, DirectoryId, TopicIdPartition, topic_key};
use std::collections::BTreeSet;

/// A cluster, reduced to what decides its tolerance.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Layout {
    /// The registered brokers and dedicated controllers.
    pub nodes: Vec<Node>,
    /// The voters that are not registered with the disk that has their vote. They count towards the size of the
    /// quorum, but cannot be relied on.
    pub lost_voters: usize,
    pub topics: Vec<Topic>,
}

/// A broker or a dedicated controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub id: BrokerId,
    pub rack: Option<String>,
    /// Neither fenced nor in controlled shutdown.
    pub is_active: bool,
    pub is_voter: bool,
    pub vote: Vote,
    /// False for a cordoned broker and for a dedicated controller.
    pub accepts_replicas: bool,
    /// The online log directories. With fewer than two, no disk is assessed apart from its broker.
    pub directories: Vec<DirectoryId>,
    pub metadata_directory: DirectoryId,
}

/// Whether the controller may make a node a voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Vote {
    Eligible,
    /// A dedicated controller, which votes before any broker.
    Dedicated,
    /// A dedicated controller with `ottla.quorum.only`.
    Exclusive,
    /// An administrator has asked that the node votes.
    Wanted,
    /// An administrator has asked that the node does not vote.
    Barred,
    /// The node has no controller listener, or is leaving the cluster.
    Ineligible,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    pub rules: TopicRules,
    /// The answer counts the topic's partitions, but does not name them.
    pub is_hidden: bool,
    pub partitions: Vec<Partition>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Partition {
    pub index: i32,
    /// The replicas, without those that a reassignment is still adding.
    pub replicas: Vec<BrokerId>,
    /// The directory of each of `replicas`; empty if they are not known.
    pub directories: Vec<DirectoryId>,
    pub isr: Vec<BrokerId>,
    /// The controller will move the partition; see [`Image::displaced`].
    pub is_displaced: bool,
}

impl Node {
    /// An active broker with one disk that may vote, but does not.
    #[must_use]
    pub const fn new(id: BrokerId, rack: Option<String>) -> Self {
        Self {
            id,
            rack,
            is_active: true,
            is_voter: false,
            vote: Vote::Eligible,
            accepts_replicas: true,
            directories: Vec::new(),
            metadata_directory: DirectoryId::ZERO,
        }
    }

    fn of(image: &Image, broker: &BrokerImage) -> Self {
        let is_leaving = broker.cordoned && image.replica_count(broker.id) == 0;
        let vote = match broker.preference {
            _ if broker.is_broker_only() || is_leaving => Vote::Ineligible,
            Preference::Barred => Vote::Barred,
            Preference::Wanted => Vote::Wanted,
            Preference::None if broker.is_exclusive_controller() => Vote::Exclusive,
            Preference::None if broker.is_controller_only() => Vote::Dedicated,
            Preference::None => Vote::Eligible,
        };
        Self {
            id: broker.id,
            rack: broker.rack.clone(),
            is_active: broker.is_active(),
            is_voter: image.membership().voters.contains(&broker.node()),
            vote,
            accepts_replicas: broker.accepts_replicas(),
            directories: broker.directories.clone(),
            metadata_directory: broker.metadata_directory,
        }
    }
}

impl Layout {
    pub(super) fn has_racks(&self) -> bool {
        self.nodes.iter().any(|node| node.rack.is_some())
    }

    /// Reads the layout from the metadata. `file` supplies `min.insync.replicas` if the metadata has none.
    #[must_use]
    pub fn of(image: &Image, file: &StaticSettings, is_visible: impl Fn(&str) -> bool) -> Self {
        let nodes: Vec<Node> = image.brokers().values().map(|broker| Node::of(image, broker)).collect();
        let lost_voters = image.membership().voters.len() - nodes.iter().filter(|node| node.is_voter).count();
        let topics = image.topic_ids().values().filter_map(|id| image.topic(*id)).map(|topic| Topic {
            name: topic.name.to_string(),
            rules: topic_rules(image, &topic.name, file),
            is_hidden: !is_visible(&topic.name),
            partitions: (0..)
                .zip(&topic.partitions)
                .map(|(index, state)| partition(image, topic, index, state))
                .collect(),
        });
        Self { nodes, lost_voters, topics: topics.collect() }
    }

    /// Counts the replicas in `full` directories as out of sync. The replica of an idle partition stays in the ISR
    /// there, but cannot acknowledge the next write.
    #[must_use]
    pub fn with_full_directories(mut self, full: &BTreeSet<DirectoryId>) -> Self {
        for partition in self.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            for (broker, directory) in partition.replicas.iter().zip(&partition.directories) {
                if full.contains(directory) {
                    partition.isr.retain(|member| member != broker);
                }
            }
        }
        self
    }
}

/// The rules of a topic. `file` supplies `min.insync.replicas` if the metadata has none.
#[must_use]
pub fn topic_rules(image: &Image, topic: &str, file: &StaticSettings) -> TopicRules {
    TopicRules {
        min_insync_replicas: image.topic_config(topic, topic_key!(MIN_INSYNC_REPLICAS), BrokerId::NONE, file),
        racks: image.allowed_racks(topic),
        is_weak: image.topic_by_name(topic).is_some_and(|topic| image.is_weak_topic(topic, file)),
    }
}

fn partition(image: &Image, topic: &TopicImage, index: i32, state: &PartitionImage) -> Partition {
    let is_filled = |broker: &BrokerId| !state.adding.contains(broker) || state.isr.contains(broker);
    let replicas: Vec<BrokerId> = state.replicas.iter().copied().filter(is_filled).collect();
    Partition {
        index,
        directories: replicas.iter().map(|broker| state.directory(*broker)).collect(),
        replicas,
        isr: state.isr.to_vec(),
        is_displaced: image
            .displaced()
            .contains_key(&TopicIdPartition { topic_id: topic.id, partition: index }),
    }
}
