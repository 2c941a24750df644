//! Lists and watches Strimzi's resources and their counterparts.

use crate::context::{Context, ReconcileError, ignore_not_found};
use crate::dependents::list_pages;
use futures::StreamExt;
use futures::stream::BoxStream;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::ResourceExt;
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::runtime::watcher::{self, Event, watcher};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::decoding::Lenient;
use ottla_operator_core::strimzi::{
    CLUSTER_LABEL, COUNTERPART_LABEL, ENTITY_OPERATORS, GROUP, Kind, Managers, USER_DEFINITION,
    UserDefinition, VERSIONS,
};
use std::time::Duration;

const PAGE_SIZE: u32 = 100;
const WATCH_RETRY: Duration = Duration::from_secs(30);

/// A watched namespace, or `None` for all.
pub(super) type Scope<'a> = Option<&'a str>;

pub(super) fn of_ottla(kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("ottla.dev", "v1", kind))
}

fn of_strimzi(kind: &str) -> [ApiResource; 2] {
    VERSIONS.map(|version| ApiResource::from_gvk(&GroupVersionKind::gvk(GROUP, version, kind)))
}

pub(super) fn api(
    context: &Context,
    scope: Scope<'_>,
    resource: &ApiResource,
) -> Api<Lenient<DynamicObject>> {
    match scope {
        Some(namespace) => Api::namespaced_with(context.client.clone(), namespace, resource),
        None => Api::all_with(context.client.clone(), resource),
    }
}

pub(super) async fn list(
    context: &Context,
    scope: Scope<'_>,
    resource: &ApiResource,
    labels: &str,
) -> Result<Vec<DynamicObject>, ReconcileError> {
    let api = api(context, scope, resource);
    let mut params = ListParams::default().labels(labels).limit(PAGE_SIZE);
    let mut all = Vec::new();
    loop {
        let page = api.list(&params).await?;
        for Lenient(mut object) in page.items {
            object.annotations_mut().remove("kubectl.kubernetes.io/last-applied-configuration");
            all.push(object);
        }
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(all);
        }
    }
}

/// Lists the Clusters that have opted in, and are not being deleted.
pub(super) async fn list_clusters(
    context: &Context,
    scope: Scope<'_>,
) -> Result<Vec<Cluster>, ReconcileError> {
    let api: Api<Cluster> = match scope {
        Some(namespace) => Api::namespaced(context.client.clone(), namespace),
        None => Api::all(context.client.clone()),
    };
    let serves = |it: &Cluster| it.spec.strimzi.is_some() && it.metadata.deletion_timestamp.is_none();
    list_pages(&api, ListParams::default(), |cluster| Some(cluster).filter(serves)).await
}

/// Lists one of Strimzi's kinds in a version that is served. `None` if its definition is not installed.
pub(super) async fn list_strimzi(
    context: &Context,
    scope: Scope<'_>,
    kind: &str,
) -> Result<Option<(ApiResource, Vec<DynamicObject>)>, ReconcileError> {
    for resource in of_strimzi(kind) {
        if let Some(objects) = ignore_not_found(list(context, scope, &resource, "").await)? {
            return Ok(Some((resource, objects)));
        }
    }
    Ok(None)
}

/// `None` if the definition of KafkaUsers is gone, or is being removed.
pub(super) async fn read_user_definition(
    context: &Context,
) -> Result<Option<UserDefinition>, ReconcileError> {
    let definitions = Api::<CustomResourceDefinition>::all(context.client.clone());
    let definition = definitions.get_metadata_opt(USER_DEFINITION).await?;
    Ok(definition.and_then(|definition| UserDefinition::new(&definition.metadata)))
}

pub(super) async fn read_managers(
    context: &Context,
    scopes: &[Scope<'_>],
) -> Result<Managers, ReconcileError> {
    let mut managers = Managers::default();
    // A Kafka in any namespace can watch one of ours.
    if let Some((_, kafkas)) = list_strimzi(context, None, "Kafka").await? {
        kafkas.iter().for_each(|kafka| managers.add_kafka(kafka));
    }
    for &scope in scopes {
        let pods = list(context, scope, &ApiResource::erase::<Pod>(&()), ENTITY_OPERATORS).await?;
        pods.iter().for_each(|pod| managers.add_pod(&pod.metadata));
    }
    Ok(managers)
}

/// A watch that fails only delays the next pass, which reports any lasting error.
pub(super) fn changes(context: &Context, scope: Scope<'_>, kind: Kind) -> Vec<BoxStream<'static, ()>> {
    let sources = of_strimzi(kind.of_source()).map(|resource| (resource, CLUSTER_LABEL));
    let watched = sources.into_iter().chain([(of_ottla(kind.of_counterpart()), COUNTERPART_LABEL)]);
    let watches = watched.map(|(resource, labels)| {
        let events = watcher(
            api(context, scope, &resource),
            watcher::Config::default().labels(labels).page_size(PAGE_SIZE),
        );
        let changes = events.filter_map(|event| async move {
            if event.is_err() {
                tokio::time::sleep(WATCH_RETRY).await;
            }
            matches!(event, Ok(Event::Apply(_) | Event::Delete(_) | Event::InitDone)).then_some(())
        });
        changes.boxed()
    });
    watches.collect()
}
