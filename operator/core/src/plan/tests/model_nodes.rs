//! The part of the model that schedules pods. Every volume is local to the node on which it was first used.

use crate::cluster::{Cluster, PoolId};
use crate::names;
use crate::observed::{ClaimView, PodView, SchedulingCheckView};
use crate::scheduling::Requirements;
use k8s_openapi::api::core::v1::{Node, Pod, PodSpec};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::json;
use std::collections::BTreeMap;

const NO_NODE: &str = "Unschedulable: 0/6 nodes are available";

pub(super) struct Nodes {
    /// The first three have the label `pool=old`, and the others `pool=new`.
    all: Vec<Node>,
    /// The requirements of each StatefulSet's template.
    pub templates: BTreeMap<PoolId, Requirements>,
    pub are_readable: bool,
    /// The scheduler places no pod while this is set.
    pub is_scheduler_down: bool,
    /// The node of each volume, by the uid of its claim.
    volumes: BTreeMap<String, String>,
    checks: BTreeMap<String, (PodSpec, SchedulingCheckView)>,
    /// A node has changed after the scheduler answered, which the operator cannot know.
    has_stale_answers: bool,
}

impl Default for Nodes {
    fn default() -> Self {
        let node = |index| {
            let labels = json!({"pool": if index < 3 { "old" } else { "new" }});
            serde_json::from_value(json!({"metadata": {"name": format!("n{index}"), "labels": labels}}))
                .unwrap()
        };
        Self {
            all: (0..6).map(node).collect(),
            templates: BTreeMap::new(),
            are_readable: false,
            is_scheduler_down: false,
            volumes: BTreeMap::new(),
            checks: BTreeMap::new(),
            has_stale_answers: false,
        }
    }
}

impl Nodes {
    pub fn cordon(&mut self, index: usize, is_cordoned: bool) {
        self.all[index].spec.get_or_insert_default().unschedulable = Some(is_cordoned);
        self.has_stale_answers = !self.checks.is_empty();
    }

    pub fn relabel(&mut self, index: usize, pool: &str) {
        self.all[index].labels_mut().insert("pool".to_owned(), pool.to_owned());
        self.has_stale_answers = !self.checks.is_empty();
    }

    pub fn observe(&self, cluster: &Cluster, pod: PodView) -> PodView {
        let node = self.all.iter().find(|node| self.are_readable && node.metadata.name == pod.node);
        PodView {
            node_obstacle: node.and_then(|node| {
                Requirements::wanted(&cluster.spec.for_broker(names::broker_of(&pod.name).unwrap()))
                    .obstacle_on(node)
            }),
            ..pod
        }
    }

    /// Of the suitable nodes, the one with the fewest volumes.
    fn find(&self, requirements: &Requirements, claim: Option<&ClaimView>) -> Option<String> {
        let home = claim.and_then(|claim| self.volumes.get(&claim.uid));
        let suitable = self.all.iter().filter(|node| requirements.obstacle_on(node).is_none());
        let reaching =
            suitable.map(ResourceExt::name_any).filter(|name| home.is_none_or(|home| home == name));
        reaching.min_by_key(|name| self.volumes.values().filter(|home| *home == name).count())
    }

    /// Returns true if the pod has a node.
    pub fn schedule(&mut self, pod: &mut PodView, claim: &ClaimView) -> bool {
        if pod.node.is_none() && !self.is_scheduler_down {
            pod.node = self.find(&pod.requirements, Some(claim));
            pod.problem = pod.node.is_none().then(|| NO_NODE.to_owned());
            self.volumes.extend(pod.node.clone().map(|node| (claim.uid.clone(), node)));
        }
        pod.node.is_some()
    }

    pub fn assert_can_return(&self, claim: &ClaimView, replaces_volume: bool) {
        let pool = PoolId::of(names::broker_of(&claim.name).unwrap());
        let node = self.find(&self.templates[&pool], (!replaces_volume).then_some(claim));
        assert!(node.is_some() || self.has_stale_answers, "the pod of {} was stopped for good", claim.name);
    }

    pub fn check(&mut self, pod: &Pod, created_at: Timestamp) {
        let hash = pod.annotations()[names::SCHEDULING_CHECK].clone();
        let view = SchedulingCheckView { hash, created_at, ..SchedulingCheckView::default() };
        assert!(self.checks.insert(pod.name_any(), (pod.spec.clone().unwrap(), view)).is_none());
    }

    pub fn delete_check(&mut self, name: &str) {
        self.checks.remove(name);
        self.has_stale_answers &= !self.checks.is_empty();
    }

    pub fn checks(&self) -> BTreeMap<String, SchedulingCheckView> {
        self.checks.iter().map(|(name, (_, view))| (name.clone(), view.clone())).collect()
    }

    pub fn answer_checks(&mut self, claims: &BTreeMap<i32, ClaimView>) {
        let mut checks = std::mem::take(&mut self.checks);
        for (pod, view) in
            checks.values_mut().filter(|(_, view)| !view.is_scheduled && !self.is_scheduler_down)
        {
            let named =
                pod.volumes.iter().flatten().find_map(|volume| volume.persistent_volume_claim.as_ref());
            let claim = named.and_then(|named| claims.values().find(|claim| claim.name == named.claim_name));
            view.is_scheduled = self.find(&Requirements::observed(pod), claim).is_some();
            view.has_started = view.is_scheduled;
            view.problem = (!view.is_scheduled).then(|| NO_NODE.to_owned());
        }
        self.checks = checks;
    }
}
