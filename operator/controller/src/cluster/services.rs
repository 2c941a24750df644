//! Reads and deletes the Services of external listeners, and reads their routes.

use super::objects::find;
use crate::context::{Context, ReconcileError, ignore_not_found};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::networking::v1::Ingress;
use kube::ResourceExt;
use kube::api::{DeleteParams, ListParams, Preconditions};
use ottla_operator_core::cluster::{Cluster, ListenerType};
use ottla_operator_core::listeners::RouteState;
use ottla_operator_core::objects::{Route, TlsRoute};
use ottla_operator_core::observed::ServiceView;
use ottla_operator_core::{names, objects};
use std::collections::BTreeMap;

pub(super) async fn observe(
    context: &Context,
    cluster: &Cluster,
) -> Result<BTreeMap<String, ServiceView>, ReconcileError> {
    if cluster.spec.listeners.is_none() {
        return Ok(BTreeMap::new());
    }
    let labels = format!("{},{}", names::selector_text(&cluster.name_any()), names::LISTENER_TYPE_LABEL);
    let services = context.api::<Service>(cluster).list(&ListParams::default().labels(&labels)).await?;
    let external = services.into_iter().filter(|service| {
        objects::listener_type(service).is_some() && objects::is_managed(&service.metadata, cluster)
    });
    Ok(external.map(|service| (service.name_any(), view(&service))).collect())
}

/// Reads the route of each Service that needs one, which has the Service's name.
pub(super) async fn read_routes(
    context: &Context,
    cluster: &Cluster,
    services: &mut BTreeMap<String, ServiceView>,
) -> Result<(), ReconcileError> {
    for (name, service) in services {
        let state = match service.kind {
            Some(ListenerType::Ingress) => find::<Ingress>(context, cluster, name)
                .await?
                .map(|it| (RouteState::of_ingress(&it), it.metadata)),
            Some(ListenerType::TlsRoute) => find::<TlsRoute>(context, cluster, name)
                .await?
                .map(|it| (RouteState::of_tls_route(&it), it.metadata)),
            Some(ListenerType::Route) => {
                let route = find::<Route>(context, cluster, name).await?;
                let own = route.as_ref().filter(|it| objects::is_managed(&it.metadata, cluster));
                service.load_balancer = own.and_then(|it| it.spec.host.clone());
                route.map(|it| (RouteState::of_route(&it), it.metadata))
            }
            _ => None,
        };
        if let Some((state, _)) = state.filter(|(_, metadata)| objects::is_managed(metadata, cluster)) {
            service.route = state;
        }
    }
    Ok(())
}

fn view(service: &Service) -> ServiceView {
    let ingress =
        service.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref()?.first());
    ServiceView {
        uid: service.uid().unwrap_or_default(),
        kind: objects::listener_type(service),
        route: RouteState::Pending,
        node_port: service.spec.as_ref().and_then(|spec| spec.ports.as_ref()?.first()?.node_port),
        load_balancer: ingress.and_then(|ingress| ingress.hostname.clone().or_else(|| ingress.ip.clone())),
    }
}

pub(super) async fn delete(
    context: &Context,
    cluster: &Cluster,
    name: &str,
    uid: &str,
) -> Result<(), ReconcileError> {
    let params = DeleteParams::default()
        .preconditions(Preconditions { uid: Some(uid.to_owned()), resource_version: None });
    ignore_not_found(context.write("Service", context.api::<Service>(cluster).delete(name, &params)).await)
        .map(drop)
}
