//! The addresses of a client listener, from the spec and from the Services that Kubernetes has set up.

use super::{internal_names, pod_host, sources};
use crate::cluster::{Listener, ListenerStatus, ListenerType};
use crate::names;
use crate::observed::{Observed, ServiceView};
use kube::ResourceExt;
use std::collections::{BTreeMap, BTreeSet};

/// The port at which ingress controllers and Gateways usually accept TLS.
pub(crate) const ROUTED_PORT: i32 = 443;
/// The number of nodes in the bootstrap address of a NodePort listener.
const BOOTSTRAP_NODES: usize = 3;

/// The host part of an [`Address`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Host {
    /// A DNS name or an IP address.
    Fixed(String),
    /// The IP address of the node on which the pod runs, which is known only after scheduling.
    Node,
}

/// An address that clients connect to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub host: Host,
    pub port: i32,
}

impl Address {
    /// Formats the address as `host:port`. A node's address is always in brackets, because the broker inserts
    /// it and it may be an IPv6 address.
    pub(super) fn advertised(&self, node_ip: &str) -> String {
        match &self.host {
            Host::Fixed(host) => join(host, self.port),
            Host::Node => format!("[{node_ip}]:{}", self.port),
        }
    }

    fn host<'a>(&'a self, node_ip: Option<&'a str>) -> Option<&'a str> {
        match &self.host {
            Host::Fixed(host) => Some(host),
            Host::Node => node_ip,
        }
    }
}

fn join(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// A client listener with the addresses that are known so far.
#[derive(Debug, Clone, PartialEq)]
pub struct ListenerAddresses {
    pub listener: Listener,
    pub bootstrap: Option<Address>,
    /// The advertised addresses by broker id.
    pub brokers: BTreeMap<i32, Address>,
    /// The brokers that have no address yet. Dedicated controllers need none.
    pub pending: Vec<i32>,
}

impl ListenerAddresses {
    pub(super) fn resolve(observed: &Observed<'_>, listener: &Listener, ids: &[i32]) -> Self {
        let advertised = |broker| {
            let (host, port) = (listener.configured_host(broker), listener.configured_port(broker));
            Some((broker, address(observed, listener, Some(broker), host, port)?))
        };
        let port = listener.advertised_port.filter(|_| listener.kind.is_routed());
        let serving = ids.iter().copied().filter(|id| !observed.cluster.spec.is_controller_only(*id));
        let brokers: BTreeMap<i32, Address> = serving.clone().filter_map(advertised).collect();
        Self {
            listener: listener.clone(),
            bootstrap: address(observed, listener, None, listener.bootstrap.host.clone(), port),
            pending: serving.filter(|id| !brokers.contains_key(id)).collect(),
            brokers,
        }
    }

    /// The names that the listener's certificate must have.
    #[must_use]
    pub fn certificate_names(&self, observed: &Observed<'_>) -> BTreeSet<String> {
        let mut names: BTreeSet<String> = self.listener.alternative_names.iter().cloned().collect();
        if self.listener.kind == ListenerType::Internal {
            names.extend(internal_names(observed.cluster));
        }
        let mut hosts = self.bootstrap_hosts(observed);
        for (&broker, address) in &self.brokers {
            let host = address.host(node_ip(observed, broker));
            hosts.extend(host.filter(|host| *host != pod_host(observed.cluster, broker)));
        }
        names.extend(hosts.into_iter().map(str::to_owned));
        names
    }

    #[must_use]
    pub fn status(&self, observed: &Observed<'_>) -> ListenerStatus {
        let port = self.bootstrap.as_ref().map_or(0, |address| address.port);
        let bootstrap: Vec<String> =
            self.bootstrap_hosts(observed).into_iter().map(|host| join(host, port)).collect();
        let brokers = self.brokers.iter().filter_map(|(&broker, address)| {
            Some(join(address.host(node_ip(observed, broker))?, address.port))
        });
        ListenerStatus {
            name: self.listener.name.clone(),
            bootstrap: (!bootstrap.is_empty()).then(|| bootstrap.join(",")),
            security_protocol: self.listener.security_protocol().name().to_owned(),
            authentication: self.listener.authentication.kind(),
            admits: sources::admitted(observed.cluster, &self.listener),
            brokers: brokers.collect(),
        }
    }

    /// Each known host and port that clients connect to, with its broker. The bootstrap addresses are first.
    pub(crate) fn endpoints<'a>(&'a self, observed: &'a Observed<'_>) -> Vec<(Option<i32>, &'a str, i32)> {
        let port = self.bootstrap.as_ref().map_or(0, |address| address.port);
        let brokers = self.brokers.iter().filter_map(|(&broker, address)| {
            Some((Some(broker), address.host(node_ip(observed, broker))?, address.port))
        });
        self.bootstrap_hosts(observed).into_iter().map(|host| (None, host, port)).chain(brokers).collect()
    }

    fn bootstrap_hosts<'a>(&'a self, observed: &'a Observed<'_>) -> BTreeSet<&'a str> {
        let Some(bootstrap) = &self.bootstrap else { return BTreeSet::new() };
        let serving = observed.pods.iter().filter(|(id, _)| !observed.cluster.spec.is_controller_only(**id));
        let nodes = serving.take(BOOTSTRAP_NODES).map(|(_, pod)| pod.node_ip.as_deref());
        nodes.chain([None]).filter_map(|node| bootstrap.host(node)).collect()
    }
}

fn node_ip<'a>(observed: &'a Observed<'_>, broker: i32) -> Option<&'a str> {
    observed.pods.get(&broker)?.node_ip.as_deref()
}

/// The address of one broker or of the bootstrap Service, in which `host` and `port` replace the defaults.
fn address(
    observed: &Observed<'_>,
    listener: &Listener,
    broker: Option<i32>,
    host: Option<String>,
    port: Option<i32>,
) -> Option<Address> {
    let (cluster, name) = (observed.cluster, observed.cluster.name_any());
    let service = || -> Option<&ServiceView> {
        let service = observed.services.get(&names::listener_service(&name, &listener.name, broker));
        service.filter(|service| service.kind == Some(listener.kind))
    };
    let (default_host, default_port) = match listener.kind {
        ListenerType::Internal => {
            let bootstrap =
                || names::service_host(&names::bootstrap(&name), &cluster.namespace().unwrap_or_default());
            let host = broker.map_or_else(bootstrap, |broker| pod_host(cluster, broker));
            (Some(Host::Fixed(host)), listener.port)
        }
        ListenerType::NodePort => (Some(Host::Node), service()?.node_port?),
        ListenerType::LoadBalancer => (service()?.load_balancer.clone().map(Host::Fixed), listener.port),
        ListenerType::Route => (service()?.load_balancer.clone().map(Host::Fixed), ROUTED_PORT),
        ListenerType::Ingress | ListenerType::TlsRoute => service().map(|_| (None, ROUTED_PORT))?,
    };
    Some(Address { host: host.map(Host::Fixed).or(default_host)?, port: port.unwrap_or(default_port) })
}
