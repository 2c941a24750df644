//! The fields of a Cluster that name its bucket.

use super::{Cluster, ClusterSpec, Restore};
use kube::KubeSchema;
use ottla_types::tier::BucketUrl;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The bucket of the backup, and of the topics with `remote.storage.enable`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct TieredStorage {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER@ACCOUNT/PREFIX`.
    #[schemars(length(max = 1000))]
    pub url: String,
    /// The previous `url`, which confirms a change while topics use the bucket. The operator copies no objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1000))]
    pub previous_url: Option<String>,
    /// The address of a server other than the cloud's own, such as `https://minio.example.com:9000`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1000))]
    pub endpoint: Option<String>,
    /// The region of an S3 bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 255))]
    pub region: Option<String>,
    /// Allows an `endpoint` without TLS.
    #[serde(default)]
    pub allow_http: bool,
    /// A Secret whose keys are named like the cloud's variables, such as `AWS_ACCESS_KEY_ID` and
    /// `AWS_SECRET_ACCESS_KEY`. Without it, the brokers use workload identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub secret_name: Option<String>,
    /// A Secret whose `ca.crt` verifies the endpoint. The public CAs are built in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub ca_secret_name: Option<String>,
    /// Annotations of the ServiceAccount `NAME-broker` for workload identity, such as `eks.amazonaws.com/role-arn`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub service_account_annotations: BTreeMap<String, String>,
    /// Restores a new Cluster from the bucket. No topic can be created until that has finished. Adding or removing
    /// this field causes a rolling restart, but a change within it needs none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,
}

/// The bucket that the brokers use.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct TieredStorageStatus {
    /// The last URL with which all brokers have run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Whether the brokers create no topics until a restore has finished.
    #[serde(default)]
    pub awaits_restore: bool,
}

impl ClusterSpec {
    #[must_use]
    pub fn restore(&self) -> Option<&Restore> {
        self.tiered_storage.as_ref()?.restore.as_ref()
    }
}

impl Cluster {
    /// True while Topics, Users, Groups and Mirrors must wait, because a restore would overwrite their work.
    #[must_use]
    pub fn awaits_restore(&self) -> bool {
        self.spec.restore().is_some()
            && self.status.as_ref().is_none_or(|status| match &status.tiered_storage {
                Some(tier) => tier.awaits_restore,
                None => status.cluster_id.is_none(),
            })
    }

    /// The URL in use, if the spec removes or changes it without a confirmation.
    #[must_use]
    pub fn abandoned_bucket(&self) -> Option<&str> {
        let current = self.status.as_ref()?.tiered_storage.as_ref()?.url.as_deref()?;
        let mut named =
            self.spec.tiered_storage.iter().flat_map(|tier| tier.previous_url.iter().chain([&tier.url]));
        let is_named = named.any(|url| BucketUrl::parse(url) == BucketUrl::parse(current));
        (!is_named).then_some(current)
    }
}
