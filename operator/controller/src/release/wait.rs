//! `ottla-operator apply --wait-seconds`: waits until the resources of the values are usable.

use super::change::Change;
use super::is_transient;
use anyhow::bail;
use k8s_openapi::api::core::v1::ConfigMap;
use ottla_operator_core::release::Readiness;
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);
/// Some stalls pass, such as a provisioner's first failure.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The Cluster is the first of `changes`, so the others are judged only once it is done.
pub(super) async fn until_done(
    changes: &[Change],
    values: &ConfigMap,
    timeout: Duration,
) -> anyhow::Result<()> {
    let started = Instant::now();
    for change in changes.iter().filter(|change| !change.is_removal) {
        let mut progressed_at = Instant::now();
        loop {
            let cause = match read(change, values).await? {
                Readiness::Done => break,
                Readiness::Stalled(cause) => cause,
                Readiness::Waiting(cause) => {
                    progressed_at = Instant::now();
                    cause
                }
            };
            if started.elapsed() >= timeout || progressed_at.elapsed() >= STALL_TIMEOUT {
                bail!("{change} is not ready after {} s: {cause}", started.elapsed().as_secs());
            }
            tokio::time::sleep(INTERVAL).await;
        }
        println!("{change} is up to date");
    }
    Ok(())
}

async fn read(change: &Change, values: &ConfigMap) -> anyhow::Result<Readiness> {
    match change.existing(values).await {
        Ok(Some(resource)) => Ok(Readiness::of(&resource)),
        Ok(None) => bail!("{change} was deleted"),
        Err(error) if is_transient(&error) => Ok(Readiness::Waiting(error.to_string())),
        Err(error) => Err(error),
    }
}
