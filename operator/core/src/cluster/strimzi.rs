//! The fields with which a Cluster takes the place of a Strimzi cluster.

use crate::topic::DeletionPolicy;
use crate::user;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Strimzi {
    /// Value of the resources' label `strimzi.io/cluster`. They are served once no Kafka of this name manages them.
    #[schemars(length(max = 47), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster: String,
    /// With `Delete`, deleting a KafkaTopic deletes its topic. So does removing Strimzi's CustomResourceDefinitions.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// With `Retain`, a deleted KafkaUser keeps its access. By default, it keeps its access only if it is deleted
    /// together with its CustomResourceDefinition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>", extend("enum" = ["Delete", "Retain"]))]
    pub user_deletion_policy: Option<user::DeletionPolicy>,
    /// Prefix of the names of new users' Secrets.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 100), regex(pattern = r"^([a-z0-9][-.a-z0-9]*)?$"))]
    pub secret_prefix: String,
    /// Ports of the Service `CLUSTER-kafka-bootstrap` by listener, where they differ from the listener's own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 10))]
    pub bootstrap_ports: BTreeMap<String, i32>,
}

impl Strimzi {
    #[must_use]
    pub fn bootstrap_service(&self) -> String {
        format!("{}-kafka-bootstrap", self.cluster)
    }

    /// The Secret from which applications take their trust store.
    #[must_use]
    pub fn ca_secret(&self) -> String {
        format!("{}-cluster-ca-cert", self.cluster)
    }

    pub(crate) fn user_policy(&self) -> user::DeletionPolicy {
        self.user_deletion_policy.unwrap_or_default()
    }

    pub(crate) fn port_of(&self, listener: &super::Listener) -> i32 {
        self.bootstrap_ports.get(&listener.name).copied().unwrap_or(listener.port)
    }
}
