//! Handles the CreatePartitions request (KIP-195).

use super::super::draft::Draft;
use super::super::{Controller, ControllerResult, Reply};
use super::batch::{check_limit, for_each_topic};
use super::internal::check_not_internal;
use super::place::{self, NewSet};
use super::{ApiError, Assignment, racks};
use ottla_metadata::TopicImage;
use ottla_metadata::placement::Demand;
use ottla_types::{BrokerId, ErrorCode, TopicIdPartition};

/// A request to add partitions to one topic.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct NewPartitions {
    pub name: String,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each new partition, or `None` for automatic placement.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

impl Controller {
    pub(in super::super) fn create_partitions(
        &mut self,
        topics: Vec<NewPartitions>,
        validate_only: bool,
    ) -> ControllerResult {
        let mut draft = self.draft();
        let results = for_each_topic(
            topics,
            |topic| &topic.name,
            |topic, remaining| {
                self.check_not_mirrored(&topic.name, |_| Some("partition count"))?;
                crate::share_configs::check_growth(&draft.image, &topic.name)?;
                self.expand_topic(&mut draft, &topic, remaining)
            },
        );
        if validate_only {
            return ControllerResult::reply(Reply::CreatePartitions(results));
        }
        self.finish(draft, Reply::CreatePartitions(results))
    }

    pub(in super::super) fn expand_topic(
        &mut self,
        draft: &mut Draft,
        wanted: &NewPartitions,
        remaining: &mut usize,
    ) -> Result<(), ApiError> {
        let topic = draft.image.topic_by_name(&wanted.name).cloned();
        let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        check_not_internal(&topic.name, "add partitions to")?;
        let additional = additional(&topic, wanted)?;
        check_limit(additional, *remaining)?;
        let intended = draft.image.displaced().get(&TopicIdPartition { topic_id: topic.id, partition: 0 });
        let current = topic.partitions.front().map_or(1, |first| first.replicas.len() - first.adding.len());
        // A topic that is about to get more replicas must not keep partitions with fewer.
        let replication_factor = intended.map_or(current, Vec::len).max(1);
        let allowed = draft.image.allowed_racks(&topic.name);
        let sets = match &wanted.assignments {
            Some(sets) => {
                for (index, brokers) in sets.iter().enumerate() {
                    let partition = (topic.partitions.len() + index) as i32;
                    let assignment = Assignment { partition, brokers: brokers.clone() };
                    place::check_assignment(&draft.image, &assignment, Some(replication_factor))?;
                }
                racks::check(&draft.image, &allowed, sets.iter().flatten())?;
                sets.iter().map(|replicas| NewSet::manual(replicas)).collect()
            }
            None => {
                let min_active_replicas =
                    self.config.topic_policy(&draft.image, &topic.name).min_insync_replicas;
                let demand = Demand { partitions: additional, replication_factor, min_active_replicas };
                self.place(&draft.image, Some(&topic), &allowed, demand)?
            }
        };
        self.check_capacity(&draft.image, &sets, 0)?;
        let mut partitions = self.new_partitions(&draft.image, topic.partitions.len() as i32, &sets)?;
        if draft.image.tier_id(topic.id).is_some() {
            // The source of a restore may have had these partitions too. With the same epochs, its records in the
            // bucket would pass for copies of the new ones.
            for partition in &mut partitions {
                partition.leader_epoch = partition.leader_epoch.max(topic.partitions[0].leader_epoch.0);
            }
        }
        self.mutation_quota.charge(additional)?;
        place::record(draft, topic.id, partitions, &sets);
        *remaining -= additional;
        Ok(())
    }
}

/// Validates the requested count and returns the number of partitions to add.
fn additional(topic: &TopicImage, wanted: &NewPartitions) -> Result<usize, ApiError> {
    let current = topic.partitions.len();
    let invalid = |message| Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    let count = usize::try_from(wanted.count).unwrap_or(0);
    if count == current {
        return invalid(format!("Topic already has {current} partition(s)."));
    }
    if count < current {
        return invalid(format!(
            "The topic {} currently has {current} partition(s); {} would not be an increase.",
            wanted.name, wanted.count
        ));
    }
    let additional = count - current;
    match &wanted.assignments {
        Some(sets) if sets.len() != additional => Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
                sets.len()
            ),
        )),
        _ => Ok(additional),
    }
}
