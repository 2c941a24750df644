//! The chart's hook Jobs, which apply and delete the resources of a release's values.
//!
//! A resource belongs to its release by a label and has no owner, so no garbage collection or pruning can
//! reach it. It is deleted only by the value `remove` or by `helm uninstall`. See
//! `docs/decisions/0014-chart-resources.md`.

mod apply;
mod change;
pub(crate) mod guard;
mod rollback;
pub(crate) mod stuck_hooks;
mod uninstall;
mod wait;

pub use apply::{ApplyHook, apply};
pub use uninstall::uninstall;

use crate::context::ReconcileError;
use backon::{ConstantBuilder, Retryable};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams};
use kube::core::ApiResource;
use kube::{Api, Client, Resource, ResourceExt};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::group::Group;
use ottla_operator_core::mirror::Mirror;
use ottla_operator_core::topic::Topic;
use ottla_operator_core::user::User;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The label whose value is the name of the release.
const RELEASE_LABEL: &str = "ottla.dev/release";
/// The annotation that lists the keys of the current revision, separated by commas.
const KEYS_ANNOTATION: &str = "ottla.dev/keys";
/// New CRDs and RoleBindings take a moment to become effective.
const BACKOFF: ConstantBuilder = ConstantBuilder::new().with_delay(Duration::from_secs(1)).with_max_times(9);

/// The arguments of all hook Jobs.
#[derive(Debug, Clone, clap::Args)]
pub struct Hook {
    /// Namespace of the ConfigMap and of the resources.
    #[arg(long)]
    pub namespace: String,
    /// The ConfigMap that holds one resource as JSON in each key.
    #[arg(long)]
    pub configmap: String,
    /// The Job that runs this command.
    #[arg(long, env = "JOB_NAME")]
    pub job: Option<String>,
}

impl Hook {
    /// Reads the values without the keys that failed upgrades have left, of which one may delete a topic. Those keys
    /// are also removed from the ConfigMap, because the Job of an older chart would apply them.
    async fn values(&self, client: &Client) -> Result<ConfigMap, ReconcileError> {
        let api: Api<ConfigMap> = Api::namespaced(client.clone(), &self.namespace);
        let values = api.get(&self.configmap).await?;
        let Some(listed) = values.annotations().get(KEYS_ANNOTATION) else { return Ok(values) };
        let current: BTreeSet<&str> = listed.split(',').collect();
        let stale = values.data.iter().flat_map(BTreeMap::keys).filter(|key| !current.contains(key.as_str()));
        let removals: BTreeMap<&String, Value> = stale.map(|key| (key, Value::Null)).collect();
        if removals.is_empty() {
            return Ok(values);
        }
        let patch = json!({"metadata": {"resourceVersion": values.resource_version()}, "data": removals});
        Ok(api.patch(&self.configmap, &PatchParams::default(), &Patch::Merge(patch)).await?)
    }
}

fn kinds() -> [ApiResource; 5] {
    [
        ApiResource::erase::<Cluster>(&()),
        ApiResource::erase::<Topic>(&()),
        ApiResource::erase::<User>(&()),
        ApiResource::erase::<Group>(&()),
        ApiResource::erase::<Mirror>(&()),
    ]
}

async fn with_retries<T, F: Future<Output = anyhow::Result<T>>>(
    attempt: impl FnMut() -> F,
) -> anyhow::Result<T> {
    attempt.retry(BACKOFF).when(is_transient).await
}

fn is_transient(error: &anyhow::Error) -> bool {
    error
        .downcast_ref()
        .is_some_and(|error: &ReconcileError| !error.is_refusal() || error.reason() == "forbidden")
}

fn release_name(values: &ConfigMap) -> &str {
    values.labels().get("app.kubernetes.io/instance").map_or("", String::as_str)
}

fn belongs_to(resource: &impl Resource, values: &ConfigMap) -> bool {
    resource.labels().get(RELEASE_LABEL).is_some_and(|release| release == release_name(values))
}
