//! Services and the network policy.

use super::meta;
use crate::cluster::{Cluster, Listener, ListenerType, ServiceTemplate, Strimzi, WebPort};
use crate::listeners::sources::{NAMESPACE_LABEL, Sources};
use crate::names;
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;

fn port(name: &str, number: i32) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: number,
        target_port: Some(IntOrString::String(name.to_owned())),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    }
}

/// The target is a named port, so a pod gets no traffic until it has been restarted with the listener.
pub(super) fn listener_port(listener: &Listener) -> ServicePort {
    if listener.shares_inter_broker_port() {
        port(names::KAFKA_PORT_NAME, listener.port)
    } else {
        port(&names::listener_port(&listener.name), listener.port)
    }
}

pub(super) fn common_service_spec(cluster: &Cluster) -> ServiceSpec {
    let services = &cluster.spec.services;
    ServiceSpec {
        selector: Some(names::selector(&cluster.name_any())),
        ip_family_policy: services.ip_family_policy.map(|policy| format!("{policy:?}")),
        ip_families: services
            .ip_families
            .as_ref()
            .map(|all| all.iter().map(|family| format!("{family:?}")).collect()),
        ..ServiceSpec::default()
    }
}

/// The headless Service and the bootstrap Service.
#[must_use]
pub fn services(cluster: &Cluster) -> [Service; 2] {
    let name = cluster.name_any();
    let kafka = port(names::KAFKA_PORT_NAME, names::KAFKA_PORT);
    let http = port(names::HTTP_PORT_NAME, names::HTTP_PORT);
    let listeners = cluster.spec.client_listeners().iter();
    let mut internal: Vec<ServicePort> =
        listeners.filter(|listener| listener.kind == ListenerType::Internal).map(listener_port).collect();
    let mut all = vec![kafka.clone(), http];
    all.extend(internal.iter().filter(|port| **port != kafka).cloned());
    if internal.is_empty() {
        // Kubernetes refuses a Service without a port.
        internal.push(kafka);
    }
    let services = &cluster.spec.services;
    let metadata = |name: String, template: &ServiceTemplate| {
        let mut metadata = meta(cluster, name);
        metadata.labels = metadata.labels.map(|own| template.labels.clone().into_iter().chain(own).collect());
        metadata.annotations = Some(template.annotations.clone()).filter(|all| !all.is_empty());
        metadata
    };
    let common = common_service_spec(cluster);
    let headless = Service {
        metadata: metadata(names::headless(&name), &services.brokers),
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            // Brokers must find each other before they are ready.
            publish_not_ready_addresses: Some(true),
            ports: Some(all),
            ..common.clone()
        }),
        status: None,
    };
    let bootstrap = Service {
        metadata: metadata(names::bootstrap(&name), &services.bootstrap),
        spec: Some(ServiceSpec { ports: Some(internal), ..common }),
        status: None,
    };
    [headless, bootstrap]
}

/// The bootstrap Service under Strimzi's name. `None` if it would have no port, or is the cluster's own.
#[must_use]
pub fn strimzi_bootstrap(cluster: &Cluster, strimzi: &Strimzi) -> Option<Service> {
    let internal = cluster.spec.client_listeners().iter().filter(|it| it.kind == ListenerType::Internal);
    let ports =
        Vec::from_iter(internal.map(|it| ServicePort { port: strimzi.port_of(it), ..listener_port(it) }));
    let name = strimzi.bootstrap_service();
    (!ports.is_empty() && name != names::bootstrap(&cluster.name_any())).then(|| Service {
        metadata: meta(cluster, name),
        spec: Some(ServiceSpec { ports: Some(ports), ..common_service_spec(cluster) }),
        status: None,
    })
}

/// The console's sessions and the receipt handles of SQS work on every broker, so this needs no affinity.
#[must_use]
pub fn web_service(cluster: &Cluster, web: WebPort) -> Service {
    let port =
        ServicePort { app_protocol: Some(web.scheme().to_owned()), ..port(&web.port_name(), web.number) };
    Service {
        metadata: meta(cluster, names::web_service(&cluster.name_any(), web.name)),
        spec: Some(ServiceSpec { ports: Some(vec![port]), ..common_service_spec(cluster) }),
        status: None,
    }
}

/// Allows ingress only to the listeners, the web ports and the HTTP port, each from its [`Sources`]. The brokers and
/// the operator, which runs in `operator_namespace`, always reach the inter-broker port.
#[must_use]
pub fn network_policy(cluster: &Cluster, operator_namespace: &str) -> NetworkPolicy {
    let name = cluster.name_any();
    let members = brokers_and_operator(&name, operator_namespace);
    let listeners = cluster.spec.client_listeners().iter();
    let mut rules = Vec::from_iter(listeners.map(|it| rule(it.port, Sources::of_listener(cluster, it))));
    rules.push(rule(names::KAFKA_PORT, Sources::Peers(&members)));
    rules.push(rule(names::HTTP_PORT, Sources::of_http_port(cluster)));
    if let Some(console) = &cluster.spec.console {
        rules.push(rule(names::CONSOLE_PORT, Sources::named(&console.network_policy_peers)));
    }
    rules.extend(cluster.spec.sqs.iter().map(|sqs| rule(names::SQS_PORT, Sources::of_sqs(sqs))));
    NetworkPolicy {
        metadata: meta(cluster, names::stateful_set(&name)),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(selector(&name)),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(rules),
            egress: None,
        }),
    }
}

fn rule(port: i32, sources: Sources<'_>) -> NetworkPolicyIngressRule {
    let all_pods =
        NetworkPolicyPeer { pod_selector: Some(LabelSelector::default()), ..NetworkPolicyPeer::default() };
    let from = match sources {
        Sources::Any => None,
        Sources::OwnNamespace => Some(vec![all_pods]),
        Sources::Peers(peers) => Some(peers.to_vec()),
    };
    let port = NetworkPolicyPort {
        port: Some(IntOrString::Int(port)),
        protocol: Some("TCP".to_owned()),
        end_port: None,
    };
    NetworkPolicyIngressRule { from, ports: Some(vec![port]) }
}

/// Anyone can give a pod the operator's labels, so the namespace must match too.
fn brokers_and_operator(cluster: &str, operator_namespace: &str) -> Vec<NetworkPolicyPeer> {
    let namespace = LabelSelector {
        match_labels: Some([(NAMESPACE_LABEL.to_owned(), operator_namespace.to_owned())].into()),
        match_expressions: None,
    };
    let labels = [("app.kubernetes.io/part-of", "ottla"), ("app.kubernetes.io/component", "operator")];
    let operator = LabelSelector {
        match_labels: Some(labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into()),
        match_expressions: None,
    };
    vec![
        NetworkPolicyPeer { pod_selector: Some(selector(cluster)), ..NetworkPolicyPeer::default() },
        NetworkPolicyPeer {
            pod_selector: Some(operator),
            namespace_selector: Some(namespace),
            ip_block: None,
        },
    ]
}

fn selector(cluster: &str) -> LabelSelector {
    LabelSelector { match_labels: Some(names::selector(cluster)), match_expressions: None }
}
