//! `ottla group` manages consumer groups, share groups and their offsets.

pub(crate) mod describe;
mod list;
mod offsets_file;
mod reset;
mod selection;
pub(crate) mod share;
pub(crate) mod share_summary;

use super::queue::redrive;
use crate::args::ConnectArgs;
use crate::exit::failed_change;
use crate::output;
use anyhow::bail;
use clap::{Args, Subcommand};
use ottla_client::Admin;

#[derive(Debug, Args)]
pub(crate) struct GroupArgs {
    #[command(subcommand)]
    command: GroupCommand,
}

#[derive(Debug, Subcommand)]
enum GroupCommand {
    /// List groups with their state and lag.
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    /// Show a group's offsets and lag, or its members.
    Describe(describe::DescribeArgs),
    /// Reset a group's committed offsets. Only prints the plan unless --execute is set.
    ResetOffsets(Box<reset::ResetArgs>),
    /// Delete empty groups and their offsets.
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
    /// Delete a group's offsets for topics that it no longer subscribes to.
    DeleteOffsets(DeleteOffsetsArgs),
    /// Make the dead jobs of a share group due again, for that group alone.
    Redrive(RedriveArgs),
}

#[derive(Debug, Args)]
struct DeleteArgs {
    /// IDs of the groups to delete.
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct DeleteOffsetsArgs {
    /// ID of the group.
    group: String,
    /// A topic, optionally with partitions, as in orders:0,1. Can be repeated.
    #[arg(short, long = "topic", required = true, value_name = "TOPIC[:PARTITIONS]", value_parser = selection::selection)]
    topics: Vec<selection::Selection>,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
#[group(skip)]
struct RedriveArgs {
    /// Has no effect, because no other group gets the jobs.
    #[arg(long)]
    only_this_group: bool,
    #[command(flatten)]
    redrive: redrive::RedriveArgs,
}

pub(crate) async fn run(args: GroupArgs) -> anyhow::Result<()> {
    match args.command {
        GroupCommand::List(args) => list::run(args).await,
        GroupCommand::Describe(args) => describe::run(args).await,
        GroupCommand::ResetOffsets(args) => reset::run(*args).await,
        GroupCommand::Delete(args) => delete(args).await,
        GroupCommand::DeleteOffsets(args) => delete_offsets(args).await,
        GroupCommand::Redrive(args) => redrive::run(args.redrive).await,
    }
}

async fn delete(args: DeleteArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let mut failed = Vec::new();
    for group in &args.groups {
        match admin.delete_group(group).await {
            Ok(()) => output::line(&format!("{group}: deleted"))?,
            Err(error) => failed.push(share::explain_deletion(group, error).to_string()),
        }
    }
    if !failed.is_empty() {
        bail!("{}", failed.join("\n       "));
    }
    Ok(())
}

async fn delete_offsets(args: DeleteOffsetsArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    if admin.is_share_group(&args.group).await? {
        return share::delete_offsets(&admin, &args).await;
    }
    let mut chosen = ottla_admin::reset::current(&admin, &args.group, false).await?;
    chosen.retain(|at, _| args.topics.iter().any(|selection| selection.has(at)));
    if chosen.is_empty() {
        bail!(
            "group {:?} has no offsets for these partitions; see `ottla group describe {}`",
            args.group,
            output::shell_word(&args.group, "GROUP")
        );
    }
    if let Some(absent) = selection::first_absent(&args.topics, &chosen) {
        bail!("group {:?} has no offset for {absent}, so nothing was deleted", args.group);
    }
    ottla_admin::reset::delete(&admin, &args.group, &chosen).await.map_err(failed_change)?;
    Ok(output::line(&format!("{}: {} deleted", args.group, output::count(chosen.len(), "offset")))?)
}
