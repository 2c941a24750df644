//! `ottla-operator apply --rollback`: restores the resources of an earlier revision as far as that is safe.
//!
//! The command never fails, because Helm leaves a release locked after a failed rollback hook.

use super::change::Change;
use super::{Hook, is_transient, with_retries};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Client;
use ottla_operator_core::release;
use std::time::Duration;

/// Shorter than the Job's `activeDeadlineSeconds`, at which it would fail.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);
/// The number of resources whose dry runs are in flight at a time.
const CONCURRENCY: usize = 16;

/// Applies the resources that can be rolled back, and prints a warning for each of the others.
pub(super) async fn rollback(client: Client, hook: &Hook) {
    let result = tokio::time::timeout(TIMEOUT, with_retries(|| attempt(&client, hook))).await;
    if let Err(error) = result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        println!("WARNING: some resources were not rolled back: {error}; repeat the rollback");
    }
}

async fn attempt(client: &Client, hook: &Hook) -> anyhow::Result<()> {
    let rehearsal = Rehearsal::run(client, &hook.values(client).await?).await?;
    for objection in &rehearsal.objections {
        println!("WARNING: not rolled back: {objection}");
    }
    for note in &rehearsal.notes {
        println!("WARNING: {note}");
    }
    for change in &rehearsal.changes {
        change.send(false).await?;
        println!("{change} applied");
    }
    Ok(())
}

/// The result of a dry run of the Job that a chart runs after a rollback.
#[derive(Default)]
pub(super) struct Rehearsal {
    /// The changes that raised no objection.
    changes: Vec<Change>,
    pub notes: Vec<String>,
    pub objections: Vec<String>,
}

impl Rehearsal {
    pub fn refusal(objection: String) -> Self {
        Self { objections: vec![objection], ..Self::default() }
    }

    pub async fn run(client: &Client, values: &ConfigMap) -> anyhow::Result<Self> {
        let tasks = stream::iter(Change::all(client, values)?)
            .map(|change| async move { (change.to_string(), rehearse(change, values).await) });
        let (mut results, mut all) = (tasks.buffered(CONCURRENCY), Self::default());
        while let Some((subject, result)) = results.next().await {
            match result {
                Ok((change, notes)) => {
                    all.changes.extend(change);
                    all.notes.extend(notes.iter().map(|note| format!("{subject}: {note}")));
                }
                Err(error) if is_transient(&error) => return Err(error),
                Err(error) => all.objections.push(format!("{subject}: {error}")),
            }
        }
        Ok(all)
    }
}

/// Returns the change to send, if any, and the notes on it.
async fn rehearse(mut change: Change, values: &ConfigMap) -> anyhow::Result<(Option<Change>, Vec<String>)> {
    let existing = change.existing(values).await?;
    let restore = release::restore(change.resource.take(), change.is_removal, existing.as_ref())
        .map_err(anyhow::Error::msg)?;
    let Some(resource) = restore.resource else { return Ok((None, restore.notes)) };
    change.resource = resource;
    if let Some(existing) = existing {
        // The dry run evaluates every validation rule, and merges the fields of other managers.
        let objections = release::objections(&change.kind, &existing, &change.send(true).await?);
        anyhow::ensure!(objections.is_empty(), objections.join("; "));
    }
    Ok((Some(change), restore.notes))
}
