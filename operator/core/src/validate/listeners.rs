//! Listeners must be reachable as specified, and no field may be accepted that has no effect.

use super::FieldError;
use crate::cluster::{AuthenticationType, Cluster, ClusterSpec, Listener, ListenerCheck, ListenerType};
use crate::listeners::ROUTED_PORT;
use crate::listeners::sources::is_closed_by_default;
use crate::names;
use ottla_types::security::SecurityProtocol;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub(super) fn check(spec: &ClusterSpec) -> Vec<FieldError> {
    let listeners = spec.client_listeners();
    let mut errors = Vec::new();
    let mut addresses = BTreeMap::new();
    for (index, listener) in listeners.iter().enumerate() {
        let is_taken = listeners.iter().take(index).any(|other| other.port == listener.port);
        let reasons = [
            is_taken.then(|| format!("another listener has the port {}", listener.port)),
            reserved_port(listener),
            authentication(listener),
            unused_field(listener),
            routing(listener, spec).or_else(|| shared_address(listener, spec, &mut addresses)),
            invalid_host(listener, spec),
        ];
        let field = format!("spec.listeners[{}]", listener.name);
        errors
            .extend(reasons.into_iter().flatten().map(|reason| FieldError { field: field.clone(), reason }));
    }
    errors
}

/// A forgotten field must not publish the records.
pub(super) fn check_choices(cluster: &Cluster) -> Vec<FieldError> {
    if !is_closed_by_default(cluster) {
        return Vec::new();
    }
    let outside = cluster.spec.client_listeners().iter().filter(|it| it.kind != ListenerType::Internal);
    let error = |listener: &Listener| {
        FieldError {
        field: format!("spec.listeners[{}].authentication.type", listener.name),
        reason: "a listener that is reached from outside needs a choice: scram, tls, plain or oauth, or else none \
                 with the admitted sources in networkPolicyPeers"
            .to_owned(),
    }
    };
    outside.filter(|listener| listener.authentication.chosen.is_none()).map(error).collect()
}

fn reserved_port(listener: &Listener) -> Option<String> {
    let can_share = listener.kind == ListenerType::Internal
        && listener.security_protocol() == SecurityProtocol::Plaintext
        && listener.advertised_host.is_none()
        && listener.advertised_port.is_none()
        && listener.brokers.is_empty();
    let reason = match listener.port {
        names::HTTP_PORT => "port 9644 serves metrics and health checks",
        names::KAFKA_PORT if can_share => return None,
        names::KAFKA_PORT => {
            "the brokers use port 9092 among themselves, and share it only with an Internal listener with \
             tls: false, no authentication and no advertised address; use another port, such as 9093"
        }
        _ if listener.name == names::PLAINTEXT_LISTENER => "the name plaintext is reserved for port 9092",
        _ => return None,
    };
    Some(reason.to_owned())
}

fn authentication(listener: &Listener) -> Option<String> {
    let authentication = &listener.authentication;
    let is_exposed = !listener.tls && listener.kind != ListenerType::Internal;
    let reason = match authentication.kind() {
        AuthenticationType::Tls if !listener.tls => "authentication type tls requires tls: true",
        AuthenticationType::OAuth if authentication.oauth.is_none() => {
            "authentication type oauth requires authentication.oauth"
        }
        AuthenticationType::Plain | AuthenticationType::OAuth if is_exposed => {
            "without tls: true, clients would send their credentials unencrypted from outside Kubernetes"
        }
        _ if authentication
            .oauth
            .as_ref()
            .is_some_and(|it| it.use_service_account == it.ca_secret_name.is_some()) =>
        {
            "authentication.oauth requires either caSecretName or useServiceAccount"
        }
        _ => return None,
    };
    Some(reason.to_owned())
}

fn unused_field(listener: &Listener) -> Option<String> {
    use ListenerType::{Ingress, Internal, LoadBalancer, NodePort, TlsRoute};
    let Listener { kind, tls, authentication, bootstrap, brokers, .. } = listener;
    let has_node_ports = matches!(kind, NodePort | LoadBalancer);
    let sets_node_port = bootstrap.node_port.is_some() || brokers.iter().any(|one| one.node_port.is_some());
    let sets_annotations = !listener.annotations.is_empty()
        || !bootstrap.annotations.is_empty()
        || brokers.iter().any(|one| !one.annotations.is_empty());
    let is_managed = *tls && listener.certificate_secret_name.is_none();
    let skips = |check| listener.skip_checks.contains(&check);
    let fields = [
        ("certificateSecretName", listener.certificate_secret_name.is_some(), *tls),
        ("alternativeNames", !listener.alternative_names.is_empty(), is_managed),
        (
            "authentication.caSecretName",
            authentication.ca_secret_name.is_some(),
            authentication.kind() == AuthenticationType::Tls,
        ),
        (
            "authentication.crlSecretName",
            authentication.crl_secret_name.is_some(),
            authentication.kind() == AuthenticationType::Tls,
        ),
        (
            "authentication.oauth",
            authentication.oauth.is_some(),
            authentication.kind() == AuthenticationType::OAuth,
        ),
        ("skipChecks: CertificateNames", skips(ListenerCheck::CertificateNames), *tls && !is_managed),
        ("skipChecks: RouteStatus", skips(ListenerCheck::RouteStatus), kind.is_routed()),
        ("nodePort", sets_node_port, has_node_ports),
        ("externalTrafficPolicy", listener.external_traffic_policy.is_some(), has_node_ports),
        ("annotations", sets_annotations, *kind != Internal),
        ("className", listener.class_name.is_some(), matches!(kind, LoadBalancer | Ingress)),
        ("loadBalancerSourceRanges", !listener.load_balancer_source_ranges.is_empty(), *kind == LoadBalancer),
        ("parentRefs", !listener.parent_refs.is_empty(), *kind == TlsRoute),
    ];
    let (field, ..) = fields.into_iter().find(|(_, is_set, applies)| *is_set && !applies)?;
    Some(format!("{field} has no effect with this listener's type, TLS and authentication"))
}

/// A proxy tells the brokers apart only by the server name in the TLS handshake.
fn routing(listener: &Listener, spec: &ClusterSpec) -> Option<String> {
    if !listener.kind.is_routed() {
        return None;
    }
    let hosts = spec.wanted_brokers().map(|broker| listener.configured_host(broker));
    let mut hosts: Vec<Option<String>> = hosts.chain([listener.bootstrap.host.clone()]).collect();
    // OpenShift assigns the hosts that the spec leaves open.
    hosts.retain(|host| host.is_some() || listener.kind != ListenerType::Route);
    let distinct: BTreeSet<&String> = hosts.iter().flatten().filter(|host| is_dns_name(host)).collect();
    let reason = if !listener.tls {
        "Route, Ingress and TLSRoute require tls: true"
    } else if listener.kind == ListenerType::TlsRoute && listener.parent_refs.is_empty() {
        "TLSRoute requires parentRefs"
    } else if distinct.len() < hosts.len() {
        "Route, Ingress and TLSRoute require a different DNS name for bootstrap.host and for each broker, such as \
         advertisedHost: broker-{id}.example.com"
    } else {
        return None;
    };
    Some(reason.to_owned())
}

/// Adds the addresses that the spec determines to `taken`. Each must lead to one broker and one listener.
fn shared_address(
    listener: &Listener,
    spec: &ClusterSpec,
    taken: &mut BTreeMap<(String, i32), String>,
) -> Option<String> {
    let of_broker = |broker| {
        let default = match listener.kind {
            ListenerType::NodePort => listener.override_of(broker).and_then(|one| one.node_port),
            kind => Some(if kind.is_routed() { ROUTED_PORT } else { listener.port }),
        };
        let port = listener.configured_port(broker).or(default)?;
        Some((format!("broker {broker}"), listener.configured_host(broker)?, port))
    };
    // Without a route of its own, a bootstrap address may well be that of a broker.
    let bootstrap = listener.bootstrap.host.clone().filter(|_| listener.kind.is_routed());
    let port = listener.advertised_port.unwrap_or(ROUTED_PORT);
    let bootstrap = bootstrap.map(|host| ("bootstrap.host".to_owned(), host, port));
    spec.wanted_brokers().filter_map(of_broker).chain(bootstrap).find_map(|(user, host, port)| {
        let other = taken.insert((host.clone(), port), format!("{user} of listener {}", listener.name))?;
        let remedy = "use another host, such as one with {id}, or another advertisedPort";
        Some(format!("{user} has the address {host}:{port}, as does {other}; {remedy}"))
    })
}

fn invalid_host(listener: &Listener, spec: &ClusterSpec) -> Option<String> {
    let advertised = spec.wanted_brokers().filter_map(|broker| listener.configured_host(broker));
    let alternatives = listener.alternative_names.iter().map(|name| name.strip_prefix("*.").unwrap_or(name));
    let mut hosts = advertised.chain(listener.bootstrap.host.clone()).chain(alternatives.map(str::to_owned));
    let is_address =
        |host: &str| host.parse::<IpAddr>().is_ok_and(|ip| !ip.is_unspecified() && ip.to_string() == host);
    let host = hosts.find(|host| !is_dns_name(host) && !is_address(host))?;
    Some(format!("{host:?} is neither a DNS name in lower case nor an IP address in canonical form"))
}

pub(super) fn is_dns_name(host: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
    };
    let is_numeric = |label: &str| label.bytes().all(|byte| byte.is_ascii_digit());
    host.len() <= 253 && host.split('.').all(is_label) && !host.rsplit('.').next().is_some_and(is_numeric)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// The errors of a listener `a` on port 9093 with these fields.
    fn reasons(fields: &Value) -> String {
        let mut listener = json!({"name": "a", "port": 9093});
        listener.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let first = json!({"name": "first", "port": 9099, "advertisedHost": "first{id}"});
        let spec = json!({"listeners": [first, listener]});
        check(&serde_json::from_value(spec).unwrap()).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn listeners_that_cannot_work_as_specified_are_refused() {
        let routed =
            |kind, host| json!({"type": kind, "advertisedHost": host, "bootstrap": {"host": "b.example"}});
        for (fields, expected) in [
            (json!({"port": 9099}), "another listener has the port"),
            (json!({"port": 9644}), "serves metrics"),
            (json!({"port": 9092}), "among themselves"),
            (json!({"port": 9092, "tls": false, "type": "NodePort"}), "among themselves"),
            (json!({"name": "plaintext"}), "reserved for port 9092"),
            (json!({"tls": false, "authentication": {"type": "tls"}}), "requires tls: true"),
            (json!({"authentication": {"type": "oauth"}}), "requires authentication.oauth"),
            (json!({"tls": false, "type": "NodePort", "authentication": {"type": "plain"}}), "unencrypted"),
            (json!({"authentication": {"caSecretName": "ca"}}), "caSecretName has no effect"),
            (json!({"type": "NodePort", "loadBalancerSourceRanges": ["10.0.0.0/8"]}), "Ranges has no effect"),
            (json!({"type": "Ingress"}), "a different DNS name"),
            (routed("Ingress", "same.example"), "a different DNS name"),
            (routed("TLSRoute", "b{id}.example"), "requires parentRefs"),
            (json!({"advertisedHost": "one.example"}), "as does broker 0 of listener a"),
            (json!({"type": "NodePort", "advertisedHost": "a.example", "advertisedPort": 1}), "as does"),
            (json!({"advertisedHost": "first{id}", "advertisedPort": 9099}), "of listener first"),
            (json!({"skipChecks": ["RouteStatus"]}), "RouteStatus has no effect"),
            (json!({"advertisedHost": "a..b"}), "neither a DNS name"),
            (json!({"advertisedHost": "0.0.0.0"}), "neither a DNS name"),
            (json!({"alternativeNames": ["Upper.example"]}), "neither a DNS name"),
        ] {
            assert!(reasons(&fields).contains(expected), "{fields}: {}", reasons(&fields));
        }
        for fields in [
            json!({"port": 9092, "tls": false}),
            json!({"alternativeNames": ["*.example.com", "::1"], "advertisedHost": "10.0.0.{id}"}),
            routed("Ingress", "b{id}.example"),
            json!({"type": "NodePort", "advertisedHost": "one.example"}),
        ] {
            assert_eq!(reasons(&fields), "", "{fields}");
        }
    }
}
