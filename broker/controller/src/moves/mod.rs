//! Executes move plans: starts their reassignments a few at a time, and elects the preferred leaders.
//!
//! All progress is in the metadata, so a new controller continues where the last one stopped. The partition
//! leaders enforce the rates; see [`ottla_replication_core::move_throttle`].
//!
//! Invariants:
//! - A partition belongs to at most one plan, and leaves it when anything else reassigns it.
//! - A finished plan has no moves.
//! - Reverting a move neither loses a record nor makes a partition unwritable.

mod pace;
mod repair;
mod requests;
mod schedule;

pub(super) use pace::Pace;
pub(super) use repair::forget_intention;

use super::partition::Election;
use super::{Controller, Draft, reassign, sweep};
use ottla_metadata::record::MoveStage;
use ottla_metadata::{Image, MoveImage, MovePlanImage};
use ottla_types::move_plan::{MovePlanState, REPAIR_PLAN};
use ottla_types::{BrokerId, TopicIdPartition, TopicPartition};

impl Controller {
    /// Runs one step of every plan, if a step is due.
    pub(super) fn advance_plans(&mut self, now_ms: u64, draft: &mut Draft) {
        if !self.move_pace.take_step(now_ms) {
            return;
        }
        let ids: Vec<u64> = draft.image.unfinished_plans().map(|plan| plan.id).collect();
        for &id in &ids {
            self.end_moves(draft, id);
        }
        for &id in &ids {
            self.start_moves(draft, id);
            complete_if_empty(draft, id);
        }
    }

    /// Ends the moves that have arrived or no longer apply.
    fn end_moves(&self, draft: &mut Draft, id: u64) {
        let plan = draft.image.move_plans()[&id].clone();
        for (&key, planned) in &plan.moving {
            self.complete_after_election(draft, key);
            if draft.image.partition(key).is_some_and(|partition| !partition.is_reassigning()) {
                self.elect_preferred(draft, key);
                end_move(draft, id, key, MoveStage::Done);
                forget_intention(draft, key);
            } else if is_obsolete(&draft.image, key, planned) {
                self.revert(draft, key, &planned.original);
                end_move(draft, id, key, MoveStage::Skipped);
            }
        }
        for (&key, planned) in &plan.pending {
            if is_obsolete(&draft.image, key, planned) {
                end_move(draft, id, key, MoveStage::Skipped);
            }
        }
    }

    fn start_moves(&self, draft: &mut Draft, id: u64) {
        let plan = draft.image.move_plans()[&id].clone();
        for key in self.schedule(&draft.image, &plan).due {
            let (planned, Some(name)) = (&plan.pending[&key], name_of(&draft.image, key)) else { continue };
            match self.change_assignment(draft, &name, Some(planned.target.clone()), true) {
                Ok(_) => {
                    draft.push(planned.to_record(id, key, MoveStage::Moving));
                    if plan.name != REPAIR_PLAN {
                        forget_intention(draft, key);
                    }
                }
                // A broker that was to keep its replica has been unregistered, or the allowed racks have changed.
                Err(_) => end_move(draft, id, key, MoveStage::Skipped),
            }
        }
    }

    /// An unclean election can put the new replica into the ISR, after which no leader proposes a change.
    fn complete_after_election(&self, draft: &mut Draft, key: TopicIdPartition) {
        let image = &draft.image;
        let (Some(topic), Some(partition)) = (image.topic(key.topic_id), image.partition(key)) else {
            return;
        };
        if partition.adding == [partition.leader] {
            let change =
                sweep::update(draft, partition, key, self.config.topic_policy(image, &topic.name)).build();
            sweep::apply(draft, key, change);
        }
    }

    fn elect_preferred(&self, draft: &mut Draft, key: TopicIdPartition) {
        let image = &draft.image;
        let (Some(topic), Some(partition)) = (image.topic(key.topic_id), image.partition(key)) else {
            return;
        };
        let preferred = partition.preferred_leader();
        if partition.isr.contains(&preferred) && !self.is_disk_full(preferred, partition) {
            let mut update =
                sweep::update(draft, partition, key, self.config.topic_policy(image, &topic.name));
            update.election = Election::Preferred;
            let change = update.build();
            sweep::apply(draft, key, change);
        }
    }

    /// Cancels the partition's reassignment and restores the `original` order of its replicas. The
    /// reassignment continues if the partition already depends on a new replica.
    fn revert(&self, draft: &mut Draft, key: TopicIdPartition, original: &[BrokerId]) {
        let image = &draft.image;
        let (Some(name), Some(partition)) = (name_of(image, key), image.partition(key)) else { return };
        let policy = self.config.topic_policy(image, &name.topic);
        let mut update = sweep::update(draft, partition, key, policy);
        if partition.is_reassigning()
            && reassign::cancel(&mut update, partition, &name, policy.min_insync_replicas, false).is_ok()
        {
            update.replicas.sort_by_key(|replica| original.iter().position(|known| known == replica));
            let change = update.build();
            sweep::apply(draft, key, change);
        }
    }
}

/// Takes a partition out of its plan, if it has one, and returns its move.
pub(super) fn release(draft: &mut Draft, key: TopicIdPartition) -> Option<MoveImage> {
    let (id, planned) = draft.image.unfinished_plans().find_map(|plan| {
        Some((plan.id, plan.moving.get(&key).or_else(|| plan.pending.get(&key))?.clone()))
    })?;
    end_move(draft, id, key, MoveStage::Skipped);
    Some(planned)
}

/// True if the partition was deleted, or if a broker that has yet to receive it accepts no replicas.
fn is_obsolete(image: &Image, key: TopicIdPartition, planned: &MoveImage) -> bool {
    let Some(partition) = image.partition(key) else { return true };
    let mut new =
        planned.target.iter().filter(|id| !planned.original.contains(id) && !partition.isr.contains(id));
    new.any(|id| image.broker(*id).is_none_or(|broker| !broker.accepts_replicas()))
}

fn end_move(draft: &mut Draft, id: u64, key: TopicIdPartition, stage: MoveStage) {
    draft.push(MoveImage::default().to_record(id, key, stage));
}

fn complete_if_empty(draft: &mut Draft, id: u64) {
    let plan = &draft.image.move_plans()[&id];
    if plan.pending.is_empty() && plan.moving.is_empty() {
        update_plan(draft, id, |plan| plan.state = MovePlanState::Completed);
    }
}

/// Records a change to anything but the moves of a plan.
fn update_plan(draft: &mut Draft, id: u64, change: impl FnOnce(&mut MovePlanImage)) {
    let mut plan = draft.image.move_plans()[&id].clone();
    let before = plan.to_record();
    change(&mut plan);
    let after = plan.to_record();
    if after != before {
        draft.push(after);
    }
}

fn name_of(image: &Image, key: TopicIdPartition) -> Option<TopicPartition> {
    image.topic(key.topic_id).map(|topic| TopicPartition::new(&*topic.name, key.partition))
}
