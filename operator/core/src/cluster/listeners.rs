//! The fields of a Cluster that define its client listeners.

use crate::names;
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::KubeSchema;
use ottla_types::security::SecurityProtocol;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The syntax of a host name, an IP address, or a template with `{id}`.
const HOST: &str = r"^([a-z0-9.:-]|\{id\})+$";

/// A port on which the brokers accept clients.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[x_kube(
    validation = Rule::new(
        "has(self.authentication) && has(self.authentication.type) || !has(oldSelf.authentication) || \
         !has(oldSelf.authentication.type) || oldSelf.authentication.type == 'none'"
    )
        .message("removing authentication would open the listener to everyone: set its type to none instead"),
    validation = Rule::new("has(self.networkPolicyPeers) || !has(oldSelf.networkPolicyPeers) || size(oldSelf.networkPolicyPeers) == 0")
        .message("removing networkPolicyPeers would allow any source: set an empty list instead"),
    validation = Rule::new(
        "has(self.loadBalancerSourceRanges) || !has(oldSelf.loadBalancerSourceRanges) || \
         size(oldSelf.loadBalancerSourceRanges) == 0"
    )
    .message("removing loadBalancerSourceRanges would allow any source: set an empty list instead")
)]
#[serde(rename_all = "camelCase")]
pub struct Listener {
    /// Name of the listener, which is part of the names of its Services.
    #[schemars(length(max = 11), regex(pattern = r"^[a-z][a-z0-9]*$"))]
    pub name: String,
    /// Port on the broker pods. The brokers use 9092 among themselves, and share it only with an `Internal`
    /// listener without TLS and authentication.
    #[schemars(range(min = 1024, max = 65535))]
    pub port: i32,
    /// How clients reach the listener. `Ingress`, `TLSRoute` and OpenShift's `Route` pass TLS through to the brokers.
    #[serde(default, rename = "type")]
    pub kind: ListenerType,
    /// Whether connections are encrypted.
    #[serde(default = "super::yes")]
    pub tls: bool,
    /// How the clients prove their identity. By default, they do not. A listener that is not `Internal` must name
    /// a type, which may be `none`.
    #[serde(default)]
    #[schemars(transform = crate::schema::without_default)]
    pub authentication: Authentication,
    /// Secret with `tls.crt` and `tls.key` that the listener presents instead of a managed certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub certificate_secret_name: Option<String>,
    /// Additional DNS names and IP addresses for the managed certificate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(min = 1, max = 253)))]
    pub alternative_names: Vec<String>,
    /// Host that each broker advertises, in which `{id}` stands for the broker's id. The default is the pod's
    /// DNS name, the IP address of its node, or the address of its load balancer or Route.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = HOST))]
    pub advertised_host: Option<String>,
    /// Port that each broker advertises. The default is `port`, the node port, or 443 for `Ingress`,
    /// `TLSRoute` and `Route`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub advertised_port: Option<i32>,
    /// The address to which clients connect first.
    #[serde(default)]
    pub bootstrap: BootstrapOverride,
    /// Overrides for individual brokers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["id"]))]
    pub brokers: Vec<BrokerOverride>,
    /// Annotations of the listener's Services, or of its Ingresses, TLSRoutes or Routes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub annotations: BTreeMap<String, String>,
    /// The `loadBalancerClass` of the Services, or the `ingressClassName` of the Ingresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,
    /// The `externalTrafficPolicy` of NodePort and LoadBalancer Services. `Local` preserves the addresses of
    /// clients, which ACLs and quotas can refer to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// The CIDR ranges from which the load balancers accept clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub load_balancer_source_ranges: Vec<String>,
    /// The Gateways to which the TLSRoutes attach.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub parent_refs: Vec<GatewayRef>,
    /// The sources from which the NetworkPolicy allows connections. An empty list allows any source. The default is
    /// the Cluster's namespace for a listener without a login and without `loadBalancerSourceRanges`, and otherwise
    /// any source. While the condition ClosedByDefault is false, the default is any source for all listeners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 100))]
    pub network_policy_peers: Option<Vec<NetworkPolicyPeer>>,
    /// Checks that do not apply to this listener: `CertificateNames` if its clients do not verify host names,
    /// and `RouteStatus` if its proxy writes no status.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2))]
    pub skip_checks: Vec<ListenerCheck>,
}

/// A check of a listener that can be turned off.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerCheck {
    CertificateNames,
    RouteStatus,
}

impl Listener {
    /// The listener of a Cluster that does not set `spec.listeners`.
    #[must_use]
    pub fn plaintext() -> Self {
        let authentication =
            Authentication { chosen: Some(AuthenticationType::None), ..Authentication::default() };
        Self {
            name: names::PLAINTEXT_LISTENER.to_owned(),
            port: names::KAFKA_PORT,
            authentication,
            ..Self::default()
        }
    }

    /// True if the clients of this listener connect to the inter-broker listener, in plaintext.
    #[must_use]
    pub fn shares_inter_broker_port(&self) -> bool {
        self.port == names::KAFKA_PORT
    }

    pub(crate) fn has_login(&self) -> bool {
        self.authentication.kind() != AuthenticationType::None
    }

    #[must_use]
    pub fn security_protocol(&self) -> SecurityProtocol {
        match (self.tls, self.authentication.kind().sasl_mechanisms().is_empty()) {
            (false, true) => SecurityProtocol::Plaintext,
            (true, true) => SecurityProtocol::Ssl,
            (false, false) => SecurityProtocol::SaslPlaintext,
            (true, false) => SecurityProtocol::SaslSsl,
        }
    }

    pub(crate) fn override_of(&self, broker: i32) -> Option<&BrokerOverride> {
        self.brokers.iter().find(|one| one.id == broker)
    }

    /// The host that the spec assigns to a broker, if any.
    pub(crate) fn configured_host(&self, broker: i32) -> Option<String> {
        let own = self.override_of(broker).and_then(|one| one.advertised_host.as_ref());
        own.or(self.advertised_host.as_ref()).map(|host| host.replace("{id}", &broker.to_string()))
    }

    /// The advertised port that the spec assigns to a broker, if any.
    pub(crate) fn configured_port(&self, broker: i32) -> Option<i32> {
        self.override_of(broker).and_then(|one| one.advertised_port).or(self.advertised_port)
    }
}

/// How clients reach a listener.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ListenerType {
    /// From inside the Kubernetes cluster.
    #[default]
    Internal,
    /// Through a port of the nodes for each broker.
    NodePort,
    /// Through a load balancer for each broker.
    LoadBalancer,
    /// Through an ingress controller that passes TLS through, with a host name for each broker.
    Ingress,
    /// Through a Gateway that passes TLS through, with a host name for each broker.
    #[serde(rename = "TLSRoute")]
    TlsRoute,
    /// Through an OpenShift router, with a host name for each broker.
    Route,
}

impl ListenerType {
    /// True if a proxy selects the broker by the server name (SNI) of the TLS handshake.
    #[must_use]
    pub fn is_routed(self) -> bool {
        matches!(self, Self::Ingress | Self::TlsRoute | Self::Route)
    }
}

/// The values of `Service.spec.externalTrafficPolicy`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficPolicy {
    Cluster,
    Local,
}

/// The bootstrap address of a listener.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapOverride {
    /// Host to which clients connect first. `Ingress` and `TLSRoute` require it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = HOST))]
    pub host: Option<String>,
    /// Node port of the bootstrap Service. By default, Kubernetes allocates one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port: Option<i32>,
    /// Annotations in addition to those of the listener.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub annotations: BTreeMap<String, String>,
}

/// The address of one broker on a listener.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BrokerOverride {
    /// Id of the broker.
    #[schemars(range(min = 0, max = 9999))]
    pub id: i32,
    /// Host that this broker advertises.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = HOST))]
    pub advertised_host: Option<String>,
    /// Port that this broker advertises.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub advertised_port: Option<i32>,
    /// Node port of this broker's Service. By default, Kubernetes allocates one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub node_port: Option<i32>,
    /// Annotations in addition to those of the listener.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub annotations: BTreeMap<String, String>,
}

/// A Gateway of the Gateway API.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct GatewayRef {
    /// Name of the Gateway.
    pub name: String,
    /// Namespace of the Gateway. The default is that of the Cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Name of the Gateway's listener, whose TLS mode must be `Passthrough`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub section_name: Option<String>,
}

/// How the clients of a listener authenticate.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Authentication {
    /// `tls` requires a client certificate. `scram` enables SCRAM-SHA-512 and SCRAM-SHA-256, `plain` checks
    /// SASL/PLAIN against the same credentials, and `oauth` enables OAUTHBEARER. `none` demands no login.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub chosen: Option<AuthenticationType>,
    /// For `tls`: a Secret whose `ca.crt` is trusted instead of the operator's clients CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub ca_secret_name: Option<String>,
    /// For `tls`: a Secret whose `ca.crl` has certificate revocation lists, in PEM or DER format. Brokers reload it,
    /// and close the connections of revoked certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub crl_secret_name: Option<String>,
    /// For `oauth`: how tokens are validated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oauth: Option<OAuth>,
}

impl Authentication {
    /// The type that applies.
    #[must_use]
    pub fn kind(&self) -> AuthenticationType {
        self.chosen.unwrap_or_default()
    }
}

/// The ways in which clients can authenticate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum AuthenticationType {
    #[default]
    None,
    Tls,
    Scram,
    Plain,
    OAuth,
}

impl AuthenticationType {
    /// The mechanisms that a listener of this type enables.
    #[must_use]
    pub fn sasl_mechanisms(self) -> &'static [&'static str] {
        match self {
            Self::None | Self::Tls => &[],
            Self::Scram => &["SCRAM-SHA-512", "SCRAM-SHA-256"],
            Self::Plain => &["PLAIN"],
            Self::OAuth => &["OAUTHBEARER"],
        }
    }
}

/// The validation of OAuth 2 access tokens (KIP-768).
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct OAuth {
    /// HTTPS address of the identity provider's JSON Web Key Set.
    #[schemars(length(max = 2000), regex(pattern = r"^https://[^@\s]+$"))]
    pub jwks_url: String,
    /// Required value of the claim `iss`.
    #[schemars(length(min = 1, max = 2000))]
    pub issuer: String,
    /// Required value of the claim `aud`. Commas separate alternatives.
    #[schemars(length(min = 1, max = 2000))]
    pub audience: String,
    /// Claim that holds the user name. The default is `sub`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 200))]
    pub user_name_claim: Option<String>,
    /// Secret whose `ca.crt` verifies the server of `jwksUrl`. The image contains no CAs, so either this or
    /// `useServiceAccount` is required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub ca_secret_name: Option<String>,
    /// Fetch `jwksUrl` with the token of the brokers' ServiceAccount, and trust the CA of Kubernetes. This lets
    /// clients log in with the tokens of their own ServiceAccounts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub use_service_account: bool,
}
