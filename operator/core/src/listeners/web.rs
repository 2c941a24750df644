//! The host names and broker settings of `spec.console` and `spec.sqs`.
//!
//! A Cluster without such a field gets none of its settings, because older brokers refuse these keys.

use super::{SecretMount, advertised_host};
use crate::cluster::{Cluster, WebPort};
use crate::config::Properties;
use crate::names;
use kube::ResourceExt;
use std::collections::BTreeSet;

/// The names under which clients reach a port, including that of `kubectl port-forward`.
pub(crate) fn hosts(cluster: &Cluster, port: WebPort) -> BTreeSet<String> {
    let service = names::web_service(&cluster.name_any(), port.name);
    let namespace = cluster.namespace().unwrap_or_default();
    let domain = cluster.spec.cluster_domain.as_deref().unwrap_or("cluster.local");
    let host = names::service_host(&service, &namespace);
    let own =
        [format!("{host}.{domain}"), host, format!("{service}.{namespace}"), service, "localhost".to_owned()];
    let console = cluster.spec.console.iter().filter(|_| port == WebPort::CONSOLE);
    own.into_iter().chain(console.flat_map(|console| console.hosts.clone())).collect()
}

/// The URL of a port's Service.
pub(crate) fn url(cluster: &Cluster, port: WebPort) -> String {
    let host = advertised_host(cluster, &names::web_service(&cluster.name_any(), port.name));
    format!("{}://{host}:{}", port.scheme(), port.number)
}

pub(crate) fn settings(cluster: &Cluster) -> Properties {
    let spec = &cluster.spec;
    let console = spec.console.iter().flat_map(|console| {
        [
            ("ottla.console.listener", format!(":{}", WebPort::CONSOLE.number)),
            ("ottla.console.hosts", Vec::from_iter(hosts(cluster, WebPort::CONSOLE)).join(",")),
            ("ottla.console.read.only", console.read_only.to_string()),
            ("ottla.console.tls", "true".to_owned()),
        ]
    });
    let sqs =
        spec.sqs_port().map(|port| ("ottla.sqs.listener", format!("{}://:{}", port.scheme(), port.number)));
    let keystores = spec.web_ports().filter(|port| port.uses_tls).map(|port| {
        (
            format!("listener.name.{}.ssl.keystore.location", port.name),
            SecretMount::of_brokers(cluster).path(),
        )
    });
    console.chain(sqs).map(|(key, value)| (key.to_owned(), value)).chain(keystores).collect()
}
