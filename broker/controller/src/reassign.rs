//! Handles the AlterPartitionReassignments request (KIP-455).
//!
//! During a reassignment, a partition has both its old and its new replicas. The `partition` module completes
//! it once the new ones are in sync. Cancelling removes the new replicas.

use super::capacity::ReplicaGrowth;
use super::draft::Draft;
use super::partition::Election;
use super::topics::{self, Assignment, racks};
use super::{Controller, ControllerResult, Reply};
use super::{moves, sweep};
use ottla_metadata::{Image, PartitionImage};
use ottla_types::{ApiError, BrokerId, ErrorCode, TopicIdPartition, TopicPartition};

/// A partition and its target replicas; `None` cancels its reassignment.
pub type ReassignmentTarget = (TopicPartition, Option<Vec<BrokerId>>);

impl Controller {
    pub(super) fn reassign(
        &mut self,
        moves: Vec<ReassignmentTarget>,
        allow_replication_factor_change: bool,
    ) -> ControllerResult {
        let mut draft = self.draft();
        let mut results = Vec::with_capacity(moves.len());
        // The draft shows the replicas of earlier moves, but not the coordinators' state that follows them.
        let mut moved_state = ReplicaGrowth::default();
        for (partition, target) in moves {
            let mut with_move = moved_state.clone();
            let mut growth = ReplicaGrowth::default();
            if let Some(topic) = draft.image.topic_by_name(&partition.topic)
                && let Some((current, target)) = topic.partition(partition.partition).zip(target.as_ref())
            {
                with_move.transfer(&current.replicas, target, self.coordinator_bytes(topic, current));
                growth.clone_from(&with_move);
                growth.replace(&current.replicas, target);
            }
            let result = self.check_moved_replicas(&draft.image, &growth).and_then(|()| {
                self.reassign_one(&mut draft, &partition, target, allow_replication_factor_change)
            });
            if result.is_ok() {
                moved_state = with_move;
            }
            results.push((partition, result));
        }
        self.finish(draft, Reply::Reassign(results))
    }

    /// Starts or cancels a reassignment, which supersedes any planned move or repair of the partition.
    pub(super) fn reassign_one(
        &self,
        draft: &mut Draft,
        name: &TopicPartition,
        target: Option<Vec<BrokerId>>,
        allow_replication_factor_change: bool,
    ) -> Result<(), ApiError> {
        let key = self.change_assignment(draft, name, target, allow_replication_factor_change)?;
        moves::release(draft, key);
        moves::forget_intention(draft, key);
        Ok(())
    }

    pub(super) fn change_assignment(
        &self,
        draft: &mut Draft,
        name: &TopicPartition,
        target: Option<Vec<BrokerId>>,
        allow_replication_factor_change: bool,
    ) -> Result<TopicIdPartition, ApiError> {
        let unknown = |what| ApiError::new(ErrorCode::UnknownTopicOrPartition, what);
        let topic = draft.image.topic_by_name(&name.topic);
        let topic = topic.ok_or_else(|| unknown(format!("Unable to find a topic named {}.", name.topic)))?;
        let key = TopicIdPartition { topic_id: topic.id, partition: name.partition };
        let partition = topic.partition(name.partition);
        let partition = partition.ok_or_else(|| unknown(format!("Unable to find partition {name}.")))?;
        let policy = self.config.topic_policy(&draft.image, &topic.name);
        let mut update = sweep::update(draft, partition, key, policy);
        match target {
            None => {
                if !partition.is_reassigning() {
                    return Err(ErrorCode::NoReassignmentInProgress.into());
                }
                cancel(&mut update, partition, name, policy.min_insync_replicas, policy.unclean_election)?;
            }
            Some(target) => {
                let plan = ReassignmentPlan::new(partition, target, policy.min_insync_replicas);
                plan.check(&draft.image, name, partition, allow_replication_factor_change)?;
                let mut chooser = self.directory_chooser(&draft.image);
                update.assigned = plan
                    .new_brokers(partition)
                    .map(|&broker| (broker, chooser.choose(broker, true)))
                    .collect();
                update.isr.retain(|broker| plan.replicas.contains(broker));
                (update.replicas, update.adding, update.removing) =
                    (plan.replicas, plan.adding, plan.removing);
            }
        }
        let change = update.build();
        sweep::apply(draft, key, change);
        Ok(key)
    }
}

/// Removes the new replicas, unless the records or the writes of the partition already depend on one of them.
pub(super) fn cancel(
    update: &mut super::partition::PartitionUpdate<'_>,
    partition: &PartitionImage,
    name: &TopicPartition,
    min_insync_replicas: usize,
    unclean_election: bool,
) -> Result<(), ApiError> {
    let is_original = |broker: &BrokerId| !partition.adding.contains(broker);
    update.replicas = partition.replicas.iter().copied().filter(is_original).collect();
    update.isr = partition.isr.iter().copied().filter(is_original).collect();
    update.adding.clear();
    update.removing.clear();
    let most_complete = [&partition.isr, &partition.elr, &partition.last_known_elr]
        .into_iter()
        .find(|replicas| !replicas.is_empty());
    if most_complete.is_some_and(|replicas| !replicas.iter().any(is_original)) {
        if !unclean_election {
            let message = format!(
                "Unable to revert partition assignment for {name} because it would require an unclean leader election."
            );
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        update.election = Election::Unclean;
        return Ok(());
    }
    let needed_in_sync = min_insync_replicas.min(partition.isr.len()).min(update.replicas.len());
    if update.isr.len() < needed_in_sync {
        let message = format!(
            "Unable to revert partition assignment for {name} because min.insync.replicas needs a new replica. Start \
             the brokers of the original replicas, or reassign the partition."
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(())
}

/// The replicas that an unfinished reassignment was adding, and that leave at once when `target` replaces it. If they
/// stayed, a cancellation would take them for original ones. Those that the partition needs stay nevertheless.
fn abandoned_replicas(
    partition: &PartitionImage,
    target: &[BrokerId],
    min_insync_replicas: usize,
) -> Vec<BrokerId> {
    let mut abandoned = partition.adding.to_vec();
    abandoned.retain(|broker| !target.contains(broker));
    let remaining_isr = partition.isr.iter().filter(|broker| !abandoned.contains(broker)).count();
    if remaining_isr < min_insync_replicas {
        let candidates = [&partition.isr, &partition.elr, &partition.last_known_elr];
        abandoned.retain(|broker| !candidates.iter().any(|replicas| replicas.contains(broker)));
    }
    abandoned
}

/// The replica lists of a partition while it moves to `target`.
struct ReassignmentPlan {
    target: Vec<BrokerId>,
    replicas: Vec<BrokerId>,
    adding: Vec<BrokerId>,
    removing: Vec<BrokerId>,
}

impl ReassignmentPlan {
    fn new(partition: &PartitionImage, target: Vec<BrokerId>, min_insync_replicas: usize) -> Self {
        // Replicas that an unfinished reassignment is adding must still catch up.
        let is_new =
            |broker: &BrokerId| !partition.replicas.contains(broker) || partition.adding.contains(broker);
        let adding = target.iter().copied().filter(is_new).collect();
        let removed = partition.replicas.iter().copied().filter(|broker| !target.contains(broker));
        let abandoned = abandoned_replicas(partition, &target, min_insync_replicas);
        let removing: Vec<BrokerId> = removed.filter(|broker| !abandoned.contains(broker)).collect();
        let replicas = target.iter().chain(&removing).copied().collect();
        Self { target, replicas, adding, removing }
    }

    fn check(
        &self,
        image: &Image,
        name: &TopicPartition,
        partition: &PartitionImage,
        allow_replication_factor_change: bool,
    ) -> Result<(), ApiError> {
        let assignment = Assignment { partition: name.partition, brokers: self.target.clone() };
        topics::check_assignment(image, &assignment, None)?;
        racks::check(image, &image.allowed_racks(&name.topic), self.new_brokers(partition))?;
        let before = partition.replicas.len() - partition.adding.len();
        if !allow_replication_factor_change && self.target.len() != before {
            let message = format!(
                "The replication factor is changed from {before} to {}, which the request does not allow.",
                self.target.len()
            );
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
        }
        Ok(())
    }

    /// The brokers that have no replica of the partition yet.
    fn new_brokers(&self, partition: &PartitionImage) -> impl Iterator<Item = &BrokerId> {
        self.target.iter().filter(|broker| !partition.replicas.contains(broker))
    }
}

/// Lists the ongoing reassignments, optionally restricted to the `wanted` partitions.
#[must_use]
pub fn reassignments(image: &Image, wanted: Option<&[TopicPartition]>) -> Vec<TopicIdPartition> {
    match wanted {
        None => image.reassigning().iter().copied().collect(),
        Some(wanted) => {
            let keys = wanted.iter().filter_map(|name| {
                let topic_id = image.topic_id(&name.topic)?;
                Some(TopicIdPartition { topic_id, partition: name.partition })
            });
            keys.filter(|key| image.reassigning().contains(key)).collect()
        }
    }
}
