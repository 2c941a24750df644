//! Resolves `spec.listeners` into addresses, certificate names and broker settings.
//!
//! Brokers always reach each other on port 9092. Each client listener has its own port, except that plaintext
//! clients may share 9092, as they do in a cluster without `spec.listeners`.

mod addresses;
mod inter_broker;
mod routes;
mod settings;
pub(crate) mod sources;
#[cfg(test)]
mod tests;
pub(crate) mod web;

pub(crate) use addresses::ROUTED_PORT;
pub use addresses::{Address, Host, ListenerAddresses};
pub use inter_broker::InterBroker;
pub use routes::RouteState;
pub use settings::{MountedContent, SecretMount, secret_mounts};

use crate::cluster::{Cluster, Listener, Strimzi, TlsMode};
use crate::names;
use crate::observed::Observed;
use kube::ResourceExt;

/// The listeners of a cluster in one reconciliation.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Listeners {
    /// The inter-broker listener of the pod template.
    pub inter_broker: InterBroker,
    /// The lowest mode of any broker, which determines how the operator connects.
    pub lowest_mode: TlsMode,
    /// The brokers that need an address, including those that are being drained.
    pub brokers: Vec<i32>,
    pub clients: Vec<ListenerAddresses>,
}

impl Listeners {
    #[must_use]
    pub fn resolve(observed: &Observed<'_>, brokers: Vec<i32>) -> Self {
        let inter_broker = InterBroker::next(observed);
        let listeners = observed.cluster.spec.client_listeners().iter();
        Self {
            inter_broker,
            lowest_mode: inter_broker::lowest_mode(observed).unwrap_or(inter_broker.mode),
            clients: listeners
                .map(|listener| ListenerAddresses::resolve(observed, listener, &brokers))
                .collect(),
            brokers,
        }
    }

    /// Describes the first address that Kubernetes has yet to assign.
    #[must_use]
    pub fn pending(&self, cluster: &str) -> Option<String> {
        self.clients.iter().find_map(|client| {
            let broker = client.pending.first().copied();
            let service = names::listener_service(cluster, &client.listener.name, broker);
            (broker.is_some() || client.bootstrap.is_none())
                .then(|| format!("Service {service} has no address yet"))
        })
    }
}

/// True if a cluster has nothing but the plaintext listener, so that all brokers read the same file.
#[must_use]
pub fn is_plaintext_only(cluster: &Cluster, inter_broker: InterBroker) -> bool {
    inter_broker.mode == TlsMode::Disabled
        && cluster.spec.client_listeners().iter().all(Listener::shares_inter_broker_port)
}

/// The DNS name that a pod advertises inside the Kubernetes cluster.
fn pod_host(cluster: &Cluster, broker: i32) -> String {
    let headless = advertised_host(cluster, &names::headless(&cluster.name_any()));
    format!("{}.{headless}", cluster.pod_name(broker))
}

/// The DNS name under which clients are sent to a Service.
fn advertised_host(cluster: &Cluster, service: &str) -> String {
    let host = names::service_host(service, &cluster.namespace().unwrap_or_default());
    let domain = cluster.spec.cluster_domain.as_ref().map(|domain| format!(".{domain}")).unwrap_or_default();
    format!("{host}{domain}")
}

/// The names of a cluster's brokers inside Kubernetes. The wildcard covers brokers that are added later.
#[must_use]
pub fn internal_names(cluster: &Cluster) -> Vec<String> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let domain = cluster.spec.cluster_domain.as_deref().unwrap_or("cluster.local");
    let headless = names::headless(&name);
    let mut bootstraps = vec![names::bootstrap(&name)];
    bootstraps.extend(cluster.spec.strimzi.as_ref().map(Strimzi::bootstrap_service));
    let services = [&[format!("*.{headless}"), headless][..], &bootstraps].concat();
    let hosts = services.iter().map(|service| names::service_host(service, &namespace));
    let mut all: Vec<String> = hosts.flat_map(|host| [format!("{host}.{domain}"), host]).collect();
    all.extend(bootstraps.into_iter().flat_map(|service| [format!("{service}.{namespace}"), service]));
    all
}
