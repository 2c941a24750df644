//! Replaces the inactive brokers in the replica sets of new partitions.
//!
//! An active broker stands in for an inactive one if the set then spans the racks as well as before. Otherwise the
//! inactive broker keeps its replica, and fills it when it returns. Only a partition that could not accept writes
//! gives up a rack.
//!
//! For example, with one replica in each of the racks a, b and c: if one broker of c is down, another broker of c
//! stands in. If all of c is down, the replica stays there, unless `min.insync.replicas` is 3.

use super::Availability;
use super::place::Placer;

pub(super) struct StandIns {
    /// Counts the replicas as they are really placed.
    placer: Placer,
    min_active_replicas: usize,
}

impl StandIns {
    pub fn new(placer: Placer, min_active_replicas: usize) -> Self {
        Self { placer, min_active_replicas: min_active_replicas.max(1) }
    }

    /// Returns the replicas that a partition gets now.
    pub fn replace_inactive(&mut self, partition: usize, intended: &[usize]) -> Vec<usize> {
        let mut set = intended.to_vec();
        for position in 0..set.len() {
            self.replace(partition, &mut set, position, false);
        }
        // The preferred leader is the last to give up its place.
        for position in (0..set.len()).rev() {
            let active = set.iter().filter(|&&member| self.is_active(member)).count();
            if active < self.min_active_replicas {
                self.replace(partition, &mut set, position, true);
            }
        }
        if set[0] != intended[0] {
            self.choose_leader(partition, &mut set);
        }
        self.placer.count_leader(set[0]);
        for &member in &set {
            self.placer.count_replica(member);
        }
        set
    }

    fn is_active(&self, broker: usize) -> bool {
        self.placer.brokers[broker].availability == Availability::Active
    }

    fn replace(&self, partition: usize, set: &mut [usize], position: usize, may_crowd_rack: bool) {
        let absent = set[position];
        if self.is_active(absent) {
            return;
        }
        let others: Vec<usize> = set.iter().copied().filter(|&member| member != absent).collect();
        let crowding = |broker: usize| self.placer.in_rack_of(broker, &others);
        let candidates = (0..self.placer.brokers.len())
            .filter(|&broker| self.is_active(broker) && !others.contains(&broker))
            .filter(|&broker| may_crowd_rack || crowding(broker) <= crowding(absent));
        let best = if position == 0 {
            candidates.min_by_key(|&broker| (crowding(broker), self.placer.leader_rank(partition, broker)))
        } else {
            candidates.min_by_key(|&broker| (crowding(broker), self.placer.follower_rank(partition, broker)))
        };
        set[position] = best.unwrap_or(absent);
    }

    /// Without this, the only other broker of a rack would lead in the place of the inactive one every time.
    fn choose_leader(&self, partition: usize, set: &mut [usize]) {
        let active = (0..set.len()).filter(|&position| self.is_active(set[position]));
        if let Some(best) = active.min_by_key(|&position| self.placer.leader_rank(partition, set[position])) {
            set.swap(0, best);
        }
    }
}
