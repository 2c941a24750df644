//! `ottla-operator apply`: applies the resources of the values, after a dry run of all of them.

use super::change::Change;
use super::rollback::rollback;
use super::{Hook, RELEASE_LABEL, release_name, wait, with_retries};
use crate::context::ReconcileError;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Client;
use kube::api::{Api, DeleteParams, ListParams};
use ottla_operator_core::release::retain_omitted;
use std::time::Duration;

#[derive(Debug, Clone, clap::Args)]
pub struct ApplyHook {
    #[command(flatten)]
    pub hook: Hook,
    /// The values are those of an earlier revision: skip what cannot be rolled back safely, and never fail.
    #[arg(long)]
    pub rollback: bool,
    /// Wait this long for the resources to be ready, and fail if they are not.
    #[arg(long, conflicts_with = "rollback")]
    pub wait_seconds: Option<u64>,
}

/// Applies all resources, or none if the API server refuses one.
///
/// # Errors
/// If a resource is refused, belongs to another release or is not ready in time, or
/// the API server cannot be reached.
pub async fn apply(client: Client, args: &ApplyHook) -> anyhow::Result<()> {
    if args.rollback {
        rollback(client, &args.hook).await;
        return Ok(());
    }
    let values = with_retries(|| attempt(&client, &args.hook)).await?;
    let Some(seconds) = args.wait_seconds else { return Ok(()) };
    wait::until_done(&Change::all(&client, &values)?, &values, Duration::from_secs(seconds)).await
}

/// Returns the values that were applied.
async fn attempt(client: &Client, hook: &Hook) -> anyhow::Result<ConfigMap> {
    let values = hook.values(client).await?;
    let mut changes = Change::all(client, &values)?;
    for change in &mut changes {
        if let Some(existing) = change.existing(&values).await? {
            retain_omitted(&mut change.resource, &existing);
        }
    }
    // A Topic that takes over a topic must exist before its predecessor is deleted.
    changes.sort_by_key(|change| change.is_removal);
    for dry_run in [true, false] {
        for change in &changes {
            change.send(dry_run).await?;
        }
    }
    for change in &changes {
        println!("{change} {}", if change.is_removal { "deleted" } else { "applied" });
    }
    delete_earlier_jobs(client, hook, &values).await?;
    Ok(values)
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
