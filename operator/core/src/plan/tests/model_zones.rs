//! The part of the model that places pods in zones. As before Kubernetes 1.35, a new pod has no zone label.

use super::model::MIN_INSYNC;
use crate::observed::{NodeRack, PartitionView, PodView, TopicRulesView};
use ottla_types::tolerance::TopicRules;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Zones {
    /// The brokers whose pods are not in the zone `z{id % 3}`.
    pub moved: BTreeMap<i32, String>,
    /// The reason why the operator learns no zone from the nodes.
    pub obstacle: Option<NodeRack>,
    /// The `spec.placement.racks` of each Topic that has any.
    pub placements: BTreeMap<String, Vec<String>>,
}

impl Zones {
    pub fn of(&self, broker: i32) -> String {
        self.moved.get(&broker).cloned().unwrap_or_else(|| format!("z{}", broker % 3))
    }

    /// The rules of the topics. The brokers have stored no racks.
    pub fn rules(&self, partitions: &[PartitionView]) -> TopicRulesView {
        let rules = TopicRules { min_insync_replicas: MIN_INSYNC, ..TopicRules::default() };
        let stored = partitions.iter().map(|partition| (partition.topic.clone(), rules.clone()));
        TopicRulesView { stored: stored.collect(), declared: self.placements.clone() }
    }

    pub fn assert_kept(&self, partitions: &[PartitionView]) {
        for partition in partitions {
            let Some(racks) = self.placements.get(&partition.topic) else { continue };
            let is_kept = partition.replicas.iter().all(|id| racks.contains(&self.of(*id)));
            assert!(is_kept, "{partition:?} has left the racks {racks:?}");
        }
    }

    pub fn observe(&self, broker: i32, pod: &PodView) -> PodView {
        let node_rack = self.obstacle.clone().unwrap_or_else(|| NodeRack::Known(self.of(broker)));
        PodView { node_rack: pod.rack.is_none().then_some(node_rack), ..pod.clone() }
    }
}
