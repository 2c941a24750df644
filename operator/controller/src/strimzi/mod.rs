//! Serves Strimzi's resources: one task reads them all after each change, and applies `ottla_operator_core::strimzi`.
//!
//! The resources are untyped, because their definitions may come, go and change their version at any time.

mod api;
mod bootstrap;
mod sources;

use crate::context::{Context, ReconcileError, key};
use crate::{dependents, watch};
use api::Scope;
use futures::{FutureExt, StreamExt, stream};
use kube::ResourceExt;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::strimzi::{Kind, Managers, Report};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

const MIN_PAUSE: Duration = Duration::from_millis(500);
/// Applies while a Cluster waits for an object that no watch covers, such as a Kafka or a Service.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Runs until it is dropped.
pub(crate) async fn run(context: &Context, scopes: &[Scope<'_>]) {
    let mut changes = Vec::new();
    for &scope in scopes {
        let (_, clusters) = watch::cached::<Cluster>(context, scope, " for Strimzi", Box::new(|_| {}));
        changes.push(clusters.map(drop).boxed());
        changes.extend(Kind::ALL.into_iter().flat_map(|kind| api::changes(context, scope, kind)));
    }
    let changed = Notify::new();
    let note_changes = stream::select_all(changes).for_each(|()| async { changed.notify_one() }).boxed();
    let passes = async {
        loop {
            let started = Instant::now();
            let result = pass(context, scopes).await;
            if let Err(error) = &result {
                tracing::warn!(%error, "cannot serve Strimzi's resources, retrying");
            }
            // The other controllers share this thread.
            sleep(started.elapsed().clamp(MIN_PAUSE, POLL_INTERVAL)).await;
            let interval = if matches!(result, Ok(true)) { context.resync } else { POLL_INTERVAL };
            _ = timeout(interval, changed.notified()).await;
        }
    };
    futures::future::join(note_changes, passes).await;
}

/// Returns true if no Cluster waits for anything.
async fn pass(context: &Context, scopes: &[Scope<'_>]) -> Result<bool, ReconcileError> {
    let mut clusters = Vec::new();
    for &scope in scopes {
        let mut opted_in = api::list_clusters(context, scope).await?;
        opted_in.retain(|cluster| cluster.data["spec"]["strimzi"].is_object());
        for listed in opted_in {
            let namespace = listed.namespace().unwrap_or_default();
            clusters.extend(dependents::read_cluster(&context.client, &namespace, &listed.name_any()).await?);
        }
    }
    clusters.retain(|cluster| cluster.metadata.deletion_timestamp.is_none());
    let served = serve_sources(context, scopes, &Vec::from_iter(&clusters)).await;
    let mut is_settled = true;
    for cluster in &clusters {
        let Some(strimzi) = &cluster.spec.strimzi else { continue };
        let failed = |error: &ReconcileError| Report::Failed(error.to_string());
        let report = match &served {
            Ok(managers) => bootstrap::take_over(context, cluster, strimzi, managers)
                .await
                .unwrap_or_else(|error| failed(&error)),
            Err(error) => failed(error),
        };
        is_settled &= report == Report::Served;
        context.with_cache(&key_of(cluster), |cache| cache.strimzi = Some((strimzi.clone(), report)));
    }
    served.map(|_| is_settled)
}

async fn serve_sources(
    context: &Context,
    scopes: &[Scope<'_>],
    clusters: &[&Cluster],
) -> Result<Managers, ReconcileError> {
    let managers = api::read_managers(context, scopes).await?;
    let mut first_error = None;
    for &scope in scopes {
        for kind in Kind::ALL {
            first_error =
                first_error.or(sources::serve(context, scope, kind, clusters, &managers).await.err());
        }
    }
    first_error.map_or(Ok(managers), Err)
}

/// The result of the last pass that saw the present `spec.strimzi`.
pub(crate) fn report(context: &Context, cluster: &Cluster) -> Report {
    if !context.serves_strimzi {
        return Report::Disabled;
    }
    let last = context.with_cache(&key_of(cluster), |cache| cache.strimzi.clone());
    last.filter(|(seen, _)| Some(seen) == cluster.spec.strimzi.as_ref())
        .map_or(Report::Unknown, |(_, report)| report)
}

fn key_of(cluster: &Cluster) -> String {
    key(&cluster.namespace().unwrap_or_default(), &cluster.name_any())
}
