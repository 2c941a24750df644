//! `ottla group` manages consumer groups, share groups and their offsets.

pub(crate) mod describe;
mod offsets_file;
mod reset;
mod selection;
pub(crate) mod share;
pub(crate) mod share_summary;

use super::coordinators;
use super::queue::redrive;
use crate::args::{ConnectArgs, OutputArgs};
use crate::exit::failed_change;
use crate::output::{self, Table, note};
use anyhow::bail;
use clap::{Args, Subcommand};
use ottla_admin::health::reports_of;
use ottla_client::Admin;
use ottla_types::OFFSETS_TOPIC;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Args)]
pub(crate) struct GroupArgs {
    #[command(subcommand)]
    command: GroupCommand,
}

#[derive(Debug, Subcommand)]
enum GroupCommand {
    /// List groups with their state and lag.
    #[command(visible_alias = "ls")]
    List(ListArgs),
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
struct ListArgs {
    /// Show only groups whose ID contains this text.
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    /// Show only groups in this state, such as Stable or Empty.
    #[arg(long)]
    state: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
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
        GroupCommand::List(args) => list(args).await,
        GroupCommand::Describe(args) => describe::run(args).await,
        GroupCommand::ResetOffsets(args) => reset::run(*args).await,
        GroupCommand::Delete(args) => delete(args).await,
        GroupCommand::DeleteOffsets(args) => delete_offsets(args).await,
        GroupCommand::Redrive(args) => redrive::run(args.redrive).await,
    }
}

async fn list(args: ListArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    print_list(&admin, &args).await?;
    coordinators::ensure_all_answered(&admin, OFFSETS_TOPIC, "groups").await
}

async fn print_list(admin: &Admin, args: &ListArgs) -> anyhow::Result<()> {
    let mut groups = admin.list_groups().await?;
    groups.retain(|group| {
        args.filter.as_ref().is_none_or(|text| group.id.contains(text.as_str()))
            && args.state.as_ref().is_none_or(|state| group.state.eq_ignore_ascii_case(state))
    });
    let coordinators: BTreeSet<i32> = groups.iter().map(|group| group.coordinator).collect();
    let reports =
        reports_of(admin, coordinators).await.into_values().flatten().flat_map(|report| report.groups);
    let mut stats: BTreeMap<_, _> = reports
        .map(|one| (one.group, [one.members.try_into().ok(), one.lag, one.lag_ms.map(|ms| ms / 1000)]))
        .collect();
    for group in groups.iter().filter(|group| group.kind.eq_ignore_ascii_case("share")) {
        stats.insert(group.id.clone(), share::members_and_lag(admin, &group.id).await);
    }
    let stats_of = |group: &str| stats.get(group).copied().unwrap_or_default();
    if args.output.is_json() {
        let list = groups.iter().map(|group| {
            let [members, lag, lag_seconds] = stats_of(&group.id);
            json!({"group": group.id, "type": group.kind, "state": group.state,
                "protocol_type": group.protocol_type, "coordinator": group.coordinator,
                "members": members, "lag": lag, "lag_seconds": lag_seconds})
        });
        return Ok(output::json(&list.collect())?);
    }
    if groups.is_empty() {
        note!("no groups");
        return Ok(());
    }
    let mut table =
        Table::new(&["GROUP", "TYPE", "STATE", "COORDINATOR", "MEMBERS", "LAG", "SECONDS BEHIND"]);
    for group in groups {
        let [members, lag, seconds] = stats_of(&group.id).map(output::or_dash);
        table.row(vec![
            group.id,
            group.kind,
            group.state,
            group.coordinator.to_string(),
            members,
            lag,
            seconds,
        ]);
    }
    Ok(table.print()?)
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
