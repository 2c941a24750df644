//! Takes over the Secrets that Strimzi has created, with their passwords.

use super::{CLUSTER_LABEL, COUNTERPART_LABEL, GROUP, Kind};
use crate::certificates::CA_CERTIFICATE;
use crate::cluster::{Cluster, Strimzi};
use crate::user::User;
use crate::users::{cluster_of_secret, pkcs12, secret_metadata};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::core::DynamicObject;

/// The name of the Secret that an admitted User has not been able to write.
#[must_use]
pub fn awaited_secret(user: &DynamicObject) -> Option<&str> {
    let status = &user.data["status"];
    user.data["spec"]["secretName"]
        .as_str()
        .filter(|_| status["principal"].is_string() && status["secretName"].is_null())
}

/// Hands a Secret to `user` if Strimzi has created it for the source. It then outlives Strimzi's definitions.
#[must_use]
pub fn adopt_user_secret(mut secret: Secret, user: &DynamicObject) -> Option<Secret> {
    let name = user.name_any();
    let label = |key: &str| secret.labels().get(key).map(String::as_str);
    let is_owned = secret
        .owner_references()
        .iter()
        .any(|owner| owner.kind == Kind::User.of_source() && owner.name == name);
    // A backup tool or an administrator may have removed the owner, or created the Secret in advance.
    let is_labelled = label("strimzi.io/kind") == Some(Kind::User.of_source())
        && label(crate::names::INSTANCE_LABEL).is_none_or(|instance| instance == name)
        && secret.labels().get(CLUSTER_LABEL) == user.labels().get(COUNTERPART_LABEL);
    if !(is_owned || is_labelled) || cluster_of_secret(&secret.metadata).is_some() {
        return None;
    }
    let user: User = serde_json::from_value(serde_json::json!(user)).ok()?;
    release(&mut secret);
    secret_metadata::update(&mut secret, &user);
    Some(secret)
}

/// Strimzi copies the labels of a resource to its Secrets. Without an owner, Argo CD would prune a Secret that has its
/// labels, and a User Operator deletes one that has Strimzi's.
fn release(secret: &mut Secret) {
    secret.owner_references_mut().retain(|owner| !owner.api_version.starts_with(GROUP));
    secret.labels_mut().retain(|key, value| ottla_strimzi::foreign_label(key, value).is_none());
}

/// The Secret `CLUSTER-cluster-ca-cert` with `bundle`, unless `existing` already has that.
///
/// # Errors
/// If the Secret belongs to another application.
pub fn ca_secret(
    cluster: &Cluster,
    strimzi: &Strimzi,
    existing: Option<&Secret>,
    bundle: &str,
) -> Result<Option<Secret>, String> {
    let mut secret = existing.cloned().unwrap_or_default();
    let has_label = |key| secret.labels().get(key) == Some(&strimzi.cluster);
    if existing.is_some() && !has_label(CLUSTER_LABEL) && !has_label(COUNTERPART_LABEL) {
        return Err(format!(
            "Secret {} lacks the label {CLUSTER_LABEL}={}",
            strimzi.ca_secret(),
            strimzi.cluster
        ));
    }
    if !has_label(COUNTERPART_LABEL) {
        release(&mut secret);
    }
    secret.metadata.name = Some(strimzi.ca_secret());
    secret.metadata.namespace = cluster.namespace();
    secret.labels_mut().insert(COUNTERPART_LABEL.to_owned(), strimzi.cluster.clone());
    secret.data.get_or_insert_default().insert(CA_CERTIFICATE.to_owned(), ByteString(bundle.into()));
    pkcs12::add_stores(&mut secret, existing)
        .map_err(|error| format!("cannot create a PKCS #12 store: {error}"))?;
    Ok((existing != Some(&secret)).then_some(secret))
}
