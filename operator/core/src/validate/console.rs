//! With `spec.console`, nothing else may use the console's port, its listener name or its settings.

use super::FieldError;
use super::listeners::is_dns_name;
use crate::cluster::ClusterSpec;
use crate::names::{CONSOLE_LISTENER, CONSOLE_PORT};

pub(super) fn check(spec: &ClusterSpec) -> Vec<FieldError> {
    let Some(console) = &spec.console else { return Vec::new() };
    let hosts = console.hosts.iter().filter(|host| !is_dns_name(host)).map(|host| FieldError {
        field: "spec.console.hosts".to_owned(),
        reason: format!("{host:?} is not a DNS name in lower case"),
    });
    let listeners = spec.client_listeners().iter();
    let listeners =
        listeners.filter(|it| it.port == CONSOLE_PORT || it.name == CONSOLE_LISTENER).map(|it| FieldError {
            field: format!("spec.listeners[{}]", it.name),
            reason: format!("spec.console needs the name {CONSOLE_LISTENER} and the port {CONSOLE_PORT}"),
        });
    let settings = spec.config.keys().filter(|key| key.starts_with("ottla.console.")).map(|key| FieldError {
        field: format!("spec.config[{key}]"),
        reason: "the operator derives this from spec.console".to_owned(),
    });
    hosts.chain(listeners).chain(settings).collect()
}
