//! The Services, Ingresses, TLSRoutes and Routes through which clients outside Kubernetes reach each broker.
//!
//! A route is owned by its Service, so deleting the Service of a removed broker or listener deletes both.

use super::meta;
use super::network::{common_service_spec, listener_port};
use crate::cluster::{Cluster, GatewayRef, Listener, ListenerType};
use crate::names;
use crate::observed::ServiceView;
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::api::networking::v1::{
    HTTPIngressPath, HTTPIngressRuleValue, Ingress, IngressBackend, IngressRule, IngressServiceBackend,
    IngressSpec, IngressTLS, ServiceBackendPort,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{CustomResource, ResourceExt};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Enables TLS passthrough in the NGINX and HAProxy ingress controllers.
const PASSTHROUGH: [&str; 3] = [
    "nginx.ingress.kubernetes.io/ssl-passthrough",
    "ingress.kubernetes.io/ssl-passthrough",
    "haproxy.org/ssl-passthrough",
];

/// The fields of the Gateway API's TLSRoute that the operator sets.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(group = "gateway.networking.k8s.io", version = "v1", kind = "TLSRoute", root = "TlsRoute")]
#[kube(namespaced, schema = "disabled", derive = "PartialEq", status = "serde_json::Value")]
#[serde(default, rename_all = "camelCase")]
pub struct TlsRouteSpec {
    pub(crate) parent_refs: Vec<GatewayRef>,
    hostnames: Vec<String>,
    rules: Vec<serde_json::Value>,
}

/// The fields of OpenShift's Route that the operator sets.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(group = "route.openshift.io", version = "v1", kind = "Route")]
#[kube(namespaced, schema = "disabled", derive = "PartialEq", status = "serde_json::Value")]
#[serde(default)]
pub struct RouteSpec {
    /// OpenShift fills this in if it is omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    to: serde_json::Value,
    port: serde_json::Value,
    tls: serde_json::Value,
}

/// The objects of all external listeners.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct ExternalObjects {
    pub services: Vec<Service>,
    pub ingresses: Vec<Ingress>,
    pub tls_routes: Vec<TlsRoute>,
    pub routes: Vec<Route>,
}

impl ExternalObjects {
    /// The objects for these brokers. A route is included once its Service is among `existing`.
    #[must_use]
    pub fn new(cluster: &Cluster, brokers: &[i32], existing: &BTreeMap<String, ServiceView>) -> Self {
        let mut objects = Self::default();
        let listeners = cluster.spec.client_listeners().iter();
        for listener in listeners.filter(|listener| listener.kind != ListenerType::Internal) {
            let serving = brokers.iter().copied().filter(|id| !cluster.spec.is_controller_only(*id));
            for broker in serving.map(Some).chain([None]) {
                let target = Target { cluster, listener, broker };
                let owner =
                    existing.get(&target.name()).filter(|service| service.kind == Some(listener.kind));
                match (listener.kind, owner) {
                    (ListenerType::Ingress, Some(owner)) => objects.ingresses.push(target.ingress(owner)),
                    (ListenerType::TlsRoute, Some(owner)) => objects.tls_routes.push(target.tls_route(owner)),
                    (ListenerType::Route, Some(owner)) => objects.routes.push(target.route(owner)),
                    _ => {}
                }
                objects.services.push(target.service());
            }
        }
        objects
    }

    /// True if an existing Service is still needed, for a listener of the same type.
    #[must_use]
    pub fn needs(&self, name: &str, existing: &ServiceView) -> bool {
        self.services
            .iter()
            .any(|service| service.name_any() == name && listener_type(service) == existing.kind)
    }
}

/// The type of the listener for which the operator created a Service.
#[must_use]
pub fn listener_type(service: &Service) -> Option<ListenerType> {
    serde_json::from_value(service.labels().get(names::LISTENER_TYPE_LABEL)?.as_str().into()).ok()
}

/// One broker of a listener, or its bootstrap address.
struct Target<'a> {
    cluster: &'a Cluster,
    listener: &'a Listener,
    broker: Option<i32>,
}

impl Target<'_> {
    fn name(&self) -> String {
        names::listener_service(&self.cluster.name_any(), &self.listener.name, self.broker)
    }

    fn host(&self) -> String {
        let bootstrap = || self.listener.bootstrap.host.clone();
        self.broker.map_or_else(bootstrap, |broker| self.listener.configured_host(broker)).unwrap_or_default()
    }

    fn node_port(&self) -> Option<i32> {
        match self.broker {
            Some(broker) => self.listener.override_of(broker)?.node_port,
            None => self.listener.bootstrap.node_port,
        }
    }

    fn annotations(&self) -> BTreeMap<String, String> {
        let own = match self.broker {
            Some(broker) => self.listener.override_of(broker).map(|one| &one.annotations),
            None => Some(&self.listener.bootstrap.annotations),
        };
        let all = self.listener.annotations.iter().chain(own.into_iter().flatten());
        all.map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    fn service(&self) -> Service {
        let listener = self.listener;
        let mut metadata = meta(self.cluster, self.name());
        let kind = serde_json::json!(listener.kind).as_str().unwrap_or_default().to_owned();
        metadata.labels.get_or_insert_default().insert(names::LISTENER_TYPE_LABEL.to_owned(), kind.clone());
        let mut spec = ServiceSpec {
            ports: Some(vec![ServicePort { node_port: self.node_port(), ..listener_port(listener) }]),
            ..common_service_spec(self.cluster)
        };
        if let Some(broker) = self.broker {
            let pod = self.cluster.pod_name(broker);
            spec.selector
                .get_or_insert_default()
                .insert("statefulset.kubernetes.io/pod-name".to_owned(), pod);
            // A broker leads partitions before all its replicas are in sync, and while it shuts down.
            spec.publish_not_ready_addresses = Some(true);
        }
        if !listener.kind.is_routed() {
            metadata.annotations = Some(self.annotations()).filter(|all| !all.is_empty());
            spec.type_ = Some(kind);
            spec.external_traffic_policy =
                listener.external_traffic_policy.map(|policy| format!("{policy:?}"));
            spec.load_balancer_class.clone_from(&listener.class_name);
            spec.load_balancer_source_ranges =
                Some(listener.load_balancer_source_ranges.clone()).filter(|ranges| !ranges.is_empty());
        }
        Service { metadata, spec: Some(spec), status: None }
    }

    fn route_metadata(&self, service: &ServiceView) -> ObjectMeta {
        let owner = OwnerReference {
            api_version: "v1".to_owned(),
            kind: "Service".to_owned(),
            name: self.name(),
            uid: service.uid.clone(),
            ..OwnerReference::default()
        };
        ObjectMeta {
            owner_references: Some(vec![owner]),
            annotations: Some(self.annotations()),
            ..meta(self.cluster, self.name())
        }
    }

    fn ingress(&self, service: &ServiceView) -> Ingress {
        let mut metadata = self.route_metadata(service);
        for key in PASSTHROUGH {
            metadata.annotations.get_or_insert_default().entry(key.to_owned()).or_insert("true".to_owned());
        }
        let port = ServiceBackendPort { number: Some(self.listener.port), name: None };
        let backend = IngressServiceBackend { name: self.name(), port: Some(port) };
        let path = HTTPIngressPath {
            backend: IngressBackend { service: Some(backend), resource: None },
            path: Some("/".to_owned()),
            path_type: "Prefix".to_owned(),
        };
        let rule =
            IngressRule { host: Some(self.host()), http: Some(HTTPIngressRuleValue { paths: vec![path] }) };
        let spec = IngressSpec {
            ingress_class_name: self.listener.class_name.clone(),
            rules: Some(vec![rule]),
            tls: Some(vec![IngressTLS { hosts: Some(vec![self.host()]), secret_name: None }]),
            default_backend: None,
        };
        Ingress { metadata, spec: Some(spec), status: None }
    }

    fn route(&self, service: &ServiceView) -> Route {
        let spec = RouteSpec {
            host: Some(self.host()).filter(|host| !host.is_empty()),
            to: serde_json::json!({"kind": "Service", "name": self.name()}),
            port: serde_json::json!({"targetPort": listener_port(self.listener).name}),
            tls: serde_json::json!({"termination": "passthrough"}),
        };
        Route { metadata: self.route_metadata(service), spec, status: None }
    }

    fn tls_route(&self, service: &ServiceView) -> TlsRoute {
        let spec = TlsRouteSpec {
            parent_refs: self.listener.parent_refs.clone(),
            hostnames: vec![self.host()],
            rules: vec![
                serde_json::json!({"backendRefs": [{"name": self.name(), "port": self.listener.port}]}),
            ],
        };
        TlsRoute { metadata: self.route_metadata(service), spec, status: None }
    }
}
