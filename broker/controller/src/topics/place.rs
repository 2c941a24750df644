//! Places and validates the replicas of new partitions.

use super::{ApiError, Assignment, racks};
use crate::capacity::ReplicaGrowth;
use crate::{Controller, Draft};
use ottla_metadata::footprint::partition_bytes;
use ottla_metadata::placement::{self, Availability, Demand, Placed, PlacementError};
use ottla_metadata::record::{
    IntendedReplicas, Partition, Partitions, broker_list, directory_bytes, topic_id_bytes,
};
use ottla_metadata::{Image, TopicImage};
use ottla_types::{BrokerId, DirectoryId, ErrorCode, TopicId, TopicIdPartition};
use std::collections::BTreeMap;

/// The replicas of a new partition, preferred leader first.
#[derive(Debug, Clone)]
pub struct NewSet {
    pub replicas: Vec<BrokerId>,
    /// Set if an outage has influenced the choice; see [`Image::displaced`].
    pub intended: Option<Vec<BrokerId>>,
}

impl NewSet {
    pub fn manual(replicas: &[BrokerId]) -> Self {
        Self { replicas: replicas.to_vec(), intended: None }
    }
}

/// Builds the input for placement. `topic` is `None` for a new topic.
pub fn brokers(image: &Image, topic: Option<&TopicImage>) -> Vec<placement::Broker> {
    let mut topic_replicas: BTreeMap<BrokerId, u32> = BTreeMap::new();
    let mut topic_leaders: BTreeMap<BrokerId, u32> = BTreeMap::new();
    for replicas in topic.into_iter().flat_map(|topic| settled_sets(image, topic)) {
        if let Some(leader) = replicas.first() {
            *topic_leaders.entry(*leader).or_default() += 1;
        }
        for replica in replicas {
            *topic_replicas.entry(replica).or_default() += 1;
        }
    }
    let of = |counts: &BTreeMap<BrokerId, u32>, id| counts.get(&id).copied().unwrap_or(0);
    let known = image.data_brokers();
    known
        .map(|broker| placement::Broker {
            id: broker.id,
            rack: broker.rack.clone(),
            availability: match (broker.cordoned, broker.is_active()) {
                (true, _) => Availability::Cordoned,
                (false, true) => Availability::Active,
                (false, false) => Availability::Inactive,
            },
            replicas: image.settled_replica_count(broker.id),
            leaders: image.settled_leader_count(broker.id),
            topic_replicas: of(&topic_replicas, broker.id),
            topic_leaders: of(&topic_leaders, broker.id),
        })
        .collect()
}

/// The replicas of each partition once all reassignments and repairs have ended.
pub(super) fn settled_sets(image: &Image, topic: &TopicImage) -> impl Iterator<Item = Vec<BrokerId>> {
    (0..).zip(&topic.partitions).map(|(index, partition)| {
        let intended = image.displaced().get(&TopicIdPartition { topic_id: topic.id, partition: index });
        intended.cloned().unwrap_or_else(|| partition.target_replicas())
    })
}

impl Controller {
    /// Refuses new partitions that do not fit into a broker's memory, together with the `topic_bytes` of a new topic.
    pub(crate) fn check_capacity(
        &self,
        image: &Image,
        sets: &[NewSet],
        topic_bytes: usize,
    ) -> Result<(), ApiError> {
        let mut growth = ReplicaGrowth::default();
        for set in sets {
            growth.replace(&[], &set.replicas);
        }
        let replicas = sets.iter().map(|set| set.replicas.len()).sum();
        self.check_new_replicas(image, &growth, topic_bytes + partition_bytes(sets.len(), replicas))
    }

    /// Replica sets for new partitions of a topic whose replicas are restricted to the racks `allowed`.
    pub(super) fn place(
        &mut self,
        image: &Image,
        topic: Option<&TopicImage>,
        allowed: &[String],
        demand: Demand,
    ) -> Result<Vec<NewSet>, ApiError> {
        let mut candidates = brokers(image, topic);
        candidates.retain(|broker| placement::is_allowed(allowed, broker.rack.as_deref()));
        let placed = placement::place_with_intentions(&candidates, demand, self.random.next_u64())
            .map_err(|error| refusal(image, allowed, demand.replication_factor, &error))?;
        let awaits_brokers = self.awaits_brokers(image);
        let sets = placed.into_iter().map(|Placed { replicas, intended }| {
            // A rack whose brokers have yet to register for the first time is in an outage too.
            let may_lack_rack = awaits_brokers && racks::shares_a_rack(image, &replicas);
            let is_displaced = replicas != intended || may_lack_rack;
            NewSet { replicas, intended: is_displaced.then_some(intended) }
        });
        Ok(sets.collect())
    }

    /// True if fewer nodes are registered than the quorum settings name.
    pub(crate) fn awaits_brokers(&self, image: &Image) -> bool {
        image.brokers().len() < self.config.configured_brokers
    }

    /// Builds one partition per replica set, numbered from `first`. Each initial ISR is the active replicas.
    pub(crate) fn new_partitions(
        &self,
        image: &Image,
        first: i32,
        sets: &[NewSet],
    ) -> Result<Vec<Partition>, ApiError> {
        let mut chooser = self.directory_chooser(image);
        let partitions = (first..).zip(sets).map(|(index, set)| {
            let settled = set.intended.as_ref().unwrap_or(&set.replicas);
            let directories: Vec<DirectoryId> =
                set.replicas.iter().map(|broker| chooser.choose(*broker, settled.contains(broker))).collect();
            new_partition(image, index, &set.replicas, &directories)
        });
        partitions.collect()
    }
}

fn refusal(image: &Image, allowed: &[String], replication_factor: usize, error: &PlacementError) -> ApiError {
    let why = match error {
        PlacementError::NoActiveBroker | PlacementError::TooFewBrokers { .. } if !allowed.is_empty() => {
            format!("Too few brokers are available in the racks {}.", allowed.join(", "))
        }
        PlacementError::NoActiveBroker if image.data_brokers().any(|broker| broker.cordoned) => {
            "All brokers are currently fenced or cordoned.".to_owned()
        }
        PlacementError::NoActiveBroker => "All brokers are currently fenced.".to_owned(),
        PlacementError::TooFewBrokers { replication_factor, brokers } => format!(
            "The target replication factor of {replication_factor} cannot be reached because only {brokers} \
             broker(s) are registered."
        ),
        PlacementError::TooFewAllowedBrokers { .. } | PlacementError::BrokerDown { .. } => error.to_string(),
        PlacementError::NoReplicas => "The replication factor must be positive.".to_owned(),
    };
    let message = format!("Unable to replicate the partition {replication_factor} time(s): {why}");
    ApiError::new(error.code(), message)
}

/// Validates a manual assignment. `replication_factor` is that of the topic's other partitions.
pub fn check_assignment(
    image: &Image,
    assignment: &Assignment,
    replication_factor: Option<usize>,
) -> Result<(), ApiError> {
    let invalid = |why: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, why));
    let brokers = &assignment.brokers;
    if brokers.is_empty() {
        return invalid("The manual partition assignment includes an empty replica list.".to_owned());
    }
    for (index, broker) in brokers.iter().enumerate() {
        if brokers[..index].contains(broker) {
            return invalid(format!(
                "The manual partition assignment includes the broker {broker} more than once."
            ));
        }
        if image.broker(*broker).is_none_or(|node| node.is_controller_only()) {
            return invalid(format!(
                "The manual partition assignment includes broker {broker}, but no such broker is registered."
            ));
        }
    }
    if let Some(before) = replication_factor.filter(|before| *before != brokers.len()) {
        return invalid(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is not consistent \
             with previous partitions, which have {before} replica(s).",
            brokers.len()
        ));
    }
    Ok(())
}

fn new_partition(
    image: &Image,
    index: i32,
    replicas: &[BrokerId],
    directories: &[DirectoryId],
) -> Result<Partition, ApiError> {
    let isr: Vec<BrokerId> = replicas.iter().copied().filter(|broker| image.is_active(*broker)).collect();
    let Some(leader) = isr.first() else {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "All brokers specified in the manual partition assignment for partition {index} are fenced or in \
                 controlled shutdown."
            ),
        ));
    };
    Ok(Partition {
        partition: index,
        replicas: broker_list(replicas),
        isr: broker_list(&isr),
        leader: leader.0,
        directories: directory_bytes(directories),
        ..Partition::default()
    })
}

/// Records the `partitions` that were built from `sets`, and the intended replicas of the displaced ones.
pub(crate) fn record(draft: &mut Draft, topic_id: TopicId, partitions: Vec<Partition>, sets: &[NewSet]) {
    let indexes: Vec<i32> = partitions.iter().map(|new| new.partition).collect();
    draft.push(Partitions { topic_id: topic_id_bytes(topic_id), partitions });
    for (partition, set) in indexes.into_iter().zip(sets) {
        if let Some(intended) = &set.intended {
            draft.push(IntendedReplicas::new(TopicIdPartition { topic_id, partition }, intended));
        }
    }
}
