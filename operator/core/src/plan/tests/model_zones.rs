//! The part of the model that places pods in zones. As before Kubernetes 1.35, a new pod has no zone label.

use crate::observed::{NodeRack, PodView};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Zones {
    /// The brokers whose pods are not in the zone `z{id % 3}`.
    pub moved: BTreeMap<i32, String>,
    /// The reason why the operator learns no zone from the nodes.
    pub obstacle: Option<NodeRack>,
}

impl Zones {
    pub fn of(&self, broker: i32) -> String {
        self.moved.get(&broker).cloned().unwrap_or_else(|| format!("z{}", broker % 3))
    }

    pub fn observe(&self, broker: i32, pod: &PodView) -> PodView {
        let node_rack = self.obstacle.clone().unwrap_or_else(|| NodeRack::Known(self.of(broker)));
        PodView { node_rack: pod.rack.is_none().then_some(node_rack), ..pod.clone() }
    }
}
