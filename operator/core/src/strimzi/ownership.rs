//! Decides whether a source belongs to Strimzi, to a Cluster, or to neither.

use super::CLUSTER_LABEL;
use crate::cluster::{Cluster, Strimzi};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;
use kube::core::DynamicObject;
use std::collections::BTreeMap;

/// What shows that Strimzi still manages the resources of a cluster, by their namespace and the cluster's name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Managers(BTreeMap<(String, String), String>);

impl Managers {
    pub fn add_kafka(&mut self, kafka: &DynamicObject) {
        let own = kafka.namespace().unwrap_or_default();
        let operators = &kafka.data["spec"]["entityOperator"];
        let watched = ["topicOperator", "userOperator"].map(|it| operators[it]["watchedNamespace"].as_str());
        for namespace in watched.into_iter().flatten().chain([own.as_str()]) {
            self.0.insert(
                (namespace.to_owned(), kafka.name_any()),
                format!("Kafka {own}/{}", kafka.name_any()),
            );
        }
    }

    /// The pod of an Entity Operator outlives a Kafka that was deleted with `--cascade=orphan`.
    pub fn add_pod(&mut self, pod: &ObjectMeta) {
        let cluster = pod.labels.as_ref().and_then(|labels| labels.get(CLUSTER_LABEL));
        if let (Some(namespace), Some(name), Some(cluster)) = (&pod.namespace, &pod.name, cluster) {
            self.0.entry((namespace.clone(), cluster.clone())).or_insert_with(|| format!("pod {name}"));
        }
    }

    #[must_use]
    pub fn find(&self, namespace: &str, cluster: &str) -> Option<&str> {
        self.0.get(&(namespace.to_owned(), cluster.to_owned())).map(String::as_str)
    }
}

#[derive(Debug)]
pub enum Claim<'a> {
    /// Strimzi manages the source, or no Cluster asks for it.
    Foreign,
    Served(&'a Cluster, &'a Strimzi),
    /// Several Clusters ask for it.
    Contested,
}

/// A source stays with the Cluster of its counterpart. Otherwise a Cluster in its own namespace comes first.
#[must_use]
pub fn claim<'a>(
    source: &DynamicObject,
    counterpart: Option<&DynamicObject>,
    clusters: &[&'a Cluster],
    managers: &Managers,
) -> Claim<'a> {
    let (Some(name), Some(namespace)) = (source.labels().get(CLUSTER_LABEL), source.namespace()) else {
        return Claim::Foreign;
    };
    claim_for(name, &namespace, counterpart, clusters, managers)
}

/// The claim on a source in `namespace` whose label names the Strimzi cluster `name`.
pub(super) fn claim_for<'a>(
    name: &str,
    namespace: &str,
    counterpart: Option<&DynamicObject>,
    clusters: &[&'a Cluster],
    managers: &Managers,
) -> Claim<'a> {
    let mut is_managed = managers.find(namespace, name).is_some();
    let mut candidates = Vec::new();
    for &cluster in clusters {
        let Some(strimzi) = cluster.spec.strimzi.as_ref().filter(|it| it.cluster == name) else { continue };
        let home = cluster.namespace().unwrap_or_default();
        if home == namespace || cluster.spec.teams.iter().any(|team| team.namespace == namespace) {
            is_managed |= managers.find(&home, name).is_some();
            let is_present = counterpart.is_some_and(|counterpart| refers_to(counterpart, cluster));
            candidates.push(((!is_present, home != namespace), cluster, strimzi));
        }
    }
    candidates.sort_by_key(|(rank, ..)| *rank);
    match candidates[..] {
        _ if is_managed => Claim::Foreign,
        [] => Claim::Foreign,
        [(first, ..), (second, ..), ..] if first == second => Claim::Contested,
        [(_, cluster, strimzi), ..] => Claim::Served(cluster, strimzi),
    }
}

pub(super) fn refers_to(counterpart: &DynamicObject, cluster: &Cluster) -> bool {
    let reference = &counterpart.data["spec"]["clusterRef"];
    let namespace = reference["namespace"].as_str().or(counterpart.metadata.namespace.as_deref());
    reference["name"] == cluster.name_any() && namespace == cluster.metadata.namespace.as_deref()
}
