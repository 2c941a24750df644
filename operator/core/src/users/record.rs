//! The record of what a User manages on the brokers: one ConfigMap for each principal, beside the Cluster.
//!
//! Unlike the User's status, it lasts as long as the volumes, and no team can write it. See
//! `docs/decisions/0050-teams-and-user-records.md`.

use crate::cluster::Cluster;
use crate::dependent::Dependent;
use crate::user::{DeletionPolicy, Managed, User, UserStatus};
use crate::{names, objects};
use aws_lc_rs::digest::{SHA256, digest};
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::ResourceExt;
use ottla_types::security::Principal;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const KEY: &str = "record.json";

/// The entries that one User manages for a principal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    /// The name of the principal, without `User:`.
    pub principal_name: String,
    /// The Kafka cluster id, which differs once a Cluster of the same name has new volumes.
    pub cluster_id: String,
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub deletion_policy: DeletionPolicy,
    pub managed: Managed,
    /// The User was deleted while the brokers were down. Its namespace may be unreadable when they return.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_orphaned: bool,
    /// The Cluster, if its volumes are deleted with it.
    #[serde(skip)]
    pub owner: Option<OwnerReference>,
}

/// A write to the ConfigMap of a record.
#[derive(Debug, Clone, PartialEq)]
pub enum RecordChange {
    Store(Record),
    Delete(Record),
}

impl Record {
    pub(super) fn new(user: &User, principal: &Principal, managed: Managed, cluster: &Cluster) -> Self {
        Self {
            principal_name: principal.name().to_owned(),
            cluster_id: cluster_id(cluster).unwrap_or_default().to_owned(),
            namespace: user.own_namespace().to_owned(),
            name: user.name_any(),
            uid: user.uid().unwrap_or_default(),
            deletion_policy: user.spec.deletion_policy,
            managed,
            is_orphaned: false,
            owner: objects::volume_owner(cluster),
        }
    }

    pub(super) fn principal(&self) -> Principal {
        Principal::user(&self.principal_name)
    }

    /// A User that was created again under the same name continues with the record.
    pub(super) fn belongs_to(&self, user: &User) -> bool {
        self.namespace == user.own_namespace() && Some(&self.name) == user.metadata.name.as_ref()
    }

    /// The name of the ConfigMap. The hash is cryptographic because teams choose its input.
    #[must_use]
    pub fn object_name(&self, cluster: &str) -> String {
        let hash = digest(&SHA256, self.principal_name.as_bytes());
        let leading = hash.as_ref().iter().take(12).fold(0, |all, byte| all << 8 | u128::from(*byte));
        format!("{cluster}-user-{leading:024x}")
    }

    #[must_use]
    pub fn to_config_map(&self, cluster: &str) -> ConfigMap {
        let metadata = ObjectMeta {
            name: Some(self.object_name(cluster)),
            labels: Some(labels(cluster).map(|(key, value)| (key.to_owned(), value.to_owned())).into()),
            owner_references: self.owner.clone().map(|owner| vec![owner]),
            ..ObjectMeta::default()
        };
        let data = [(KEY.to_owned(), serde_json::json!(self).to_string())].into();
        ConfigMap { metadata, data: Some(data), ..ConfigMap::default() }
    }

    /// Returns `None` for a damaged record, which its User then replaces, and for a copy under another name.
    #[must_use]
    pub fn from_config_map(map: &ConfigMap, cluster: &str) -> Option<Self> {
        let record: Self = serde_json::from_str(map.data.as_ref()?.get(KEY)?).ok()?;
        let owner = map.owner_references().iter().find(|owner| owner.controller == Some(true)).cloned();
        (record.object_name(cluster) == map.name_any()).then_some(Self { owner, ..record })
    }

    /// Selects the records of a Cluster.
    #[must_use]
    pub fn selector(cluster: &str) -> String {
        labels(cluster).map(|(key, value)| format!("{key}={value}")).join(",")
    }
}

fn labels(cluster: &str) -> [(&str, &str); 3] {
    [
        ("app.kubernetes.io/managed-by", names::MANAGER),
        ("app.kubernetes.io/component", "user-record"),
        (names::CLUSTER_LABEL, cluster),
    ]
}

/// The Kafka cluster id, which a Cluster must have before its Users are planned.
#[must_use]
pub fn cluster_id(cluster: &Cluster) -> Option<&str> {
    cluster.status.as_ref()?.cluster_id.as_deref()
}

/// All records of a Cluster.
#[derive(Debug, Clone, Default)]
pub struct Records {
    by_principal: BTreeMap<String, Record>,
    /// The name of the principal, by the namespace and the name of the User.
    by_user: BTreeMap<(String, String), String>,
}

impl FromIterator<Record> for Records {
    fn from_iter<I: IntoIterator<Item = Record>>(records: I) -> Self {
        let mut all = Self::default();
        for record in records {
            all.by_user
                .insert((record.namespace.clone(), record.name.clone()), record.principal_name.clone());
            all.by_principal.insert(record.principal_name.clone(), record);
        }
        all
    }
}

impl Records {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_principal.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Record> {
        self.by_principal.values()
    }

    pub(super) fn get(&self, principal: &Principal) -> Option<&Record> {
        self.by_principal.get(principal.name())
    }

    pub(super) fn of_user(&self, user: &User) -> Option<&Record> {
        self.by_principal.get(self.by_user.get(&(user.own_namespace().to_owned(), user.name_any()))?)
    }

    /// Returns `None` if `record` is stored already.
    pub(super) fn store(&self, record: Record) -> Option<RecordChange> {
        (self.by_principal.get(&record.principal_name) != Some(&record))
            .then_some(RecordChange::Store(record))
    }

    /// The status of `user`, with the principal and the entries that it really holds. In the Cluster's namespace,
    /// the stored status counts too, because earlier versions of the operator wrote no records.
    pub(super) fn status_of(&self, user: &User) -> UserStatus {
        let mut status = user.status.clone().unwrap_or_default();
        let claimed: Option<Principal> = status.principal.as_ref().and_then(|name| name.parse().ok());
        let own = self.of_user(user);
        let is_credible = claimed.is_some_and(|claimed| self.get(&claimed) == own);
        if user.is_of_team() || !is_credible {
            (status.principal, status.managed) = (None, Managed::default());
        }
        if let Some(record) = own {
            status.principal = Some(record.principal().to_string());
            status.managed.merge(&record.managed);
            // A status and a Secret from a backup agree with each other, but the brokers may have a later password.
            if user.metadata.uid.as_ref() != Some(&record.uid) {
                status.password_revision = None;
            }
        }
        status
    }
}
