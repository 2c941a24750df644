//! Strimzi's bootstrap Service must be able to have the ports of the spec.

use super::FieldError;
use crate::cluster::{Cluster, ListenerType};
use crate::names;
use kube::ResourceExt;
use std::collections::BTreeSet;

pub(super) fn check(cluster: &Cluster) -> Option<FieldError> {
    let strimzi = cluster.spec.strimzi.as_ref().filter(|strimzi| !strimzi.bootstrap_ports.is_empty())?;
    let internal = || cluster.spec.client_listeners().iter().filter(|it| it.kind == ListenerType::Internal);
    let ports = internal().map(|listener| strimzi.port_of(listener));
    let usable: BTreeSet<i32> = ports.filter(|port| (1..=65_535).contains(port)).collect();
    let unknown = strimzi.bootstrap_ports.keys().find(|name| internal().all(|it| it.name != **name));
    let reason = if let Some(name) = unknown {
        format!("there is no Internal listener {name:?}")
    } else if usable.len() < internal().count() {
        "each listener needs its own port from 1 to 65535".to_owned()
    } else if strimzi.bootstrap_service() == names::bootstrap(&cluster.name_any()) {
        "the Cluster's own bootstrap Service has the same name, and keeps its ports".to_owned()
    } else {
        return None;
    };
    Some(FieldError { field: "spec.strimzi.bootstrapPorts".to_owned(), reason })
}
