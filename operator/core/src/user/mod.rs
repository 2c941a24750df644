//! The `User` custom resource. Doc comments on its types become the descriptions in the CRD.
#![allow(clippy::duplicated_attributes, reason = "each printer column has a type")]

mod access;
mod status;

pub(crate) use access::literal;
pub use access::{AclRule, Quotas};
pub use status::{Managed, UserStatus};

use crate::dependent::{ClusterRef, Dependent};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use ottla_types::scram::ScramMechanism;
use ottla_types::security::Principal;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Desired state of the user.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "ottla.dev",
    version = "v1",
    kind = "User",
    plural = "users",
    shortname = "ottlauser",
    category = "ottla",
    namespaced,
    derive = "PartialEq",
    status = "UserStatus",
    doc = "A client of a Cluster, with its credentials, ACLs and quotas.",
    selectable = ".spec.clusterRef.name",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Authentication", type_ = "string", json_path = ".spec.authentication.type"),
    printcolumn(name = "Secret", type_ = "string", json_path = ".status.secretName"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Principal", type_ = "string", json_path = ".status.principal", priority = 1),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        priority = 1
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[x_kube(
    validation = Rule::new(
        "has(self.secretName) == has(oldSelf.secretName) && \
         (!has(self.secretName) || self.secretName == oldSelf.secretName)"
    )
    .message("secretName cannot be changed: create a new User")
)]
#[serde(rename_all = "camelCase")]
pub struct UserSpec {
    /// The Cluster that the user connects to. This field is immutable.
    #[x_kube(
        validation = Rule::new("self == oldSelf").message("clusterRef cannot be changed: create a new User for the other cluster")
    )]
    pub cluster_ref: ClusterRef,

    /// The SCRAM user name, or the common name of the certificate. Defaults to `metadata.name`. With
    /// `tls-external`, a value that contains `=` is the certificate's whole subject, such as `CN=app,O=shop`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub user_name: Option<String>,

    /// How the user authenticates. If not set, the operator manages only ACLs and quotas for `User:<userName>`,
    /// as is needed with OAuth.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authentication: Option<Authentication>,

    /// The operations that the user may or may not perform. The Cluster must have `spec.authorization`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 200))]
    pub acls: Vec<AclRule>,

    /// Limits that all connections of the user share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quotas: Option<Quotas>,

    /// Name of the Secret that the operator creates for clients. Defaults to `metadata.name`. This field is
    /// immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$"))]
    pub secret_name: Option<String>,

    /// Labels and annotations of the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_template: Option<SecretTemplate>,

    /// Whether the Secret also holds the CAs and the client certificate as PKCS #12 stores.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pkcs12: bool,

    /// Policy for a password that the principal already has. `Refuse`, the default, changes nothing and reports
    /// the reason `Exists`. `Adopt` replaces it, for all SCRAM mechanisms. An access key is also replaced only with
    /// `Adopt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>", extend("enum" = ["Adopt", "Refuse"]))]
    pub adoption_policy: Option<crate::topic::AdoptionPolicy>,

    /// The listener whose address the Secret holds. Defaults to the first one that accepts the user's
    /// authentication. This does not keep the user from connecting to other listeners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub listener: Option<String>,

    /// Whether the credential, ACLs, quotas and Secret that this resource manages are deleted with it.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
}

/// Metadata of a User's Secret.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretTemplate {
    /// Additional labels of the Secret.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 50))]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations of the Secret.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 50))]
    pub annotations: BTreeMap<String, String>,
}

/// How a user authenticates.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[x_kube(
    validation = Rule::new("!has(self.passwordFrom) || self.type.startsWith('scram')")
        .message("passwordFrom requires a SCRAM type")
)]
#[serde(rename_all = "camelCase")]
pub struct Authentication {
    /// `scram-sha-512` and `scram-sha-256` use a password. With `tls`, the operator issues a certificate from the
    /// cluster's clients CA and renews it. With `tls-external`, the user obtains a certificate elsewhere.
    #[serde(rename = "type")]
    pub method: Method,
    /// The key of a Secret in the same namespace that holds the password. By default, one is generated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_from: Option<SecretKeyRef>,
}

#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub enum Method {
    #[serde(rename = "scram-sha-512")]
    ScramSha512,
    #[serde(rename = "scram-sha-256")]
    ScramSha256,
    Tls,
    TlsExternal,
}

/// One value of a Secret.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct SecretKeyRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$"))]
    pub name: String,
    /// The key in the Secret's data.
    #[serde(default = "default_password_key")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

fn default_password_key() -> String {
    "password".to_owned()
}

/// Policy for everything that a User created when the resource is deleted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeletionPolicy {
    /// The user loses its access.
    #[default]
    Delete,
    /// The user keeps its access and its Secret.
    Retain,
}

impl User {
    /// The value of `spec.userName`, or else `metadata.name`.
    #[must_use]
    pub fn user_name(&self) -> &str {
        self.spec.user_name.as_deref().or(self.metadata.name.as_deref()).unwrap_or_default()
    }

    /// The value of `spec.secretName`, or else `metadata.name`.
    #[must_use]
    pub fn secret_name(&self) -> &str {
        self.spec.secret_name.as_deref().or(self.metadata.name.as_deref()).unwrap_or_default()
    }

    #[must_use]
    pub fn method(&self) -> Option<Method> {
        self.spec.authentication.as_ref().map(|authentication| authentication.method)
    }

    #[must_use]
    pub fn scram_mechanism(&self) -> Option<ScramMechanism> {
        match self.method()? {
            Method::ScramSha512 => Some(ScramMechanism::Sha512),
            Method::ScramSha256 => Some(ScramMechanism::Sha256),
            Method::Tls | Method::TlsExternal => None,
        }
    }

    #[must_use]
    pub fn password_from(&self) -> Option<&SecretKeyRef> {
        self.spec.authentication.as_ref()?.password_from.as_ref()
    }

    /// The principal under which brokers know the user.
    #[must_use]
    pub fn principal(&self) -> Principal {
        let name = self.user_name();
        match self.method() {
            Some(Method::Tls | Method::TlsExternal) if !name.contains('=') => {
                Principal::user(&format!("CN={name}"))
            }
            _ => Principal::user(name),
        }
    }
}

impl Dependent for User {
    const FINALIZER: &'static str = "ottla.dev/user";

    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |status| &status.conditions)
    }
}
