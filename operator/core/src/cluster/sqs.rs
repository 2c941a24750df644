//! The fields of a Cluster that serve its queues through the SQS API.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Serves the SQS API.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Sqs {
    /// Whether the API uses HTTPS. By default, it does if any listener has TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
    /// The sources from which the NetworkPolicy allows connections. An empty list allows any source. The default is
    /// the Cluster's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 100))]
    pub network_policy_peers: Option<Vec<NetworkPolicyPeer>>,
}
