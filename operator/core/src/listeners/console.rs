//! The host names and broker settings of `spec.console`. The console presents the brokers' own certificate.
//!
//! A Cluster without that field gets no setting, because brokers without a console refuse these keys.

use super::SecretMount;
use crate::cluster::Cluster;
use crate::config::Properties;
use crate::names;
use kube::ResourceExt;
use std::collections::BTreeSet;

/// The names under which browsers reach the console, including that of `kubectl port-forward`.
pub(crate) fn hosts(cluster: &Cluster) -> BTreeSet<String> {
    let Some(console) = &cluster.spec.console else { return BTreeSet::new() };
    let (service, namespace) = (names::console(&cluster.name_any()), cluster.namespace().unwrap_or_default());
    let domain = cluster.spec.cluster_domain.as_deref().unwrap_or("cluster.local");
    let host = names::service_host(&service, &namespace);
    let own =
        [format!("{host}.{domain}"), host, format!("{service}.{namespace}"), service, "localhost".to_owned()];
    own.into_iter().chain(console.hosts.clone()).collect()
}

pub(super) fn settings(cluster: &Cluster) -> Properties {
    let Some(console) = &cluster.spec.console else { return Properties::new() };
    [
        ("ottla.console.listener", format!(":{}", names::CONSOLE_PORT)),
        ("ottla.console.hosts", Vec::from_iter(hosts(cluster)).join(",")),
        ("ottla.console.read.only", console.read_only.to_string()),
        ("ottla.console.tls", "true".to_owned()),
        ("listener.name.console.ssl.keystore.location", SecretMount::of_brokers(cluster).path()),
    ]
    .map(|(key, value)| (key.to_owned(), value))
    .into()
}
