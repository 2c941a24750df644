//! `ottla-operator remove`: deletes the resources of a release during `helm uninstall`, and waits for the
//! brokers to stop.
//!
//! Helm deletes all objects of a release at once, including the operator. This hook runs earlier, while the
//! operator can still remove its finalizers and permit all brokers to stop. Every wait is bounded, and the
//! hook removes any finalizer that the operator does not remove in time.

use super::{Hook, belongs_to};
use crate::context::{Object, ReconcileError, ignore_not_found};
use crate::dependents::{finalizers_patch, lenient, list, read_cluster};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::{Api, DeleteParams, ListParams, PatchParams};
use kube::{Client, ResourceExt};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::group::Group;
use ottla_operator_core::mirror::Mirror;
use ottla_operator_core::names;
use ottla_operator_core::topic::Topic;
use ottla_operator_core::user::User;
use std::time::Duration;
use tokio::time::Instant;

/// The time that the operator gets to remove the finalizers of Topics, Users, Groups and Mirrors.
const FINALIZER_TIMEOUT: Duration = Duration::from_secs(15);
/// The hook succeeds after this time even if brokers are still terminating.
const UNINSTALL_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Deletes the release's Clusters and then its other resources. In this order, `deletionPolicy: Delete`
/// deletes no records.
///
/// # Errors
/// If the API server is unreachable or refuses a request.
pub async fn uninstall(client: Client, hook: &Hook) -> anyhow::Result<()> {
    if !is_started_by_helm(&client, hook).await? {
        println!("nothing is deleted: this Job was not created by helm uninstall");
        return Ok(());
    }
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), &hook.namespace);
    let Some(values) = maps.get_opt(&hook.configmap).await? else {
        println!("nothing is deleted: there is no ConfigMap {}", hook.configmap);
        return Ok(());
    };
    let clusters: Api<Cluster> = Api::namespaced(client.clone(), &hook.namespace);
    let topics: Api<Topic> = Api::namespaced(client.clone(), &hook.namespace);
    let users: Api<User> = Api::namespaced(client.clone(), &hook.namespace);
    let groups: Api<Group> = Api::namespaced(client.clone(), &hook.namespace);
    let mirrors: Api<Mirror> = Api::namespaced(client.clone(), &hook.namespace);
    let pods: Api<Pod> = Api::namespaced(client, &hook.namespace);
    let names = delete(&clusters, &values).await?;
    delete(&topics, &values).await?;
    delete(&users, &values).await?;
    delete(&groups, &values).await?;
    delete(&mirrors, &values).await?;

    let started = Instant::now();
    let removal = Removal { values: &values, names: &names, started };
    loop {
        let held = removal.count_held(&topics).await?
            + removal.count_held(&users).await?
            + removal.count_held(&groups).await?
            + removal.count_held(&mirrors).await?;
        let mut running = 0;
        for name in &names {
            running +=
                pods.list(&ListParams::default().labels(&names::selector_text(name))).await?.items.len();
        }
        if held == 0 && running == 0 || started.elapsed() > UNINSTALL_TIMEOUT {
            println!("{held} finalizers and {running} brokers left after {:.1?}", started.elapsed());
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Helm creates a `pre-delete` hook only when it uninstalls. Tools that apply rendered manifests create it
/// every time.
async fn is_started_by_helm(client: &Client, hook: &Hook) -> Result<bool, ReconcileError> {
    let Some(name) = &hook.job else { return Ok(false) };
    let job = Api::<Job>::namespaced(client.clone(), &hook.namespace).get(name).await?;
    let is_helm = |manager: &str| {
        let program = manager.trim_end_matches(".exe").trim_end_matches(char::is_numeric);
        matches!(program, "helm" | "helm-controller") || program.starts_with("terraform-provider-helm")
    };
    Ok(job.managed_fields().iter().filter_map(|entry| entry.manager.as_deref()).any(is_helm))
}

/// Deletes the release's resources of one kind and returns their names.
async fn delete<K: Object>(api: &Api<K>, values: &ConfigMap) -> Result<Vec<String>, ReconcileError> {
    let mut names = Vec::new();
    for resource in list(api).await?.iter().filter(|resource| belongs_to(*resource, values)) {
        let name = resource.name_any();
        if ignore_not_found(
            lenient(api).delete(&name, &DeleteParams::default()).await.map_err(ReconcileError::from),
        )?
        .is_some()
        {
            println!("{name} deleted");
        }
        names.push(name);
    }
    Ok(names)
}

/// The wait for the operator to remove its finalizers.
struct Removal<'a> {
    values: &'a ConfigMap,
    /// The Clusters that were deleted.
    names: &'a [String],
    started: Instant,
}

impl Removal<'_> {
    /// Counts the resources that have a finalizer. After the timeout, removes it from those whose Cluster no
    /// longer exists, as the operator would.
    async fn count_held<K: Object + Dependent>(&self, api: &Api<K>) -> anyhow::Result<usize> {
        // Resources that were applied by hand stay, but must lose their finalizer while there is an operator.
        let mut held = list(api).await?;
        held.retain(|resource| {
            resource.has_finalizer()
                && !resource.is_of_team()
                && (belongs_to(resource, self.values)
                    || self.names.iter().any(|name| name == resource.cluster_name()))
        });
        for resource in held.iter().filter(|_| self.started.elapsed() > FINALIZER_TIMEOUT) {
            if read_cluster(&api.clone().into_client(), resource.cluster_namespace(), resource.cluster_name())
                .await?
                .is_some()
            {
                continue;
            }
            let (kind, name, patch) = (K::kind(&()), resource.name_any(), finalizers_patch(resource, false));
            match lenient(api)
                .patch(&name, &PatchParams::default(), &patch)
                .await
                .map_err(ReconcileError::from)
            {
                Ok(_) => {
                    println!("removed the finalizer of {kind} {name}: timed out waiting for the operator")
                }
                Err(error) if error.is_not_found() || error.is_conflict() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(held.len())
    }
}
