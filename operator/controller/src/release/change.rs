//! One resource of a release's values, and the requests that apply or delete it.

use super::{RELEASE_LABEL, belongs_to, kinds, release_name};
use crate::context::{ReconcileError, ignore_not_found};
use anyhow::{anyhow, bail};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Api, DeleteParams, DynamicObject, Patch, PatchParams};
use kube::{Client, ResourceExt};
use ottla_operator_core::release::MANAGER;
use serde_json::{Value, json};

/// Prefix of the ConfigMap keys whose resources are to be deleted.
const REMOVE_PREFIX: &str = "remove-";

pub(super) struct Change {
    api: Api<DynamicObject>,
    pub kind: String,
    pub name: String,
    pub resource: Value,
    pub is_removal: bool,
}

impl Change {
    /// Parses the resources in the ConfigMap of a release.
    pub fn all(client: &Client, values: &ConfigMap) -> anyhow::Result<Vec<Self>> {
        let parse = |(key, document): (&String, &String)| {
            let mut resource: DynamicObject =
                serde_json::from_str(document).map_err(|error| anyhow!("{key}: {error}"))?;
            resource.labels_mut().insert(RELEASE_LABEL.to_owned(), release_name(values).to_owned());
            let (name, resource) = (resource.name_any(), json!(resource));
            let Some(kind) = kinds().into_iter().find(|kind| resource["kind"] == kind.kind) else {
                bail!("{name} is not a Cluster, Topic, User, Group or Mirror");
            };
            let api = Api::namespaced_with(client.clone(), &values.namespace().unwrap_or_default(), &kind);
            Ok(Self { api, kind: kind.kind, name, resource, is_removal: key.starts_with(REMOVE_PREFIX) })
        };
        values.data.iter().flatten().map(parse).collect()
    }

    /// Reads the resource from the API server, and fails if it is not part of the release.
    pub async fn existing(&self, values: &ConfigMap) -> anyhow::Result<Option<Value>> {
        let existing = self.api.get_opt(&self.name).await.map_err(ReconcileError::from)?;
        if existing.as_ref().is_some_and(|existing| !belongs_to(existing, values)) {
            let release = release_name(values);
            bail!(
                "{self} exists and is not part of this release; to adopt it, label it {RELEASE_LABEL}={release}"
            );
        }
        Ok(existing.map(|existing| json!(existing)))
    }

    /// Returns the resulting spec, which is null after a deletion.
    pub async fn send(&self, dry_run: bool) -> Result<Value, ReconcileError> {
        if self.is_removal {
            let params = DeleteParams { dry_run, ..DeleteParams::default() };
            ignore_not_found(self.api.delete(&self.name, &params).await.map_err(Into::into))?;
            return Ok(Value::Null);
        }
        let params = PatchParams { dry_run, ..PatchParams::apply(MANAGER).force() };
        Ok(self.api.patch(&self.name, &params, &Patch::Apply(&self.resource)).await?.data["spec"].take())
    }
}

impl std::fmt::Display for Change {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} {}", self.kind, self.name)
    }
}
