//! Decides whether the node of a broker's pod might refuse the next pod.
//!
//! These rules only raise a doubt, and may do so needlessly. The scheduler has the last word: see
//! [`crate::objects::scheduling_check`].

use crate::cluster::ClusterSpec;
use crate::launch::Launch;
use crate::pod_resources::PodResources;
use crate::{names, objects};
use k8s_openapi::api::core::v1::{
    Affinity, Container, Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm,
    PodSpec, Taint, Toleration, TopologySpreadConstraint,
};
use kube::ResourceExt;
use serde_json::json;
use std::collections::BTreeMap;

/// The taints of a node that is down. Kubernetes gives every pod a toleration for them.
const FAILURE_TAINTS: [&str; 2] = ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];

/// The demands of a broker's pod on its node.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Requirements {
    node_selector: BTreeMap<String, String>,
    affinity: Affinity,
    tolerations: Vec<Toleration>,
    priority_class: Option<String>,
    /// The topology spread constraints that can keep a pod pending.
    pub(crate) spreads: Vec<TopologySpreadConstraint>,
    pub(crate) resources: PodResources,
    pub(crate) launch: Launch,
}

impl Requirements {
    #[must_use]
    pub fn wanted(spec: &ClusterSpec) -> Self {
        let template = &spec.pod_template;
        let mut containers = template.sidecars.clone();
        containers.push(Container {
            name: names::CONTAINER.to_owned(),
            resources: Some(spec.resources.clone()),
            ..Container::default()
        });
        Self {
            node_selector: template.node_selector.clone(),
            affinity: template.affinity.clone().unwrap_or_default(),
            tolerations: template.tolerations.clone(),
            priority_class: template.priority_class_name.clone(),
            launch: Launch::wanted(template),
            spreads: required_spreads(template.topology_spread_constraints.as_deref()),
            resources: PodResources::new(&containers, &template.init_containers),
        }
    }

    #[must_use]
    pub fn observed(pod: &PodSpec) -> Self {
        Self {
            node_selector: pod.node_selector.clone().unwrap_or_default(),
            affinity: pod.affinity.clone().unwrap_or_default(),
            tolerations: pod.tolerations.clone().unwrap_or_default(),
            priority_class: pod.priority_class_name.clone(),
            launch: Launch::observed(pod),
            spreads: required_spreads(pod.topology_spread_constraints.as_deref()),
            resources: PodResources::new(&pod.containers, pod.init_containers.as_deref().unwrap_or_default()),
        }
    }

    /// Identifies the choice of nodes. It is stored on claims.
    pub(crate) fn nodes_hash(&self) -> String {
        let choice = json!([self.node_selector, self.affinity, self.tolerations]);
        objects::stable_hash(choice.to_string().as_bytes())
    }

    /// True if these requirements may exclude a node that `current` has admitted.
    pub(crate) fn chooses_other_nodes(&self, current: &Self) -> bool {
        let adds_label =
            self.node_selector.iter().any(|(key, value)| current.node_selector.get(key) != Some(value));
        let changes_affinity =
            self.node_affinity().is_some_and(|wanted| Some(wanted) != current.node_affinity());
        let adds_term = self.pod_affinity().iter().any(|term| !current.pod_affinity().contains(term))
            || self.pod_anti_affinity().iter().any(|term| !current.pod_anti_affinity().contains(term));
        let is_dropped = |toleration: &Toleration| {
            let is_automatic = toleration.key.as_deref().is_some_and(|key| FAILURE_TAINTS.contains(&key));
            !is_automatic && !self.tolerations.contains(toleration)
        };
        adds_label || changes_affinity || adds_term || current.tolerations.iter().any(is_dropped)
    }

    /// True if a pod with these requirements may find no place where one with `current` runs.
    pub(crate) fn is_stricter_than(&self, current: &Self) -> bool {
        let names_class = self.priority_class.is_some() && self.priority_class != current.priority_class;
        let adds_spread = self.spreads.iter().any(|spread| !current.spreads.contains(spread));
        let needs_more = !self.resources.increase_over(&current.resources).is_empty();
        self.chooses_other_nodes(current) || names_class || adds_spread || needs_more
    }

    /// The reason why `node` would not take a new pod, apart from its free resources and its failure.
    #[must_use]
    pub fn obstacle_on(&self, node: &Node) -> Option<String> {
        let name = node.name_any();
        let spec = node.spec.clone().unwrap_or_default();
        if spec.unschedulable == Some(true) {
            return Some(format!("node {name} is cordoned"));
        }
        if let Some(taint) = spec.taints.iter().flatten().find(|taint| self.is_repelled_by(taint)) {
            return Some(format!("node {name} has the taint {}", taint.key));
        }
        let has_labels = self.node_selector.iter().all(|(key, value)| node.labels().get(key) == Some(value));
        let matches_term = |term: &NodeSelectorTerm| {
            term.match_expressions.iter().flatten().all(|rule| surely_matches(rule, node))
        };
        let has_affinity =
            self.node_affinity().is_none_or(|any| any.node_selector_terms.iter().any(matches_term));
        (!has_labels || !has_affinity)
            .then(|| format!("the labels of node {name} do not match spec.podTemplate"))
    }

    fn is_repelled_by(&self, taint: &Taint) -> bool {
        let covers = |pattern: &Option<String>, text: &str| {
            pattern.as_deref().is_none_or(|pattern| pattern.is_empty() || pattern == text)
        };
        let tolerates = |toleration: &Toleration| {
            let has_value =
                toleration.operator.as_deref() == Some("Exists") || toleration.value == taint.value;
            has_value && covers(&toleration.key, &taint.key) && covers(&toleration.effect, &taint.effect)
        };
        taint.effect != "PreferNoSchedule"
            && !FAILURE_TAINTS.contains(&taint.key.as_str())
            && !self.tolerations.iter().any(tolerates)
    }

    fn node_affinity(&self) -> Option<&NodeSelector> {
        self.affinity.node_affinity.as_ref()?.required_during_scheduling_ignored_during_execution.as_ref()
    }

    fn pod_affinity(&self) -> &[PodAffinityTerm] {
        let all = self.affinity.pod_affinity.as_ref();
        all.and_then(|all| all.required_during_scheduling_ignored_during_execution.as_deref())
            .unwrap_or_default()
    }

    pub(crate) fn pod_anti_affinity(&self) -> &[PodAffinityTerm] {
        let all = self.affinity.pod_anti_affinity.as_ref();
        all.and_then(|all| all.required_during_scheduling_ignored_during_execution.as_deref())
            .unwrap_or_default()
    }
}

fn required_spreads(all: Option<&[TopologySpreadConstraint]>) -> Vec<TopologySpreadConstraint> {
    all.into_iter().flatten().filter(|spread| spread.when_unsatisfiable == "DoNotSchedule").cloned().collect()
}

fn surely_matches(rule: &NodeSelectorRequirement, node: &Node) -> bool {
    let label = node.labels().get(&rule.key);
    let is_listed = rule.values.iter().flatten().any(|value| Some(value) == label);
    match rule.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => label.is_some(),
        "DoesNotExist" => label.is_none(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    fn wanted(spec: Value) -> Requirements {
        Requirements::wanted(&serde_json::from_value(spec).unwrap())
    }

    #[test]
    fn only_a_stricter_template_raises_a_doubt() {
        let apart = json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "zone"}]});
        let plain = wanted(json!({}));
        let spread = |action| json!([{"topologyKey": "zone", "maxSkew": 1, "whenUnsatisfiable": action}]);
        let sidecar = json!({"name": "logs", "resources": {"requests": {"cpu": "1"}}});
        for (spec, is_stricter, is_looser) in [
            (json!({"podTemplate": {"topologySpreadConstraints": spread("DoNotSchedule")}}), true, false),
            (json!({"podTemplate": {"topologySpreadConstraints": spread("ScheduleAnyway")}}), false, false),
            (json!({"podTemplate": {"sidecars": [sidecar]}}), true, false),
            (json!({"podTemplate": {"nodeSelector": {"pool": "a"}}}), true, false),
            (json!({"podTemplate": {"affinity": {"podAntiAffinity": apart}}}), true, false),
            (json!({"podTemplate": {"priorityClassName": "high"}}), true, false),
            (json!({"podTemplate": {"tolerations": [{"key": "kafka"}]}}), false, true),
            (json!({"podTemplate": {"tolerations": [{"key": FAILURE_TAINTS[0]}]}}), false, false),
            (json!({"resources": {"requests": {"cpu": "0.1", "memory": "65536Ki"}}}), false, false),
            (json!({"resources": {"limits": {"cpu": "1", "memory": "1Gi"}}}), true, false),
        ] {
            let changed = wanted(spec.clone());
            let found = (changed.is_stricter_than(&plain), plain.is_stricter_than(&changed));
            assert_eq!(found, (is_stricter, is_looser), "{spec}");
        }
        let larger = wanted(json!({"resources": {"requests": {"cpu": "2", "memory": "1Mi"}}}));
        assert_eq!(json!(larger.resources.increase_over(&plain.resources)), json!({"cpu": 1900.0}));
    }

    #[test]
    fn a_cordon_a_taint_and_a_lost_label_are_obstacles() {
        let tolerations = json!([{"key": "kafka", "operator": "Exists"}]);
        let wanted =
            wanted(json!({"podTemplate": {"nodeSelector": {"pool": "a"}, "tolerations": tolerations}}));
        let tainted = |key| json!({"taints": [{"key": key, "effect": "NoSchedule"}]});
        for (pool, spec, expected) in [
            ("a", tainted("kafka"), None),
            ("a", tainted(FAILURE_TAINTS[1]), None),
            ("a", tainted("gpu"), Some("node n has the taint gpu")),
            ("a", json!({"unschedulable": true}), Some("node n is cordoned")),
            ("b", json!({}), Some("the labels of node n do not match spec.podTemplate")),
        ] {
            let node = json!({"metadata": {"name": "n", "labels": {"pool": pool}}, "spec": spec});
            assert_eq!(wanted.obstacle_on(&serde_json::from_value(node).unwrap()).as_deref(), expected);
        }
    }
}
