//! The fields of a Cluster that expose its web console.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Exposes the web console over HTTPS.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Console {
    /// DNS names that browsers use besides those of the Service, such as the host of an Ingress. They are added
    /// to the certificate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 20), inner(length(max = 253), regex(pattern = super::DNS_SUBDOMAIN)))]
    pub hosts: Vec<String>,
    /// Refuses every change in the console, for all users.
    #[serde(default)]
    pub read_only: bool,
    /// The sources from which the NetworkPolicy allows connections. The default is any source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub network_policy_peers: Vec<NetworkPolicyPeer>,
}
