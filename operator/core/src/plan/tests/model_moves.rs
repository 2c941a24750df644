//! The part of the model that stands for the controller's reassignment executor.

use crate::observed::{BrokerView, PartitionView};
use crate::plan::Move;
use ottla_types::move_plan::{MovePlanAction, MovePlanState, MovePlanStatus, NewMovePlan};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Executor {
    pub plans: BTreeMap<String, Stored>,
    pub submissions: usize,
}

#[derive(Default)]
pub(super) struct Stored {
    status: MovePlanStatus,
    pending: Vec<Move>,
    /// The previous replicas of each moving partition, by topic.
    moving: BTreeMap<String, Vec<i32>>,
}

fn find<'a>(partitions: &'a mut [PartitionView], topic: &str) -> &'a mut PartitionView {
    partitions.iter_mut().find(|partition| partition.topic == topic).unwrap()
}

/// Starts a reassignment, and returns the previous replicas.
pub(super) fn start(partitions: &mut [PartitionView], to: &Move) -> Vec<i32> {
    assert_eq!(to.replicas.iter().collect::<BTreeSet<_>>().len(), to.replicas.len());
    let partition = find(partitions, &to.topic);
    assert!(!partition.is_moving, "{} is already moving", to.topic);
    partition.removing = partition.replicas.iter().copied().filter(|id| !to.replicas.contains(id)).collect();
    partition.adding = to.replicas.iter().copied().filter(|id| !partition.replicas.contains(id)).collect();
    partition.is_moving = true;
    std::mem::replace(&mut partition.replicas, to.replicas.clone())
}

impl Executor {
    pub fn view(&self) -> Vec<MovePlanStatus> {
        let status = |Stored { status, pending, moving }: &Stored| MovePlanStatus {
            pending: pending.len(),
            moving: moving.len(),
            total: pending.len() + moving.len() + status.done + status.skipped,
            bytes_per_second: status.limits.bytes_per_second.unwrap_or(1),
            ..status.clone()
        };
        self.plans.values().map(status).collect()
    }

    pub fn submit(&mut self, NewMovePlan { name, reason, moves, limits }: NewMovePlan) {
        for other in self.view().iter().filter(|other| !other.state.is_finished()) {
            assert_eq!(other.name, name, "two plans would compete for the partitions");
            assert_ne!(other.reason, reason, "a plan was submitted twice");
        }
        self.submissions += 1;
        let stored = self.plans.entry(name.clone()).or_default();
        stored.status =
            MovePlanStatus { name, reason, limits, state: MovePlanState::Running, ..Default::default() };
        stored.pending = moves;
    }

    pub fn alter(&mut self, name: &str, action: MovePlanAction, partitions: &mut [PartitionView]) {
        let Stored { status, pending, moving } = self.plans.get_mut(name).unwrap();
        match action {
            _ if status.state.is_finished() => {}
            MovePlanAction::Pause => status.state = MovePlanState::Paused,
            MovePlanAction::Resume => status.state = MovePlanState::Running,
            MovePlanAction::SetLimits(limits) => status.limits = limits,
            MovePlanAction::Cancel => {
                status.state = MovePlanState::Cancelled;
                status.skipped += std::mem::take(pending).len() + moving.len();
                for (topic, replicas) in std::mem::take(moving) {
                    let partition = find(partitions, &topic);
                    partition.isr.retain(|id| replicas.contains(id));
                    partition.adding.clear();
                    (partition.replicas, partition.removing, partition.is_moving) = (replicas, vec![], false);
                }
            }
        }
    }

    /// The previous replicas of a partition whose move is paused. No other replica can catch up.
    pub fn paused(&self, topic: &str) -> Option<&Vec<i32>> {
        self.plans
            .values()
            .filter(|it| it.status.state == MovePlanState::Paused)
            .find_map(|it| it.moving.get(topic))
    }

    /// Counts the moves that have ended, and starts further ones unless a broker is restarting.
    pub fn tick(&mut self, partitions: &mut [PartitionView], brokers: &BTreeMap<i32, BrokerView>) {
        let is_restarting = brokers.values().any(|broker| broker.permit.is_some());
        for Stored { status, pending, moving } in self.plans.values_mut() {
            let before = moving.len();
            moving.retain(|topic, _| find(partitions, topic).is_moving);
            status.done += before - moving.len();
            if status.state != MovePlanState::Running || is_restarting {
                continue;
            }
            for to in std::mem::take(pending) {
                let current = find(partitions, &to.topic).replicas.clone();
                let mut added = to.replicas.iter().filter(|id| !current.contains(id));
                if added.clone().any(|id| brokers.get(id).is_none_or(|broker| broker.is_cordoned)) {
                    status.skipped += 1;
                } else if moving.len() < status.limits.max_moves.unwrap() as usize
                    && added.all(|id| brokers[id].is_active)
                {
                    moving.insert(to.topic.clone(), start(partitions, &to));
                } else {
                    pending.push(to);
                }
            }
            if pending.is_empty() && moving.is_empty() {
                status.state = MovePlanState::Completed;
            }
        }
    }
}
