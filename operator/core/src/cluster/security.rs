//! The fields of a Cluster that control certificates and authorization.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

const DAY_SECONDS: i64 = 86_400;

/// Controls the certificates of a cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// A cert-manager issuer for the certificate that the client listeners present. By default, the cluster
    /// CA signs it. Connections between brokers always use the cluster CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Lifetime of the certificates that the operator signs. They are renewed after two thirds of it.
    #[serde(default = "default_certificate_validity")]
    #[schemars(range(min = 60, max = 315_360_000))]
    pub certificate_validity_seconds: i64,
    /// The CA that signs the certificates of the brokers and the operator.
    #[serde(default)]
    pub cluster_ca: CaSpec,
    /// The CA that signs client certificates. Brokers never accept it from each other.
    #[serde(default)]
    pub clients_ca: CaSpec,
}

impl Default for Tls {
    fn default() -> Self {
        Self {
            issuer_ref: None,
            certificate_validity_seconds: default_certificate_validity(),
            cluster_ca: CaSpec::default(),
            clients_ca: CaSpec::default(),
        }
    }
}

const fn default_certificate_validity() -> i64 {
    365 * DAY_SECONDS
}

/// A certificate authority with which the operator signs.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CaSpec {
    /// Secret with your own CA in `tls.crt` and `tls.key`, and the CAs above it in `ca.crt`. The operator
    /// only reads it, and replaces the CA in use when its certificate changes. By default, it generates a CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub secret_name: Option<String>,
    /// Increase this number to replace the CA and its key now.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub generation: i64,
    /// Lifetime of a new CA. It is replaced after two thirds of it.
    #[serde(default = "default_ca_validity")]
    #[schemars(range(min = 3600, max = 946_080_000))]
    pub validity_seconds: i64,
    /// Time for clients to follow a replacement. The new CA is trusted for this long before it signs
    /// certificates, and the old one for this long afterwards.
    #[serde(default = "default_overlap")]
    #[schemars(range(min = 0, max = 31_536_000))]
    pub overlap_seconds: i64,
}

impl Default for CaSpec {
    fn default() -> Self {
        Self {
            secret_name: None,
            generation: 0,
            validity_seconds: default_ca_validity(),
            overlap_seconds: default_overlap(),
        }
    }
}

const fn default_ca_validity() -> i64 {
    3650 * DAY_SECONDS
}

const fn default_overlap() -> i64 {
    7 * DAY_SECONDS
}

/// An issuer of cert-manager.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// `Issuer`, which is the default, `ClusterIssuer`, or the kind of an external issuer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// API group of an external issuer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

/// Enables access control lists (ACLs).
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Authorization {
    /// Set this to false to turn ACLs off, so that every client may do everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Principals that may do everything, such as `User:admin`. The brokers and the operator are added.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(max = 1000), regex(pattern = r"^User:[^;]+$")))]
    pub super_users: Vec<String>,
    /// Whether a resource without any ACL is open to every client.
    #[serde(default)]
    pub allow_everyone_if_no_acl_found: bool,
}
