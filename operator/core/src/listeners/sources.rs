//! Decides which sources reach each port of the brokers. The NetworkPolicy and the status both follow from this.
//!
//! A port without a login admits only the Cluster's namespace, unless the spec names other sources. A Cluster that
//! an operator without this rule has run may have clients anywhere, so its ports stay open by default.

use crate::cluster::{Cluster, ClusterStatus, Listener, Sqs};
use crate::conditions;
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt;

/// Records whether the rule applies. Unlike a new field, a condition is also stored under an older CRD.
const CLOSED_BY_DEFAULT: &str = "ClosedByDefault";
/// Kubernetes gives each namespace this label with its name.
pub(crate) const NAMESPACE_LABEL: &str = "kubernetes.io/metadata.name";

/// False if an operator without the rule has reconciled the Cluster.
pub(crate) fn is_closed_by_default(cluster: &Cluster) -> bool {
    let Some(status) = &cluster.status else { return true };
    match conditions::find(&status.conditions, CLOSED_BY_DEFAULT) {
        Some(recorded) => recorded.status == "True",
        // This operator writes these fields only together with the condition.
        None => status.default_image.is_none() && status.cluster_id.is_none(),
    }
}

/// Stores [`is_closed_by_default`] in the next status of `cluster`.
pub(crate) fn record_default(status: &mut ClusterStatus, cluster: &Cluster) {
    let is_closed = is_closed_by_default(cluster);
    let (reason, message) = if is_closed {
        (
            "OwnNamespace",
            "a port without a login admits only this namespace, unless the spec names other sources",
        )
    } else {
        (
            "CreatedEarlier",
            "a port without a login admits any source, unless the spec restricts it with a listener's \
             networkPolicyPeers or with networkPolicy.metricsPeers",
        )
    };
    let generation = cluster.metadata.generation;
    conditions::set(&mut status.conditions, CLOSED_BY_DEFAULT, is_closed, reason, message, generation);
}

/// The sources that a port admits.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Sources<'a> {
    Any,
    OwnNamespace,
    /// This list is never empty.
    Peers(&'a [NetworkPolicyPeer]),
}

impl<'a> Sources<'a> {
    pub(crate) fn of_listener(cluster: &Cluster, listener: &'a Listener) -> Self {
        match &listener.network_policy_peers {
            Some(peers) => Self::named(peers),
            // The load balancer checks these ranges, and the pods may not see the addresses of its clients.
            None if listener.has_login() || !listener.load_balancer_source_ranges.is_empty() => Self::Any,
            None => Self::without_login(cluster),
        }
    }

    pub(crate) fn of_http_port(cluster: &'a Cluster) -> Self {
        let peers = cluster.spec.network_policy.metrics_peers.as_deref();
        peers.map_or_else(|| Self::without_login(cluster), Self::named)
    }

    /// Logins in the spec do not open this port, because the brokers ask for keys only after their restart.
    pub(crate) fn of_sqs(sqs: &'a Sqs) -> Self {
        sqs.network_policy_peers.as_deref().map_or(Self::OwnNamespace, Self::named)
    }

    fn without_login(cluster: &Cluster) -> Self {
        if is_closed_by_default(cluster) { Self::OwnNamespace } else { Self::Any }
    }

    /// Some network plugins match no node against an `ipBlock`, so a list of all addresses needs a rule without peers.
    pub(crate) fn named(peers: &'a [NetworkPolicyPeer]) -> Self {
        let blocks = || peers.iter().filter_map(|peer| peer.ip_block.as_ref());
        let has = |cidr: &&str| blocks().any(|block| block.cidr == *cidr && block.except.is_none());
        if peers.is_empty() || ["0.0.0.0/0", "::/0"].iter().all(has) { Self::Any } else { Self::Peers(peers) }
    }

    /// One phrase for each source, for the status.
    pub(crate) fn describe(self, cluster: &Cluster) -> Vec<String> {
        let own = format!("namespace {}", cluster.namespace().unwrap_or_default());
        match self {
            Self::OwnNamespace if cluster.spec.network_policy.enabled => vec![own],
            Self::Peers(peers) if cluster.spec.network_policy.enabled => {
                peers.iter().map(|peer| describe_peer(peer, &own)).collect()
            }
            _ => vec!["any source".to_owned()],
        }
    }
}

/// The value of `status.listeners[].admits`.
pub(super) fn admitted(cluster: &Cluster, listener: &Listener) -> Vec<String> {
    let sources = Sources::of_listener(cluster, listener);
    let is_open = sources == Sources::Any || !cluster.spec.network_policy.enabled;
    if is_open && !listener.load_balancer_source_ranges.is_empty() {
        let ranges = listener.load_balancer_source_ranges.iter();
        let ranges = ranges.map(|range| format!("{range} through the load balancer"));
        return ranges.chain(["any source that reaches a pod or a node port".to_owned()]).collect();
    }
    let mut all = sources.describe(cluster);
    if !is_open && listener.shares_inter_broker_port() {
        all.push("the brokers and the operator".to_owned());
    }
    all
}

fn describe_peer(peer: &NetworkPolicyPeer, own_namespace: &str) -> String {
    if let Some(block) = &peer.ip_block {
        return match block.except.as_deref() {
            None | Some([]) => block.cidr.clone(),
            Some(except) => format!("{} except {}", block.cidr, except.join(", ")),
        };
    }
    let namespaces = match peer.namespace_selector.as_ref().map(requirements).as_deref() {
        None => own_namespace.to_owned(),
        Some([]) => "all namespaces".to_owned(),
        Some(all) => match (all, all[0].strip_prefix(&format!("{NAMESPACE_LABEL}="))) {
            ([_], Some(name)) => format!("namespace {name}"),
            _ => format!("namespaces with {}", all.join(", ")),
        },
    };
    match peer.pod_selector.as_ref().map(requirements).as_deref() {
        None | Some([]) => namespaces,
        Some(all) => format!("pods with {} in {namespaces}", all.join(", ")),
    }
}

fn requirements(selector: &LabelSelector) -> Vec<String> {
    let labels = selector.match_labels.iter().flatten().map(|(key, value)| format!("{key}={value}"));
    let expressions = selector.match_expressions.iter().flatten().map(|it| match &it.values {
        Some(values) => format!("{} {} ({})", it.key, it.operator, values.join(", ")),
        None => format!("{} {}", it.key, it.operator),
    });
    labels.chain(expressions).collect()
}
