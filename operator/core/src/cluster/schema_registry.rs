//! The fields of a Cluster that name a schema registry.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// A schema registry with Confluent's API.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SchemaRegistry {
    /// The address, such as `http://registry:8081`, or several addresses with commas between them.
    #[schemars(length(max = 2000), regex(pattern = "^https?://[^@]+$"))]
    pub url: String,
    /// A Secret with `username` and `password`, with `token`, or with `tls.crt` and `tls.key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub secret_name: Option<String>,
    /// A Secret whose `ca.crt` verifies the registry. HTTPS needs it, because the image has no CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub ca_secret_name: Option<String>,
}
