//! Turns the image and the measurements into the input of the planner.

use super::effort::Transfers;
use super::measurements::Measurements;
use super::{History, Traffic, View};
use crate::placement_brokers;
use ottla_metadata::Image;
use ottla_metadata::placement::{
    Availability, Broker, Capacity, Freedom, LeaderChange, Leveling, Move, Weight,
};
use ottla_types::balance::Goal;
use ottla_types::{BrokerId, TopicId, TopicIdPartition, is_internal_topic, topic_key};
use std::collections::BTreeMap;

pub(super) type Sets = [Vec<BrokerId>];

/// The cluster as it will be once the reassignments in flight have ended.
pub(super) struct Model<'a> {
    pub image: &'a Image,
    pub measurements: &'a Measurements,
    /// By id.
    pub brokers: Vec<Broker>,
    /// Sorted, and parallel to `sets`.
    pub keys: Vec<TopicIdPartition>,
    pub sets: Vec<Vec<BrokerId>>,
    rules: BTreeMap<TopicId, Rules>,
    /// The sizes of each broker's replicas.
    held_bytes: BTreeMap<BrokerId, u64>,
}

struct Rules {
    racks: Vec<String>,
    /// A new leader would have to load a coordinator, or to read all delayed records.
    keeps_leaders: bool,
}

impl<'a> Model<'a> {
    pub fn new(View { image, file, .. }: View<'a>, measurements: &'a Measurements) -> Self {
        let brokers = placement_brokers(image, None);
        let mut model = Self {
            image,
            measurements,
            brokers,
            keys: Vec::new(),
            sets: Vec::new(),
            rules: BTreeMap::new(),
            held_bytes: BTreeMap::new(),
        };
        for topic in image.topics().values() {
            let max_delay_ms: u64 = image.topic_config(
                &topic.name,
                topic_key!("ottla.delivery.max.delay.ms"),
                BrokerId::NONE,
                file,
            );
            let keeps_leaders = is_internal_topic(&topic.name) || max_delay_ms > 0;
            model.rules.insert(topic.id, Rules { racks: image.allowed_racks(&topic.name), keeps_leaders });
            for (partition, state) in (0..).zip(&topic.partitions) {
                let key = TopicIdPartition { topic_id: topic.id, partition };
                let bytes = measurements.size(key).unwrap_or(0);
                for broker in state.replicas.iter().filter(|broker| !state.adding.contains(broker)) {
                    *model.held_bytes.entry(*broker).or_default() += bytes;
                }
                model.keys.push(key);
                model.sets.push(state.target_replicas());
            }
        }
        model
    }

    pub fn index_of(&self, key: TopicIdPartition) -> Option<usize> {
        self.keys.binary_search(&key).ok()
    }

    pub fn topic_name(&self, partition: usize) -> String {
        self.image.topics()[&self.keys[partition].topic_id].name.to_string()
    }

    pub fn sets_after(&self, moves: &[Move]) -> Vec<Vec<BrokerId>> {
        let mut sets = self.sets.clone();
        for planned in moves {
            sets[planned.partition].clone_from(&planned.replicas);
        }
        sets
    }

    pub fn transfers(&self, moves: &[Move]) -> Transfers {
        let mut transfers = Transfers::default();
        for planned in moves {
            transfers.add(self.image, self.measurements, self.keys[planned.partition], &planned.replicas);
        }
        transfers
    }

    /// Traffic counts as in each partition's busiest hour.
    pub fn weights(&self, goal: Goal) -> Vec<Weight> {
        self.weights_with(goal, &|key| self.measurements.histories.get(key).map(History::peak))
    }

    pub fn latest_traffic(&self) -> Vec<Weight> {
        self.weights_with(Goal::Load, &|key| self.measurements.latest.get(key).copied())
    }

    fn weights_with(
        &self,
        goal: Goal,
        traffic_of: &dyn Fn(&TopicIdPartition) -> Option<Traffic>,
    ) -> Vec<Weight> {
        let weights = self.keys.iter().zip(&self.sets).map(|(key, replicas)| {
            let size = self.measurements.size(*key);
            let bytes = size.unwrap_or(0);
            let traffic = traffic_of(key).unwrap_or_default();
            let (replica, leader) = match goal {
                Goal::Size => (bytes, 0),
                Goal::Load | Goal::Leaders => split(traffic, replicas.len() as u64),
            };
            // A move would cancel the repair that returns a displaced partition to its racks.
            let freedom = if self.image.displaced().contains_key(key) {
                Freedom::Fixed
            } else if size.is_none() || goal == Goal::Leaders {
                Freedom::NoNewCopies
            } else {
                Freedom::Free
            };
            let leader_change = if self.rules[&key.topic_id].keeps_leaders {
                LeaderChange::Forbidden
            } else if traffic.is_queue {
                // The next leader delivers the acquired records again.
                LeaderChange::Costly
            } else {
                LeaderChange::Cheap
            };
            Weight { replica, leader, bytes, freedom, leader_change }
        });
        weights.collect()
    }

    fn share(&self, goal: Goal, broker: BrokerId) -> f64 {
        match goal {
            Goal::Size => {
                // The space that other files take is not available to replicas.
                let free_bytes = self.measurements.volumes(broker).unwrap_or_default().free_bytes;
                free_bytes.saturating_add(self.held_bytes.get(&broker).copied().unwrap_or(0)).max(1) as f64
            }
            Goal::Load | Goal::Leaders => f64::from(self.measurements.weight(broker)),
        }
    }

    /// Levels the brokers, starting from `planned`.
    pub fn plan(&self, goal: Goal, weights: &[Weight], planned: &Sets) -> Vec<Move> {
        let capacity = |broker: &Broker| Capacity {
            share: self.share(goal, broker.id),
            room: self.measurements.room(broker.id),
        };
        let capacities: Vec<Capacity> = self.brokers.iter().map(capacity).collect();
        let allowed = self.keys.iter().map(|key| self.rules[&key.topic_id].racks.as_slice()).collect();
        Leveling {
            brokers: &self.brokers,
            capacities: &capacities,
            current: &self.sets,
            planned,
            weights,
            allowed: &allowed,
        }
        .plan()
    }

    pub fn distribution(&self, goal: Goal, weights: &[Weight], sets: &Sets) -> Distribution {
        let mut loads = vec![0; self.brokers.len()];
        for (weight, replicas) in weights.iter().zip(sets).filter(|(weight, _)| weight.at(0) > 0) {
            for (position, id) in replicas.iter().enumerate() {
                if let Ok(broker) = self.brokers.binary_search_by_key(id, |broker| broker.id) {
                    loads[broker] += weight.at(position);
                }
            }
        }
        let active =
            (0..loads.len()).filter(|&broker| self.brokers[broker].availability == Availability::Active);
        let share = |broker: usize| self.share(goal, self.brokers[broker].id);
        let total: u64 = active.clone().map(|broker| loads[broker]).sum();
        let shares: f64 = active.clone().map(share).sum();
        let mut levels = vec![0.0; loads.len()];
        for broker in active.filter(|_| total > 0) {
            levels[broker] = loads[broker] as f64 / (total as f64 * share(broker) / shares);
        }
        Distribution { loads, levels }
    }
}

/// Returns the traffic of each replica, and what its leader has in addition. Consumers that read from followers stay in
/// their racks, whichever replica leads.
fn split(traffic: Traffic, replicas: u64) -> (u64, u64) {
    let followers = replicas.saturating_sub(1);
    let read_from_each = traffic.read_from_followers.checked_div(followers).unwrap_or(0);
    let leader = traffic.produced * followers + traffic.read_from_leader.saturating_sub(read_from_each);
    (traffic.produced + read_from_each, leader)
}

/// The weight on each broker of a model.
pub(super) struct Distribution {
    pub loads: Vec<u64>,
    /// The load as a multiple of the broker's fair part; 0 for a broker that takes no replicas.
    pub levels: Vec<f64>,
}

impl Distribution {
    pub fn imbalance_percent(&self) -> u32 {
        let highest = self.levels.iter().copied().fold(1.0, f64::max);
        ((highest - 1.0) * 100.0).round() as u32
    }

    /// The sum over all brokers above the mean, which also falls if the highest one cannot be relieved.
    pub fn excess(&self) -> f64 {
        self.levels.iter().map(|level| (level - 1.0).max(0.0)).sum()
    }

    pub fn highest_load(&self) -> u64 {
        self.loads.iter().copied().max().unwrap_or(0)
    }
}
