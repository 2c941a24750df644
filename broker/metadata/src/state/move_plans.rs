//! The move plans of an image, and their conversion from and to records.
//!
//! A plan may still name a partition of a deleted topic, until the controller skips that move.

use super::record::{
    MetadataRecord, MoveChange, MovePlan, MoveStage, PlanState, broker_list, parse_topic_id, topic_id_bytes,
};
use super::replay::broker_ids;
use super::{Image, ReplayError};
use imbl::OrdMap;
use ottla_types::move_plan::{DEFAULT_MOVE_BYTES_PER_SECOND, MoveLimits, MovePlanState};
use ottla_types::{BrokerId, TopicIdPartition};

/// A plan and its unfinished moves. Clones share the moves.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MovePlanImage {
    pub id: u64,
    pub name: String,
    pub reason: String,
    pub state: MovePlanState,
    pub limits: MoveLimits,
    /// How often the rate is halved because ISRs have shrunk.
    pub halvings: u32,
    pub pending: OrdMap<TopicIdPartition, MoveImage>,
    pub moving: OrdMap<TopicIdPartition, MoveImage>,
    pub done: u32,
    pub skipped: u32,
}

/// The replicas of a partition before and after its move, preferred leader first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MoveImage {
    pub original: Vec<BrokerId>,
    pub target: Vec<BrokerId>,
}

impl MoveImage {
    pub fn to_record(&self, plan_id: u64, key: TopicIdPartition, stage: MoveStage) -> MoveChange {
        MoveChange {
            plan_id,
            topic_id: topic_id_bytes(key.topic_id),
            partition: key.partition,
            stage: stage as i32,
            original: broker_list(&self.original),
            target: broker_list(&self.target),
        }
    }
}

impl MovePlanImage {
    /// The rate per broker and direction while the plan runs, at least 1.
    #[must_use]
    pub fn bytes_per_second(&self) -> u64 {
        let limit = self.limits.bytes_per_second.unwrap_or(DEFAULT_MOVE_BYTES_PER_SECOND);
        limit.checked_shr(self.halvings).unwrap_or(0).max(1)
    }

    pub fn to_record(&self) -> MovePlan {
        let state = match self.state {
            MovePlanState::Running => PlanState::Running,
            MovePlanState::Paused => PlanState::Paused,
            MovePlanState::Completed => PlanState::Completed,
            MovePlanState::Cancelled => PlanState::Cancelled,
        };
        MovePlan {
            plan_id: self.id,
            name: self.name.clone(),
            reason: self.reason.clone(),
            state: state as i32,
            max_moves: self.limits.max_moves,
            bytes_per_second: self.limits.bytes_per_second,
            halvings: self.halvings,
            done: self.done,
            skipped: self.skipped,
        }
    }
}

impl Image {
    /// The move plans by id, which is oldest first.
    #[must_use]
    pub const fn move_plans(&self) -> &OrdMap<u64, MovePlanImage> {
        &self.move_plans
    }

    /// The plans that are running or paused, oldest first.
    pub fn unfinished_plans(&self) -> impl Iterator<Item = &MovePlanImage> {
        self.move_plans.values().filter(|plan| !plan.state.is_finished())
    }

    pub(super) fn set_move_plan(&mut self, record: &MovePlan) -> Result<(), ReplayError> {
        let state = match PlanState::try_from(record.state) {
            Ok(PlanState::Running) => MovePlanState::Running,
            Ok(PlanState::Paused) => MovePlanState::Paused,
            Ok(PlanState::Completed) => MovePlanState::Completed,
            Ok(PlanState::Cancelled) => MovePlanState::Cancelled,
            Err(_) => return Err(ReplayError::UnknownMoveState(record.state)),
        };
        let plan = MovePlanImage {
            id: record.plan_id,
            name: record.name.clone(),
            reason: record.reason.clone(),
            state,
            limits: MoveLimits { max_moves: record.max_moves, bytes_per_second: record.bytes_per_second },
            halvings: record.halvings,
            done: record.done,
            skipped: record.skipped,
            ..self.move_plans.remove(&record.plan_id).unwrap_or_default()
        };
        self.move_plans.insert(plan.id, plan);
        Ok(())
    }

    pub(super) fn change_move(&mut self, record: &MoveChange) -> Result<(), ReplayError> {
        let key =
            TopicIdPartition { topic_id: parse_topic_id(&record.topic_id)?, partition: record.partition };
        let stage =
            MoveStage::try_from(record.stage).map_err(|_| ReplayError::UnknownMoveState(record.stage))?;
        let plan =
            self.move_plans.get_mut(&record.plan_id).ok_or(ReplayError::UnknownMovePlan(record.plan_id))?;
        plan.pending.remove(&key);
        plan.moving.remove(&key);
        let planned =
            MoveImage { original: broker_ids(&record.original), target: broker_ids(&record.target) };
        match stage {
            MoveStage::Pending => _ = plan.pending.insert(key, planned),
            MoveStage::Moving => _ = plan.moving.insert(key, planned),
            MoveStage::Done => plan.done = plan.done.saturating_add(1),
            MoveStage::Skipped => plan.skipped = plan.skipped.saturating_add(1),
        }
        Ok(())
    }

    pub(super) fn move_plan_records(&self, records: &mut Vec<MetadataRecord>) {
        for plan in self.move_plans.values() {
            records.push(plan.to_record().into());
            for (stage, moves) in [(MoveStage::Pending, &plan.pending), (MoveStage::Moving, &plan.moving)] {
                let changes = moves.iter().map(|(key, planned)| planned.to_record(plan.id, *key, stage));
                records.extend(changes.map(MetadataRecord::from));
            }
        }
    }
}
