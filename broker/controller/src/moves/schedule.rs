//! Selects the moves of a plan that may start, and explains why the others wait.
//!
//! A move that cannot progress takes up no slot of its plan, so one failed broker never holds up the rest.

use crate::Controller;
use ottla_metadata::{Image, MoveImage, MovePlanImage, PartitionImage};
use ottla_replication_core::move_throttle::TransferCounts;
use ottla_types::move_plan::{DEFAULT_MAX_MOVES, MovePlanState, MoveWait, REPAIR_PLAN};
use ottla_types::{BrokerId, TopicIdPartition};

/// No move starts from a broker that sends this many replicas, or to one that receives as many.
const MAX_TRANSFERS_PER_BROKER: u64 = 5;

#[derive(Debug, Default)]
pub(super) struct Schedule {
    pub due: Vec<TopicIdPartition>,
    /// The first obstacle other than the plan's own pace.
    pub wait: Option<MoveWait>,
}

impl Controller {
    pub(super) fn schedule(&self, image: &Image, plan: &MovePlanImage) -> Schedule {
        let mut schedule = Schedule::default();
        if plan.state != MovePlanState::Running {
            return schedule;
        }
        let mut active = 0;
        for (key, planned) in &plan.moving {
            let partition = image.partition(*key).filter(|partition| partition.is_reassigning());
            match partition.and_then(|partition| self.obstacle(image, partition, planned)) {
                Some(wait) => _ = schedule.wait.get_or_insert(wait),
                None => active += 1,
            }
        }
        if plan.name == REPAIR_PLAN && image.unfinished_plans().any(|other| other.id != plan.id) {
            schedule.wait.get_or_insert(MoveWait::OtherMoves);
            return schedule;
        }
        let mut all = TransferCounts::of(image, image.unfinished_plans());
        let others = TransferCounts::of(image, image.unfinished_plans().filter(|other| other.id != plan.id));
        let mut is_crowded = false;
        for (&key, planned) in &plan.pending {
            let Some(partition) = image.partition(key) else { continue };
            // Only an unclean election can revive such a partition, and it needs a replica on a live broker.
            let is_abandoned = || partition.replicas.iter().all(|id| image.broker(*id).is_none());
            let obstacle = || self.obstacle(image, partition, planned).filter(|_| !is_abandoned());
            if let Some(wait) = restart(image, planned).or_else(obstacle) {
                schedule.wait.get_or_insert(wait);
                continue;
            }
            if active >= plan.limits.max_moves.unwrap_or(DEFAULT_MAX_MOVES) {
                break;
            }
            let new = planned.target.iter().copied().filter(|id| !planned.original.contains(id));
            let busy =
                new.clone().find(|id| all.at_busier_end(partition.leader, *id) >= MAX_TRANSFERS_PER_BROKER);
            // Every plan may have one move, so that a long plan cannot starve an urgent one.
            if let Some(follower) = busy.filter(|_| active > 0) {
                is_crowded |= others.at_busier_end(partition.leader, follower) > 0;
                continue;
            }
            new.for_each(|follower| all.add(partition.leader, follower));
            active += 1;
            schedule.due.push(key);
        }
        schedule.wait = schedule.wait.or(is_crowded.then_some(MoveWait::OtherMoves));
        schedule
    }

    /// Returns what keeps a move from completing.
    fn obstacle(&self, image: &Image, partition: &PartitionImage, planned: &MoveImage) -> Option<MoveWait> {
        if partition.leader.is_none() {
            return Some(MoveWait::NoLeader);
        }
        // A lower replication factor takes effect only once all remaining replicas are in sync.
        let is_shrinking = planned.target.len() < planned.original.len();
        let is_awaited =
            |id: &BrokerId| !partition.isr.contains(id) && (is_shrinking || !planned.original.contains(id));
        planned.target.iter().copied().filter(is_awaited).find_map(|id| {
            if image.is_active(id) {
                self.is_disk_full(id, partition).then_some(MoveWait::DiskFull { broker: id.0 })
            } else if image.permits().contains_key(&id) {
                Some(MoveWait::Restart { broker: id.0 })
            } else {
                Some(MoveWait::BrokerDown { broker: id.0 })
            }
        })
    }
}

/// Returns the restart that a move must wait for. A cordoned broker that is down may never return, so its
/// permit does not delay a drain.
fn restart(image: &Image, planned: &MoveImage) -> Option<MoveWait> {
    let is_cordoned = |id: &BrokerId| image.broker(*id).is_some_and(|broker| broker.cordoned);
    let is_drain = || planned.original.iter().any(|id| is_cordoned(id) && !planned.target.contains(id));
    let holder =
        image.permits().keys().find(|id| image.is_active(**id) || !is_cordoned(id) || !is_drain())?;
    Some(MoveWait::Restart { broker: holder.0 })
}
