//! The fields of a Cluster that customize its Services.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Customization of the two Services. A change restarts no broker.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Services {
    /// The Service `NAME-bootstrap`, to which clients connect first.
    #[serde(default)]
    pub bootstrap: ServiceTemplate,
    /// The headless Service `NAME-brokers`, which gives each broker its DNS name.
    #[serde(default)]
    pub brokers: ServiceTemplate,
    /// `ipFamilyPolicy` of both Services. Brokers always listen on IPv4 and IPv6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
    /// `ipFamilies` of both Services. Kubernetes does not allow the first family to change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2))]
    pub ip_families: Option<Vec<IpFamily>>,
}

/// Additional metadata of a Service.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceTemplate {
    /// Additional labels. The operator's own labels take precedence.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub labels: BTreeMap<String, String>,
    /// Annotations, for example for a service mesh or for topology-aware routing.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub annotations: BTreeMap<String, String>,
}

/// The values of `Service.spec.ipFamilyPolicy`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamilyPolicy {
    SingleStack,
    PreferDualStack,
    RequireDualStack,
}

/// The values of `Service.spec.ipFamilies`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamily {
    IPv4,
    IPv6,
}
