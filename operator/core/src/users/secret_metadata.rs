//! The labels, annotations and owner of a User's Secret.

use crate::dependent::Dependent;
use crate::names;
use crate::user::{DeletionPolicy, User};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use std::collections::BTreeMap;

/// Selects the Secrets of all Users.
pub const SECRET_SELECTOR: &str =
    "app.kubernetes.io/managed-by=ottla-operator,app.kubernetes.io/component=user";
const COMPONENT: (&str, &str) = ("app.kubernetes.io/component", "user");
const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", names::MANAGER);
/// The label with the namespace of the Cluster, if that is another one.
const CLUSTER_NAMESPACE: &str = "ottla.dev/cluster-namespace";
/// The annotation that names the User of a Secret. A label's value would be too short.
const USER: &str = "ottla.dev/user";
/// The annotations that list the keys from the template, so that those that leave it are removed.
const TEMPLATE_LABELS: &str = "ottla.dev/template-labels";
const TEMPLATE_ANNOTATIONS: &str = "ottla.dev/template-annotations";
const MAX_TEMPLATE_BYTES: usize = 16_384;

/// The namespace and the name of the Cluster, if the operator created this Secret for one of its Users.
#[must_use]
pub fn cluster_of_secret(secret: &ObjectMeta) -> Option<(&str, &str)> {
    let label = |key: &str| secret.labels.as_ref()?.get(key).map(String::as_str);
    let is_ours = [COMPONENT, MANAGED_BY].iter().all(|(key, value)| label(key) == Some(value));
    label(CLUSTER_NAMESPACE)
        .or(secret.namespace.as_deref())
        .zip(label(names::CLUSTER_LABEL))
        .filter(|_| is_ours)
}

/// True also for the Secret of an earlier User of the same name.
pub(super) fn is_own(secret: &Secret, user: &User) -> bool {
    cluster_of_secret(&secret.metadata).is_some_and(|(namespace, name)| user.refers_to(namespace, name))
        && secret.annotations().get(USER) == user.metadata.name.as_ref()
}

pub(super) fn is_managed(secret: &Secret) -> bool {
    secret.labels().get(MANAGED_BY.0).is_some_and(|by| by == MANAGED_BY.1)
}

/// The API server checks the syntax when the Secret is written.
pub(super) fn check_template(user: &User) -> Result<(), String> {
    let entries = user
        .spec
        .secret_template
        .iter()
        .flat_map(|template| template.labels.iter().chain(&template.annotations));
    if entries.clone().map(|(key, value)| key.len() + value.len()).sum::<usize>() > MAX_TEMPLATE_BYTES {
        return Err(format!("at most {MAX_TEMPLATE_BYTES} bytes are allowed"));
    }
    let is_reserved = |key: &&str| key.starts_with("ottla.dev/") || [COMPONENT.0, MANAGED_BY.0].contains(key);
    entries
        .map(|(key, _)| key.as_str())
        .find(is_reserved)
        .map_or(Ok(()), |key| Err(format!("{key} is reserved for the operator")))
}

/// Labels, annotations and owners that others have added are kept.
pub(crate) fn update(secret: &mut Secret, user: &User) {
    secret.metadata.name = Some(user.secret_name().to_owned());
    secret.metadata.namespace = user.namespace();
    let template = user.spec.secret_template.clone().unwrap_or_default();
    apply_template(secret, TEMPLATE_LABELS, template.labels, ResourceExt::labels_mut);
    apply_template(secret, TEMPLATE_ANNOTATIONS, template.annotations, ResourceExt::annotations_mut);
    let labels = [COMPONENT, MANAGED_BY, (names::CLUSTER_LABEL, user.cluster_name())].into_iter();
    let labels = labels.chain(user.is_of_team().then(|| (CLUSTER_NAMESPACE, user.cluster_namespace())));
    secret.labels_mut().extend(labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
    secret.annotations_mut().insert(USER.to_owned(), user.name_any());
    let mut owners = secret.metadata.owner_references.take().unwrap_or_default();
    owners.retain(|owner| owner.kind != User::kind(&()) || owner.api_version != User::api_version(&()));
    if user.spec.deletion_policy == DeletionPolicy::Delete {
        owners.extend(user.controller_owner_ref(&()));
    }
    secret.metadata.owner_references = Some(owners).filter(|owners| !owners.is_empty());
}

fn apply_template(
    secret: &mut Secret,
    list: &str,
    wanted: BTreeMap<String, String>,
    select: fn(&mut Secret) -> &mut BTreeMap<String, String>,
) {
    for key in secret.annotations_mut().remove(list).unwrap_or_default().split(',') {
        select(secret).remove(key);
    }
    if !wanted.is_empty() {
        secret
            .annotations_mut()
            .insert(list.to_owned(), wanted.keys().cloned().collect::<Vec<_>>().join(","));
    }
    select(secret).extend(wanted);
}
