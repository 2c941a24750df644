//! Keeps the bootstrap Service and the CA Secret under the names that Strimzi gave them.

use crate::context::{Context, ReconcileError};
use k8s_openapi::api::core::v1::{ConfigMap, Secret, Service};
use kube::ResourceExt;
use kube::api::{Patch, PatchParams, PostParams};
use ottla_operator_core::certificates::CA_CERTIFICATE;
use ottla_operator_core::cluster::{Cluster, Strimzi};
use ottla_operator_core::strimzi::{self, Managers, Report};
use ottla_operator_core::{names, objects};

pub(super) async fn take_over(
    context: &Context,
    cluster: &Cluster,
    strimzi: &Strimzi,
    managers: &Managers,
) -> Result<Report, ReconcileError> {
    if let Some(manager) = managers.find(&cluster.namespace().unwrap_or_default(), &strimzi.cluster) {
        return Ok(Report::StillManaged(manager.to_owned()));
    }
    let services = context.api::<Service>(cluster);
    let name = strimzi.bootstrap_service();
    let existing = services.get_opt(&name).await?;
    // Clients still reach Kafka through it, and need Kafka's CA.
    if existing.as_ref().is_some_and(|existing| !objects::is_managed(&existing.metadata, cluster)) {
        return Ok(Report::BootstrapTaken(name));
    }
    if cluster.spec.paused {
        return Ok(Report::Paused);
    }
    if let Some(service) = objects::strimzi_bootstrap(cluster, strimzi) {
        let params = PatchParams { force: existing.is_some(), ..PatchParams::apply(names::MANAGER) };
        context.write("Service", services.patch(&name, &params, &Patch::Apply(&service))).await?;
    }
    publish_ca(context, cluster, strimzi).await.map(|()| Report::Served)
}

async fn publish_ca(context: &Context, cluster: &Cluster, strimzi: &Strimzi) -> Result<(), ReconcileError> {
    let published = context.api::<ConfigMap>(cluster).get_opt(&names::ca_bundle(&cluster.name_any())).await?;
    let Some(bundle) = published.and_then(|map| map.data?.remove(CA_CERTIFICATE)) else { return Ok(()) };
    let secrets = context.api::<Secret>(cluster);
    let name = strimzi.ca_secret();
    let existing = secrets.get_opt(&name).await?;
    let Some(secret) = strimzi::ca_secret(cluster, strimzi, existing.as_ref(), &bundle)? else {
        return Ok(());
    };
    let params = PostParams::default();
    match existing {
        Some(_) => context.write("Secret", secrets.replace(&name, &params, &secret)).await.map(drop),
        None => context.write("Secret", secrets.create(&params, &secret)).await.map(drop),
    }
}
