//! Serves Strimzi's resources: one task reads them all after each change, and applies `ottla_operator_core::strimzi`.
//!
//! The resources are untyped, because their definitions may come, go and change their version at any time.

mod api;
mod bootstrap;
mod sources;

use crate::context::{Context, ReconcileError, key};
use crate::watch;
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
        let mut last = None;
        loop {
            let started = Instant::now();
            let result = pass(context, scopes, &mut last).await;
            if let Err(error) = &result {
                tracing::warn!(%error, "cannot serve Strimzi's resources, retrying");
            }
            // The other controllers share this thread.
            sleep(started.elapsed().clamp(MIN_PAUSE, POLL_INTERVAL)).await;
            let interval = if matches!(result, Ok(true)) { context.resync } else { POLL_INTERVAL };
            let has_changed = timeout(interval, changed.notified()).await.is_ok();
            last.take_if(|served| has_changed || served.at.elapsed() >= context.resync);
        }
    };
    futures::future::join(note_changes, passes).await;
}

/// A pass that has served all sources. Until something changes, a poll need not read them again.
struct Served {
    at: Instant,
    managers: Managers,
}

/// Returns true if no Cluster waits for anything.
async fn pass(
    context: &Context,
    scopes: &[Scope<'_>],
    last: &mut Option<Served>,
) -> Result<bool, ReconcileError> {
    let mut clusters = Vec::new();
    for &scope in scopes {
        clusters.extend(api::list_clusters(context, scope).await?);
    }
    let failed = |error: &ReconcileError| Report::Failed(error.to_string());
    let managers = api::read_managers(context, scopes).await.inspect_err(|error| {
        clusters.iter().for_each(|cluster| store_report(context, cluster, failed(error)));
    })?;
    last.take_if(|served| served.managers != managers);
    let result = match last {
        Some(_) => Ok(()),
        None => serve_sources(context, scopes, &Vec::from_iter(&clusters), &managers).await,
    };
    let mut is_settled = true;
    for cluster in &clusters {
        let Some(strimzi) = &cluster.spec.strimzi else { continue };
        // Clients need the Service and the CA even if one of the sources fails.
        let taken_over = bootstrap::take_over(context, cluster, strimzi, &managers).await;
        let report = result.as_ref().and(taken_over.as_ref()).map_or_else(failed, Report::clone);
        is_settled &= report == Report::Served;
        store_report(context, cluster, report);
    }
    result?;
    last.get_or_insert(Served { at: Instant::now(), managers });
    Ok(is_settled)
}

async fn serve_sources(
    context: &Context,
    scopes: &[Scope<'_>],
    clusters: &[&Cluster],
    managers: &Managers,
) -> Result<(), ReconcileError> {
    let mut result = Ok(());
    for &scope in scopes {
        for kind in Kind::ALL {
            result = result.and(sources::serve(context, scope, kind, clusters, managers).await);
        }
    }
    result
}

fn store_report(context: &Context, cluster: &Cluster, report: Report) {
    context
        .with_cache(&key_of(cluster), |cache| cache.strimzi = cluster.spec.strimzi.clone().zip(Some(report)));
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
