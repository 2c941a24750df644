//! What the balancer knows from the brokers' reports. It has at most a few entries for each partition of the image.

use super::{Histories, History, Report, Traffic, View, Volumes};
use ottla_metadata::Image;
use ottla_metadata::memory::Use;
use ottla_types::{BrokerId, TopicIdPartition, broker_key};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A report counts for this many rounds.
const REPORT_ROUNDS: u64 = 3;
/// A broker keeps the histories of this many of its busiest replicas.
const KEPT_HISTORIES: usize = 500;

#[derive(Debug, Default)]
pub(super) struct Measurements {
    /// Reports are refused while this is set.
    pub lacks_memory: bool,
    brokers: BTreeMap<BrokerId, Reported>,
    /// The value of `ottla.balance.max.volume.percent` at the last report.
    max_volume_percent: u64,
    sizes: BTreeMap<TopicIdPartition, u64>,
    /// The traffic of the last round. Neither map has the partitions that are idle.
    pub latest: BTreeMap<TopicIdPartition, Traffic>,
    pub histories: BTreeMap<TopicIdPartition, History>,
}

#[derive(Debug, Default)]
struct Reported {
    at_ms: u64,
    weight: u32,
    volumes: Option<Volumes>,
    /// The bytes that the broker has of the replicas that it is receiving.
    received: BTreeMap<TopicIdPartition, u64>,
    traffic: Option<Vec<(TopicIdPartition, Traffic)>>,
}

impl Measurements {
    /// Returns the histories that the broker should keep, if the report ends an interval.
    pub fn receive(&mut self, view: View<'_>, report: Report) -> Histories {
        let Report { broker, weight, volumes, sizes, traffic, histories } = report;
        self.max_volume_percent = view.image.broker_config(
            broker_key!("ottla.balance.max.volume.percent"),
            BrokerId::NONE,
            view.file,
        );
        let known = self.brokers.entry(broker).or_default();
        *known = Reported {
            at_ms: view.now_ms,
            weight,
            volumes,
            received: BTreeMap::new(),
            traffic: known.traffic.take(),
        };
        for (key, bytes) in sizes {
            match view.image.partition(key) {
                Some(partition) if partition.isr.contains(&broker) => _ = self.sizes.insert(key, bytes),
                Some(_) => _ = known.received.insert(key, bytes),
                None => {}
            }
        }
        for (key, history) in histories {
            if self.histories.get(&key).is_none_or(|own| own.rounds < history.rounds) {
                self.histories.insert(key, history);
            }
        }
        if traffic.is_none() {
            return Histories::new();
        }
        known.traffic = traffic;
        let hosted =
            view.image.partitions_of(broker).filter_map(|key| Some((key, self.histories.get(&key)?.clone())));
        let mut kept: Histories = hosted.collect();
        kept.sort_by_cached_key(|(_, history)| Reverse(history.peak().total()));
        kept.truncate(KEPT_HISTORIES);
        kept
    }

    /// Adds the latest reports to the histories.
    pub fn close_round(&mut self, image: &Image) {
        self.brokers.retain(|broker, _| image.is_active(*broker));
        self.sizes.retain(|key, _| image.partition(*key).is_some());
        self.latest.clear();
        for &(key, traffic) in self.brokers.values().flat_map(|broker| broker.traffic.iter().flatten()) {
            let sum = self.latest.entry(key).or_default();
            *sum = sum.combine(traffic, u64::saturating_add);
        }
        self.begin_histories(image);
        self.histories.retain(|key, history| {
            let Some(partition) = image.partition(*key) else { return false };
            history.record(self.latest.get(key).copied().unwrap_or_default(), &partition.replicas);
            history.peak().total() > 0
        });
    }

    /// The partitions of a topic are averaged over the same rounds. Otherwise, one that happened to get the first
    /// record early would weigh less than its equals.
    fn begin_histories(&mut self, image: &Image) {
        for &key in self.latest.keys() {
            if !self.histories.contains_key(&key)
                && let Some(partition) = image.partition(key)
            {
                let of_topic = |partition: i32| TopicIdPartition { partition, ..key };
                let sibling = self.histories.range(of_topic(0)..=of_topic(i32::MAX)).next();
                let rounds = sibling.map_or(0, |(_, history)| history.rounds);
                self.histories.insert(key, History::idle(rounds, &partition.replicas));
            }
        }
    }

    pub fn check_sizes(&self, view: View<'_>) -> Result<(), String> {
        self.check(view, "volumes", |reported| reported.volumes.is_some())
    }

    pub fn check_traffic(&self, view: View<'_>) -> Result<(), String> {
        self.check(view, "traffic", |reported| reported.traffic.is_some())
    }

    fn check(&self, view: View<'_>, subject: &str, has_subject: fn(&Reported) -> bool) -> Result<(), String> {
        if self.lacks_memory {
            return Err(format!("the controller lacks memory for balancing; {}", Use::Balancer.remedy()));
        }
        let oldest_ms = view.now_ms.saturating_sub(REPORT_ROUNDS * view.interval_ms());
        for broker in view.image.data_brokers().filter(|broker| broker.is_active()) {
            if !self
                .brokers
                .get(&broker.id)
                .is_some_and(|reported| reported.at_ms >= oldest_ms && has_subject(reported))
            {
                return Err(format!("broker {} has not reported its {subject} yet", broker.id));
            }
        }
        Ok(())
    }

    pub fn size(&self, key: TopicIdPartition) -> Option<u64> {
        self.sizes.get(&key).copied()
    }

    pub fn received(&self, broker: BrokerId, key: TopicIdPartition) -> u64 {
        self.brokers.get(&broker).and_then(|reported| reported.received.get(&key)).copied().unwrap_or(0)
    }

    pub fn weight(&self, broker: BrokerId) -> u32 {
        self.brokers.get(&broker).map_or(1, |reported| reported.weight.max(1))
    }

    pub fn volumes(&self, broker: BrokerId) -> Option<Volumes> {
        self.brokers.get(&broker)?.volumes
    }

    /// The bytes that balancing may copy to a broker. Volumes that are unknown have no room.
    pub fn room(&self, broker: BrokerId) -> u64 {
        let Volumes { total_bytes, free_bytes } = self.volumes(broker).unwrap_or_default();
        free_bytes.saturating_sub(total_bytes / 100 * 100_u64.saturating_sub(self.max_volume_percent))
    }
}
