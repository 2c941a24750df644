//! The pod that asks the scheduler whether a broker's next pod would get a node. It exits at once.

use super::{StatefulSetShape, image_check};
use crate::cluster::Cluster;
use crate::observed::PodView;
use crate::pod_resources::Amounts;
use crate::scheduling::Requirements;
use crate::{names, quantity};
use k8s_openapi::api::core::v1::{
    Affinity, Container, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolumeClaimVolumeSource, Pod,
    PreferredSchedulingTerm, TopologySpreadConstraint, Volume,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelectorRequirement;
use kube::ResourceExt;
use std::collections::BTreeMap;

/// The question that one pod asks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchedulingQuestion {
    /// The name of the pod that asks.
    pub name: String,
    /// Changes with everything that outdates the answer.
    pub hash: String,
    /// The claim whose volume the node must reach. The pod names it without mounting it.
    pub claim: Option<String>,
    /// The broker cannot stay on its node, so its present resources are of no use to it.
    pub leaves_node: bool,
}

/// Builds the pod for the broker that runs in `current`.
#[must_use]
pub fn scheduling_check(
    cluster: &Cluster,
    shape: &StatefulSetShape,
    current: &PodView,
    question: &SchedulingQuestion,
) -> Pod {
    let cluster = &*cluster.for_pool(shape.pool);
    let wanted = Requirements::wanted(&cluster.spec);
    let mut pod = image_check(cluster, shape, None);
    pod.metadata.name = Some(question.name.clone());
    pod.annotations_mut().insert(names::SCHEDULING_CHECK.to_owned(), question.hash.clone());
    let labels = pod.labels_mut();
    labels.insert("app.kubernetes.io/component".to_owned(), "scheduling-check".to_owned());
    // The anti-affinity of the running broker must not keep this pod off its node.
    for selector in current.requirements.pod_anti_affinity().iter().flat_map(|term| &term.label_selector) {
        let listed = selector.match_labels.iter().flat_map(BTreeMap::keys);
        for key in listed.chain(selector.match_expressions.iter().flatten().map(|rule| &rule.key)) {
            labels.remove(key);
        }
    }
    labels.insert(names::SCHEDULING_CHECK.to_owned(), cluster.name_any());
    let mut spreads = wanted.spreads;
    for spread in &mut spreads {
        take_place_in_spread(spread, labels, current, &question.hash);
    }
    let requests = if question.leaves_node {
        wanted.resources.requests()
    } else {
        wanted.resources.increase_over(&current.requirements.resources)
    };
    let spec = pod.spec.get_or_insert_default();
    spec.topology_spread_constraints = Some(spreads);
    spec.containers = spec.containers.pop().map(|small| container(small, requests)).into_iter().collect();
    spec.affinity = Some(affinity(cluster, current));
    spec.volumes = question.claim.clone().map(|claim_name| {
        vec![Volume {
            name: names::DATA_VOLUME.to_owned(),
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource { claim_name, read_only: None }),
            ..Volume::default()
        }]
    });
    pod
}

/// Makes a constraint count the pod with `labels` instead of `current`. Services would select that pod if it had all
/// labels of a broker, so it gets the value `own` for those that it lacks, and the constraint accepts that too.
fn take_place_in_spread(
    spread: &mut TopologySpreadConstraint,
    labels: &mut BTreeMap<String, String>,
    current: &PodView,
    own: &str,
) {
    // A key such as that of the revision selects pods that do not exist yet.
    if spread.match_label_keys.take().iter().flatten().any(|key| !labels.contains_key(key)) {
        spread.label_selector = None;
    }
    let Some(selector) = &mut spread.label_selector else { return };
    let rules = selector.match_expressions.get_or_insert_default();
    for (key, value) in selector.match_labels.take().unwrap_or_default() {
        rules.push(LabelSelectorRequirement { key, operator: "In".to_owned(), values: Some(vec![value]) });
    }
    for rule in rules.iter_mut().filter(|rule| rule.operator == "In") {
        let values = rule.values.get_or_insert_default();
        if labels.get(&rule.key).is_none_or(|value| !values.contains(value)) {
            labels.insert(rule.key.clone(), own.to_owned());
            values.push(own.to_owned());
        }
    }
    rules.push(other_pods_than(current));
}

fn other_pods_than(pod: &PodView) -> LabelSelectorRequirement {
    LabelSelectorRequirement {
        key: "statefulset.kubernetes.io/pod-name".to_owned(),
        operator: "NotIn".to_owned(),
        values: Some(vec![pod.name.clone()]),
    }
}

fn container(mut small: Container, amounts: Amounts) -> Container {
    let requests: BTreeMap<String, Quantity> =
        amounts.into_iter().map(|(name, amount)| (name, Quantity(format!("{amount}m")))).collect();
    let resources = small.resources.get_or_insert_default();
    let limits = resources.limits.get_or_insert_default();
    for (name, request) in &requests {
        if limits.get(name).is_none_or(|limit| quantity::is_larger(&request.0, &limit.0)) {
            limits.insert(name.clone(), request.clone());
        }
    }
    // A full node has room for a broker that needs no more than before.
    let own = resources.requests.get_or_insert_default();
    own.values_mut().for_each(|amount| *amount = Quantity("0".to_owned()));
    own.extend(requests);
    Container {
        name: "check".to_owned(),
        command: Some(vec![names::BINARY.to_owned(), "--version".to_owned()]),
        ..small
    }
}

/// The affinity of the spec as it will apply once `current` is gone. The pod prefers the node of `current`, to
/// which the volume is already attached.
fn affinity(cluster: &Cluster, current: &PodView) -> Affinity {
    let mut affinity = cluster.spec.pod_template.affinity.clone().unwrap_or_default();
    if let Some(apart) = &mut affinity.pod_anti_affinity {
        apart.preferred_during_scheduling_ignored_during_execution = None;
        let terms = apart.required_during_scheduling_ignored_during_execution.iter_mut().flatten();
        for selector in terms.flat_map(|term| &mut term.label_selector) {
            selector.match_expressions.get_or_insert_default().extend([
                other_pods_than(current),
                LabelSelectorRequirement {
                    key: names::SCHEDULING_CHECK.to_owned(),
                    operator: "DoesNotExist".to_owned(),
                    values: None,
                },
            ]);
        }
    }
    let is_own_node = NodeSelectorRequirement {
        key: "metadata.name".to_owned(),
        operator: "In".to_owned(),
        values: Some(current.node.iter().cloned().collect()),
    };
    let preference = NodeSelectorTerm { match_fields: Some(vec![is_own_node]), match_expressions: None };
    affinity.node_affinity.get_or_insert_default().preferred_during_scheduling_ignored_during_execution =
        Some(vec![PreferredSchedulingTerm { weight: 100, preference }]);
    affinity
}
