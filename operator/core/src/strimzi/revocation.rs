//! Ends the access of a deleted KafkaUser, unless it was deleted together with its definition.
//!
//! Each User records the uid of the CustomResourceDefinition under which its source was last seen. If the source is
//! gone and that definition is not, somebody has deleted the source. This needs no finalizer, which would block the
//! deletion of a namespace that takes the operator or its rights with it.

use super::deletion::{self, is_deleted};
use super::ownership::{claim_for, refers_to};
use super::{COUNTERPART_LABEL, Claim, DeletionStep, Kind, Managers, annotation};
use crate::cluster::Cluster;
use crate::{topic, user};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;
use kube::core::DynamicObject;
use serde_json::{Value, json};

/// The name of the CustomResourceDefinition of KafkaUsers.
pub const USER_DEFINITION: &str = "kafkausers.kafka.strimzi.io";
const DEFINITION_UID: &str = "ottla.dev/strimzi-definition";

/// The definition of KafkaUsers, while it is not being removed. It must be read after the KafkaUsers were listed,
/// because Kubernetes marks a definition as deleted before it deletes the resources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserDefinition {
    uid: String,
}

impl UserDefinition {
    #[must_use]
    pub fn new(metadata: &ObjectMeta) -> Option<Self> {
        metadata.uid.clone().filter(|_| metadata.deletion_timestamp.is_none()).map(|uid| Self { uid })
    }

    /// The merge patch that records this definition in the User of a listed KafkaUser, unless it is there.
    #[must_use]
    pub fn record_in(&self, user: &DynamicObject) -> Option<Value> {
        let is_due = user.labels().contains_key(COUNTERPART_LABEL) && !self.is_recorded_in(user);
        is_due.then(|| json!({"metadata": {"uid": user.uid(), "annotations": {DEFINITION_UID: self.uid}}}))
    }

    fn is_recorded_in(&self, user: &DynamicObject) -> bool {
        annotation(user, DEFINITION_UID) == Some(&self.uid)
    }

    /// The next step towards the deletion of `user`, and the claim of its Cluster, if its `source` was deleted.
    #[must_use]
    pub fn revocation<'a>(
        &self,
        user: &DynamicObject,
        source: Option<&DynamicObject>,
        clusters: &[&'a Cluster],
        managers: &Managers,
    ) -> Option<(DeletionStep, Claim<'a>)> {
        if !source.is_none_or(is_deleted) || !self.is_recorded_in(user) {
            return None;
        }
        let name = user.labels().get(COUNTERPART_LABEL)?;
        let claim = claim_for(name, &user.namespace()?, Some(user), clusters, managers);
        let Claim::Served(cluster, strimzi) = claim else { return None };
        if !refers_to(user, cluster) || strimzi.user_policy() == user::DeletionPolicy::Retain {
            return None;
        }
        Some((deletion::delete(Kind::User, user, topic::DeletionPolicy::Delete)?, claim))
    }
}
