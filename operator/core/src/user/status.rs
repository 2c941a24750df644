//! The status subresource of a User.

use super::AclRule;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use ottla_types::quota::QuotaKey;
use serde::{Deserialize, Serialize};

/// Most recently observed state of the user.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct UserStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The principal that this resource manages, as it appears in ACLs and in the audit log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    /// The Secret that holds the settings for clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,
    /// Time at which the certificate in the Secret expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_not_after: Option<Time>,
    /// Identifies the password that the brokers have, by the time at which the operator first saw it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_revision: Option<String>,
    /// Everything that this resource manages for the principal. The operator removes nothing else.
    #[serde(default, skip_serializing_if = "Managed::is_empty")]
    pub managed: Managed,
    /// Conditions of the user, of which Ready is the only one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// The entries that a User has created on the brokers.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Managed {
    /// The SCRAM mechanisms that have a credential, and `ACCESS-KEY` for the key of the SQS API.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub credentials: Vec<String>,
    /// The ACLs, grouped by resource.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acls: Vec<AclRule>,
    /// The keys of the quotas.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quotas: Vec<String>,
}

impl Managed {
    /// The entry of `credentials` for an access key.
    pub(crate) const ACCESS_KEY: &'static str = "ACCESS-KEY";

    pub(crate) fn has_access_key(&self) -> bool {
        self.credentials.iter().any(|name| name == Self::ACCESS_KEY)
    }

    pub(crate) fn has_quota(&self, key: QuotaKey) -> bool {
        self.quotas.iter().any(|name| name == key.name())
    }

    /// Adds the entries of `other`.
    pub(crate) fn merge(&mut self, other: &Self) {
        fn add<T: Clone + PartialEq>(all: &mut Vec<T>, others: &[T]) {
            let missing: Vec<T> = others.iter().filter(|other| !all.contains(other)).cloned().collect();
            all.extend(missing);
        }
        add(&mut self.credentials, &other.credentials);
        add(&mut self.acls, &other.acls);
        add(&mut self.quotas, &other.quotas);
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
