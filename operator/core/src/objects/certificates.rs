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

/// The fields of cert-manager's Certificate that the operator sets.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(group = "cert-manager.io", version = "v1", kind = "Certificate")]
#[kube(namespaced, schema = "disabled", derive = "PartialEq")]
#[serde(default, rename_all = "camelCase")]
pub struct CertificateSpec {
    secret_name: String,
    issuer_ref: Option<IssuerRef>,
    dns_names: Vec<String>,
    ip_addresses: Vec<String>,
    usages: Vec<String>,
    private_key: serde_json::Value,
}

/// Requests the certificate of the client listeners from cert-manager.
#[must_use]
pub fn listener_certificate(cluster: &Cluster, issuer: &IssuerRef, names: &BTreeSet<String>) -> Certificate {
    let name = names::listener_tls(&cluster.name_any());
    let (ip_addresses, dns_names) = names.iter().cloned().partition(|name| name.parse::<IpAddr>().is_ok());
    let spec = CertificateSpec {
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

/// The ConfigMap with the CAs that clients trust. It is empty if a public CA signs all listeners'
/// certificates.
#[must_use]
pub fn ca_bundle(cluster: &Cluster, bundle: &str) -> ConfigMap {
    let data = (!bundle.is_empty()).then(|| (CA_CERTIFICATE.to_owned(), bundle.to_owned()));
    ConfigMap {
        metadata: meta(cluster, names::ca_bundle(&cluster.name_any())),
        data: Some(data.into_iter().collect()),
        ..ConfigMap::default()
    }
}
