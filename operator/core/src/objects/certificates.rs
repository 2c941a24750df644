//! The objects that hold or request certificates.

use super::meta;
use crate::certificates::CA_CERTIFICATE;
use crate::cluster::{Cluster, IssuerRef};
use crate::names;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::{CustomResource, ResourceExt};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The longest common name (RFC 5280, appendix A.1).
const COMMON_NAME_CHARS: usize = 64;

/// The fields of cert-manager's Certificate that the operator sets.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(group = "cert-manager.io", version = "v1", kind = "Certificate")]
#[kube(namespaced, schema = "disabled", derive = "PartialEq")]
#[serde(default, rename_all = "camelCase")]
pub struct CertificateSpec {
    secret_name: String,
    issuer_ref: Option<IssuerRef>,
    #[serde(skip_serializing_if = "Option::is_none")]
    common_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<serde_json::Value>,
    dns_names: Vec<String>,
    ip_addresses: Vec<String>,
    usages: Vec<String>,
    private_key: serde_json::Value,
}

/// Requests the certificate of the client listeners from cert-manager.
#[must_use]
pub fn listener_certificate(cluster: &Cluster, issuer: &IssuerRef, names: &BTreeSet<String>) -> Certificate {
    let name = names::listener_tls(&cluster.name_any());
    let (ip_addresses, dns_names): (Vec<String>, _) =
        names.iter().cloned().partition(|name| name.parse::<IpAddr>().is_ok());
    // A self-signed certificate without a subject has no issuer name, which Java refuses. ACME accepts only
    // a common name that is among the DNS names.
    let common_name = dns_names
        .iter()
        .min_by_key(|name| name.len())
        .filter(|name| name.len() <= COMMON_NAME_CHARS)
        .cloned();
    let spec = CertificateSpec {
        subject: common_name.is_none().then(|| serde_json::json!({"organizations": [cluster.name_any()]})),
        common_name,
        secret_name: name.clone(),
        issuer_ref: Some(issuer.clone()),
        dns_names,
        ip_addresses,
        usages: vec!["digital signature".to_owned(), "server auth".to_owned()],
        private_key: serde_json::json!({"algorithm": "ECDSA", "encoding": "PKCS8", "rotationPolicy": "Always"}),
    };
    Certificate { metadata: meta(cluster, name), spec }
}

/// A Secret with these text values.
#[must_use]
pub fn secret(cluster: &Cluster, name: String, values: BTreeMap<&str, String>) -> Secret {
    let data = values.into_iter().map(|(key, value)| (key.to_owned(), ByteString(value.into_bytes())));
    Secret { metadata: meta(cluster, name), data: Some(data.collect()), ..Secret::default() }
}

/// The ConfigMap with the CAs that clients trust, from the bundle of each TLS listener. A bundle is empty if a
/// public CA verifies the listener. `ca.crt` has them all, and is absent if it would be empty.
#[must_use]
pub fn ca_bundle(cluster: &Cluster, by_listener: &BTreeMap<String, String>) -> ConfigMap {
    let all: String = by_listener.values().map(String::as_str).collect::<BTreeSet<_>>().into_iter().collect();
    let each = by_listener.iter().map(|(listener, bundle)| (bundle_key(listener), bundle.clone()));
    ConfigMap {
        metadata: meta(cluster, names::ca_bundle(&cluster.name_any())),
        data: Some(each.chain((!all.is_empty()).then(|| (CA_CERTIFICATE.to_owned(), all))).collect()),
        ..ConfigMap::default()
    }
}

/// The CAs that verify a listener, from the data of [`ca_bundle`]; `None` if a public CA does.
#[must_use]
pub fn listener_bundle<'a>(data: &'a BTreeMap<String, String>, listener: &str) -> Option<&'a str> {
    // Earlier releases wrote only `ca.crt`.
    let bundle = data.get(&bundle_key(listener)).or_else(|| data.get(CA_CERTIFICATE))?;
    Some(bundle.as_str()).filter(|bundle| !bundle.is_empty())
}

fn bundle_key(listener: &str) -> String {
    format!("{listener}.{CA_CERTIFICATE}")
}
