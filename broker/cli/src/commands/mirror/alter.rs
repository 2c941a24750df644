//! The subcommands that consist of one request.

use super::config;
use super::target::{Selection, Target, abbreviate};
use crate::output::{self, note};
use anyhow::ensure;
use clap::Args;
use ottla_client::mirror::{Altered, ExistingTopics, MirrorAction, Properties};
use ottla_client::{Admin, ClientError, TransactionFilter, TransactionListing};
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub(super) struct ConfigureArgs {
    /// File with bootstrap.servers and the login of the source, and the other settings in docs/mirroring.md.
    #[arg(long, value_name = "FILE")]
    mirror_config: PathBuf,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub(super) struct StartArgs {
    /// Discard the records that only this cluster has, to fail back or to undo a promotion.
    #[arg(long, requires = "topics")]
    truncate: bool,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// Discard the records that differ from the source's.
    #[arg(long, requires = "topics")]
    truncate: bool,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn configure(
    args: ConfigureArgs,
    action: fn(Properties) -> MirrorAction,
    done: &str,
) -> anyhow::Result<()> {
    run(&args.target, action(config::load(&args.mirror_config)?), done).await
}

pub(super) async fn start(StartArgs { truncate, selection }: StartArgs) -> anyhow::Result<()> {
    let existing = match (truncate, selection.given().is_empty()) {
        (true, _) => ExistingTopics::Truncate,
        (false, false) => ExistingTopics::Align,
        (false, true) => ExistingTopics::Keep,
    };
    let (target, action) =
        (&selection.target, MirrorAction::Start { topics: selection.patterns(), existing });
    let admin = target.admin().await?;
    let altered = target.alter(&admin, action).await?;
    if existing != ExistingTopics::Keep
        && let Err(error) = abort_transactions(&admin, &altered.topics).await
    {
        note!("warning: cannot check for open transactions in these topics: {error}");
    }
    print(target, &altered, if altered.topics.is_empty() { "started no topic" } else { "started" })?;
    ensure!(
        existing == ExistingTopics::Keep || altered.left_out.is_empty(),
        "not started: {}",
        abbreviate(&altered.left_out)
    );
    Ok(())
}

/// A commit would otherwise succeed, although the topics have become copies without its records.
async fn abort_transactions(admin: &Admin, topics: &[String]) -> Result<(), ClientError> {
    let open = TransactionFilter { states: vec!["Ongoing".to_owned()], ..TransactionFilter::default() };
    for TransactionListing { transactional_id: id, .. } in admin.list_transactions(&open).await? {
        let transaction = admin.describe_transaction(&id).await?;
        if transaction.partitions.iter().any(|at| topics.contains(&at.topic)) {
            admin.fence_producer(&id, transaction.timeout_ms).await?;
            note!("warning: aborted the open transaction {id:?}");
        }
    }
    Ok(())
}

pub(super) async fn recover(RecoverArgs { truncate, selection }: RecoverArgs) -> anyhow::Result<()> {
    run(&selection.target, MirrorAction::Recover { topics: selection.patterns(), truncate }, "retrying").await
}

pub(super) async fn delete(target: &Target) -> anyhow::Result<()> {
    run(target, MirrorAction::Delete {}, "deleted").await
}

pub(super) async fn run(target: &Target, action: MirrorAction, done: &str) -> anyhow::Result<()> {
    print(target, &target.alter(&target.admin().await?, action).await?, done)
}

pub(super) fn print(
    target: &Target,
    Altered { topics, warnings, .. }: &Altered,
    done: &str,
) -> anyhow::Result<()> {
    if target.output.is_json() {
        return Ok(output::json(&json!({"name": target.name, "topics": topics, "warnings": warnings}))?);
    }
    Ok(output::line(format!("{}: {done} {}", target.name, abbreviate(topics)).trim_end())?)
}
