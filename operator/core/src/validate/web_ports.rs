//! With `spec.console` or `spec.sqs`, nothing else may use its port, its listener name or its settings.

use super::FieldError;
use super::listeners::is_dns_name;
use crate::cluster::{ClusterSpec, WebPort};

pub(super) fn check(spec: &ClusterSpec) -> Vec<FieldError> {
    let hosts = spec.console.iter().flat_map(|console| &console.hosts);
    let hosts = hosts.filter(|host| !is_dns_name(host)).map(|host| FieldError {
        field: "spec.console.hosts".to_owned(),
        reason: format!("{host:?} is not a DNS name in lower case"),
    });
    hosts.chain(spec.web_ports().flat_map(|port| conflicts(spec, port))).collect()
}

fn conflicts(spec: &ClusterSpec, port: WebPort) -> Vec<FieldError> {
    let WebPort { name, number, settings, .. } = port;
    let listeners = spec.client_listeners().iter();
    let listeners = listeners.filter(|it| it.port == number || it.name == name).map(|it| FieldError {
        field: format!("spec.listeners[{}]", it.name),
        reason: format!("spec.{name} needs the name {name} and the port {number}"),
    });
    let settings = spec.config.keys().filter(|key| key.starts_with(settings)).map(|key| FieldError {
        field: format!("spec.config[{key}]"),
        reason: format!("the operator derives this from spec.{name}"),
    });
    listeners.chain(settings).collect()
}
