//! `ottla-operator apply`: applies the resources of the values, after a dry run of all of them.

use super::{Hook, RELEASE_LABEL, belongs_to, release_name};
use crate::context::{ReconcileError, ignore_not_found};
use anyhow::{anyhow, bail};
use backon::{ConstantBuilder, Retryable};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Api, DeleteParams, DynamicObject, ListParams, Patch, PatchParams};
use kube::core::ApiResource;
use kube::{Client, ResourceExt};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::topic::Topic;
use ottla_operator_core::user::User;
use serde_json::{Value, json};
use std::time::Duration;

/// The field manager of what the values set.
const MANAGER: &str = "ottla-values";
/// Prefix of the ConfigMap keys whose resources are to be deleted.
const REMOVE_PREFIX: &str = "remove-";
/// New CRDs and RoleBindings take a moment to become effective.
const BACKOFF: ConstantBuilder = ConstantBuilder::new().with_delay(Duration::from_secs(1)).with_max_times(9);
/// Fields of a spec that keep their value when the values omit them, because the default could remove brokers
/// or volumes.
const RETAINED_FIELDS: [&[&str]; 8] = [
    &["replicas"],
    &["image"],
    &["storage", "size"],
    &["storage", "class"],
    &["storage", "ephemeral"],
    &["partitions"],
    &["topicName"],
    &["secretName"],
];

/// Applies all resources, or none if the API server refuses one.
///
/// # Errors
/// If a resource is refused or belongs to another release, or the API server cannot be reached.
pub async fn apply(client: Client, hook: &Hook) -> anyhow::Result<()> {
    let is_transient = |error: &ReconcileError| !error.is_refusal() || error.reason() == "forbidden";
    (|| attempt(&client, hook))
        .retry(BACKOFF)
        .when(|error| error.downcast_ref().is_some_and(is_transient))
        .await
}

async fn attempt(client: &Client, hook: &Hook) -> anyhow::Result<()> {
    let values: ConfigMap = Api::namespaced(client.clone(), &hook.namespace)
        .get(&hook.configmap)
        .await
        .map_err(ReconcileError::from)?;
    let mut changes = Vec::new();
    for (key, document) in values.data.iter().flatten() {
        let resource = serde_json::from_str(document).map_err(|error| anyhow!("{key}: {error}"))?;
        changes.push(Change::prepare(client, &values, resource, key.starts_with(REMOVE_PREFIX)).await?);
    }
    // A Topic that takes over a topic must exist before its predecessor is deleted.
    changes.sort_by_key(|change| change.is_removal);
    for dry_run in [true, false] {
        for change in &changes {
            change.send(dry_run).await?;
        }
    }
    for Change { kind, resource, is_removal, .. } in &changes {
        println!("{kind} {} {}", resource.name_any(), if *is_removal { "deleted" } else { "applied" });
    }
    disown(client, &values).await?;
    Ok(delete_earlier_jobs(client, hook, &values).await?)
}

struct Change {
    api: Api<DynamicObject>,
    kind: String,
    resource: DynamicObject,
    is_removal: bool,
}

impl Change {
    async fn prepare(
        client: &Client,
        values: &ConfigMap,
        mut resource: DynamicObject,
        is_removal: bool,
    ) -> anyhow::Result<Self> {
        let (name, release) = (resource.name_any(), release_name(values));
        let Some((kind, api)) = apis(client, values)
            .into_iter()
            .find(|(kind, _)| resource.types.as_ref().is_some_and(|types| types.kind == *kind))
        else {
            bail!("{name} is not a Cluster, Topic or User");
        };
        if let Some(existing) = api.get_opt(&name).await.map_err(ReconcileError::from)? {
            if !belongs_to(&existing, values) {
                bail!(
                    "{kind} {name} exists and is not part of this release; to adopt it, label it {RELEASE_LABEL}={release}"
                );
            }
            retain_omitted(&mut resource.data["spec"], &existing.data["spec"]);
        }
        resource.labels_mut().insert(RELEASE_LABEL.to_owned(), release.to_owned());
        Ok(Self { api, kind, resource, is_removal })
    }

    async fn send(&self, dry_run: bool) -> Result<(), ReconcileError> {
        let name = self.resource.name_any();
        if self.is_removal {
            ignore_not_found(
                self.api
                    .delete(&name, &DeleteParams { dry_run, ..DeleteParams::default() })
                    .await
                    .map_err(Into::into),
            )?;
        } else {
            let params = PatchParams { dry_run, ..PatchParams::apply(MANAGER).force() };
            self.api.patch(&name, &params, &Patch::Apply(&self.resource)).await?;
        }
        Ok(())
    }
}

fn apis(client: &Client, values: &ConfigMap) -> [(String, Api<DynamicObject>); 3] {
    let namespace = values.namespace().unwrap_or_default();
    [ApiResource::erase::<Cluster>(&()), ApiResource::erase::<Topic>(&()), ApiResource::erase::<User>(&())]
        .map(|kind| (kind.kind.clone(), Api::namespaced_with(client.clone(), &namespace, &kind)))
}

/// Copies [`RETAINED_FIELDS`] and the retention settings, whose defaults could delete records, unless `spec`
/// has them.
fn retain_omitted(spec: &mut Value, existing: &Value) {
    // `log.retention.ms` would override a new `log.retention.hours`, so these count as one setting.
    let setting = |key: &str| {
        [".ms", ".minutes", ".hours"].iter().find_map(|unit| key.strip_suffix(unit)).unwrap_or(key).to_owned()
    };
    let named: Vec<String> =
        spec["config"].as_object().into_iter().flatten().map(|(key, _)| setting(key)).collect();
    for (key, value) in existing["config"].as_object().into_iter().flatten() {
        if (key.contains("retention.") || key.ends_with("cleanup.policy")) && !named.contains(&setting(key)) {
            spec["config"][key] = value.clone();
        }
    }
    for path in RETAINED_FIELDS {
        let pointer = format!("/{}", path.join("/"));
        if let (None, Some(value)) = (spec.pointer(&pointer), existing.pointer(&pointer)) {
            *path.iter().fold(&mut *spec, |parent, key| &mut parent[key]) = value.clone();
        }
    }
}

/// Replaces the owner reference of earlier charts with the label, on resources that are no longer in the
/// values.
async fn disown(client: &Client, values: &ConfigMap) -> Result<(), ReconcileError> {
    for (_, api) in apis(client, values).into_iter().filter(|(kind, _)| kind != "User") {
        for resource in api.list(&ListParams::default()).await? {
            let (ours, others): (Vec<_>, Vec<_>) = resource
                .owner_references()
                .iter()
                .partition(|owner| Some(&owner.uid) == values.metadata.uid.as_ref());
            if !ours.is_empty() {
                let labels = json!({RELEASE_LABEL: release_name(values), "app.kubernetes.io/instance": null});
                let patch = Patch::Merge(json!({"metadata": {"ownerReferences": others, "labels": labels}}));
                api.patch(&resource.name_any(), &PatchParams::default(), &patch).await?;
            }
        }
    }
    Ok(())
}

/// Jobs are named after their values. Without Helm's hooks, a finished Job would keep earlier values from
/// being restored.
async fn delete_earlier_jobs(client: &Client, hook: &Hook, values: &ConfigMap) -> Result<(), ReconcileError> {
    let Some(job) = &hook.job else { return Ok(()) };
    let earlier = ListParams::default()
        .labels(&format!("{RELEASE_LABEL}={},ottla.dev/hook=apply", release_name(values)))
        .fields(&format!("metadata.name!={job}"));
    Api::<Job>::namespaced(client.clone(), &hook.namespace)
        .delete_collection(&DeleteParams::background(), &earlier)
        .await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_values_never_shrink_a_cluster_or_its_retention() {
        let existing = json!({
            "replicas": 5, "hibernate": true, "storage": {"size": "1Ti", "class": "fast"},
            "config": {"log.retention.ms": "-1", "log.cleanup.policy": "compact", "num.partitions": "6"}
        });
        let mut spec = json!({"storage": {"size": "2Ti"}, "config": {"log.retention.hours": "1"}});
        retain_omitted(&mut spec, &existing);
        let config = json!({"log.retention.hours": "1", "log.cleanup.policy": "compact"});
        assert_eq!(
            spec,
            json!({"replicas": 5, "storage": {"size": "2Ti", "class": "fast"}, "config": config})
        );
        let mut empty = json!({});
        retain_omitted(&mut empty, &existing);
        assert_eq!(empty["config"]["log.retention.ms"], "-1");
    }
}
