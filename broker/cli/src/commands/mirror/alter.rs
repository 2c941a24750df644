//! The subcommands that consist of one request.

use super::config;
use super::target::{Selection, Target, abbreviate};
use crate::output::{self};
use anyhow::ensure;
use clap::Args;
use ottla_client::mirror::{Altered, ExistingTopics, MirrorAction, Properties};
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub(super) struct ConfigureArgs {
    /// File with bootstrap.servers and the login of the source, and the other settings in docs/reference/mirrors.md.
    #[arg(long, value_name = "FILE")]
    mirror_config: PathBuf,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub(super) struct StartArgs {
    /// Discard the records that only this cluster has, to end a drill, to fail back or to undo a promotion.
    #[arg(long, requires = "topics")]
    truncate: bool,
    /// Agree to lose the offsets that a refusal of the same command has printed with this token.
    #[arg(long, value_name = "TOKEN", requires = "truncate")]
    discard: Option<String>,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// Discard the records that differ from the source's.
    #[arg(long, requires = "topics")]
    truncate: bool,
    /// Agree to lose the offsets that a refusal of the same command has printed with this token.
    #[arg(long, value_name = "TOKEN", requires = "truncate")]
    discard: Option<String>,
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

pub(super) async fn start(StartArgs { truncate, discard, selection }: StartArgs) -> anyhow::Result<()> {
    let existing = match (truncate, selection.given().is_empty()) {
        (true, _) => ExistingTopics::Truncate,
        (false, false) => ExistingTopics::Align,
        (false, true) => ExistingTopics::Keep,
    };
    let (target, action) =
        (&selection.target, MirrorAction::Start { topics: selection.patterns(), existing });
    let altered = target.alter(action, discard).await?;
    print(target, &altered, if altered.topics.is_empty() { "started no topic" } else { "started" })?;
    ensure!(
        existing == ExistingTopics::Keep || altered.left_out.is_empty(),
        "not started: {}",
        abbreviate(&altered.left_out)
    );
    Ok(())
}

pub(super) async fn recover(RecoverArgs { truncate, discard, selection }: RecoverArgs) -> anyhow::Result<()> {
    let action = MirrorAction::Recover { topics: selection.patterns(), truncate };
    print(&selection.target, &selection.target.alter(action, discard).await?, "retrying")
}

pub(super) async fn delete(target: &Target) -> anyhow::Result<()> {
    run(target, MirrorAction::Delete {}, "deleted").await
}

pub(super) async fn run(target: &Target, action: MirrorAction, done: &str) -> anyhow::Result<()> {
    print(target, &target.alter(action, None).await?, done)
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
