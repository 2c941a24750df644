//! Cleanup for a Cluster that is deleted, alone or with its namespace.
//!
//! All brokers get a permit to stop, because each would otherwise wait for the others to rejoin. The permits
//! are granted only when Kubernetes is terminating the pods and cannot recreate them, that is, when the
//! StatefulSet or the whole namespace is being deleted too.

use super::observe::pod_view;
use super::volumes;
use crate::brokers::{Target, credentials};
use crate::context::{Context, ReconcileError, key};
use crate::dependents::remove_finalizers;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::ResourceExt;
use kube::api::{Api, ListParams};
use ottla_operator_core::cluster::{Cluster, TlsMode};
use ottla_operator_core::group::Group;
use ottla_operator_core::mirror::Mirror;
use ottla_operator_core::names;
use ottla_operator_core::topic::Topic;
use ottla_operator_core::user::User;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// True if the namespace is being deleted. A namespace that cannot be read counts as active.
pub(crate) async fn is_namespace_terminating(context: &Context, namespace: &str) -> bool {
    let namespaces: Api<Namespace> = Api::all(context.client.clone());
    let found = namespaces.get(namespace).await;
    found.is_ok_and(|found| found.metadata.deletion_timestamp.is_some())
}

/// Returns those of `namespaces` that are being deleted.
pub(crate) async fn terminating_namespaces(
    context: &Context,
    namespaces: BTreeSet<String>,
) -> BTreeSet<String> {
    let mut terminating = BTreeSet::new();
    for namespace in namespaces {
        if is_namespace_terminating(context, &namespace).await {
            terminating.insert(namespace);
        }
    }
    terminating
}

/// Permits all brokers of a deleted Cluster to stop, once their pods are terminating.
///
/// # Errors
/// If a request to the API server or the brokers fails.
pub async fn cleanup_deleted(context: &Context, namespace: &str, name: &str) -> Result<(), ReconcileError> {
    let pods = release_pods(context, namespace, name).await?;
    if pods.is_empty() {
        context.credentials.remove(&key(namespace, name));
    }
    let sets: Api<StatefulSet> = Api::namespaced(context.client.clone(), namespace);
    let set = sets.get_opt(&names::stateful_set(name)).await?;
    if set.is_some_and(|set| set.metadata.deletion_timestamp.is_none()) {
        return Ok(());
    }
    // Orphaned pods keep running, and one that is deleted by hand must not take the others out of service.
    if pods.iter().any(|pod| pod.metadata.deletion_timestamp.is_some() && !pod.owner_references().is_empty())
    {
        permit_all(context, namespace, name, &pods, "the cluster is being deleted").await?;
    }
    Ok(())
}

/// Permits all brokers in a terminating namespace to stop, and removes the finalizers of its resources.
///
/// The finalizers are removed first: after the pods have terminated, Kubernetes deletes the rest of the
/// namespace, including the operator's RoleBinding.
pub(super) async fn cleanup_namespace(
    context: &Context,
    namespace: &str,
    name: &str,
) -> Result<(), ReconcileError> {
    let pods = release_pods(context, namespace, name).await?;
    let topics = remove_finalizers::<Topic>(context, namespace).await;
    let users = remove_finalizers::<User>(context, namespace).await;
    let groups = remove_finalizers::<Group>(context, namespace).await;
    let mirrors = remove_finalizers::<Mirror>(context, namespace).await;
    permit_all(context, namespace, name, &pods, "the namespace is being deleted").await?;
    topics.and(users).and(groups).and(mirrors)
}

/// Cleans up terminating namespaces before the operator exits, since it may be deleted along with them.
pub async fn shutdown_cleanup(context: &Context, clusters: Vec<Arc<Cluster>>) {
    let namespaces = clusters.iter().filter_map(|cluster| cluster.namespace()).collect();
    let terminating = terminating_namespaces(context, namespaces).await;
    for cluster in clusters {
        let namespace = cluster.namespace().filter(|namespace| terminating.contains(namespace));
        let Some(namespace) = namespace else { continue };
        if let Err(error) = cleanup_namespace(context, &namespace, &cluster.name_any()).await {
            tracing::warn!(%error, namespace, cluster = cluster.name_any(), "namespace cleanup failed; brokers may be slow to terminate");
        }
    }
}

/// Lists the pods of a deleted cluster, and removes the finalizer of an unfinished volume replacement.
async fn release_pods(context: &Context, namespace: &str, name: &str) -> Result<Vec<Pod>, ReconcileError> {
    let api: Api<Pod> = Api::namespaced(context.client.clone(), namespace);
    let selector = format!("{},app.kubernetes.io/managed-by={}", names::selector_text(name), names::MANAGER);
    let pods = api.list(&ListParams::default().labels(&selector)).await?.items;
    for pod in pods.iter().filter(|pod| pod_view(pod, None).has_volume_finalizer) {
        volumes::remove_finalizer(context, &api, &pod.name_any()).await?;
    }
    Ok(pods)
}

/// Connects by pod IP, because the brokers' DNS names are deleted with their Service. This runs again on
/// every pod change, so that a broker that has only just started also gets a permit.
async fn permit_all(
    context: &Context,
    namespace: &str,
    name: &str,
    pods: &[Pod],
    reason: &str,
) -> Result<(), ReconcileError> {
    let running = pods.iter().filter(|pod| pod_view(pod, None).is_running);
    let addresses: Vec<String> = running.filter_map(address).collect();
    if addresses.is_empty() {
        return Ok(());
    }
    let cluster = key(namespace, name);
    let key = format!("{cluster}/cleanup");
    let uses_tls = pods.iter().all(|pod| pod_view(pod, None).inter_broker.mode != TlsMode::Disabled);
    let credentials = if uses_tls { Some(credentials::load(context, namespace, name).await?) } else { None };
    let admin = context.connector.connect(&key, Target { cluster, addresses, credentials }).await?;
    let result = context.write("permit all", admin.permit_all(reason.to_owned())).await;
    if result.is_err() {
        context.connector.forget(&key);
    }
    result?;
    tracing::info!(namespace, cluster = name, reason, "permitted a full cluster shutdown");
    Ok(())
}

fn address(pod: &Pod) -> Option<String> {
    let address: IpAddr = pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?;
    u16::try_from(names::KAFKA_PORT).ok().map(|port| SocketAddr::new(address, port).to_string())
}
