//! `ottla group describe` shows a group's offsets, lag and members.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use anyhow::Context;
use clap::Args;
use ottla_admin::lag::{self, GroupLag, PartitionLag, PartitionProgress};
use ottla_client::{Admin, AwaitedMember, GroupDescription, Isolation, OffsetSpec};
use ottla_types::ErrorCode;
use serde_json::json;
use std::collections::BTreeSet;

pub(super) const HIDDEN_TOPICS_NOTE: &str =
    "note: the lag is unknown in the topics that this user may not describe";

#[derive(Debug, Args)]
pub(crate) struct DescribeArgs {
    /// ID of the group.
    group: String,
    /// Show members and their assignments instead of offsets.
    #[arg(long)]
    members: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: DescribeArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let group = admin.describe_group(&args.group).await?;
    show(admin, group, args).await
}

pub(crate) async fn run_for_queue(args: DescribeArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let group = admin.describe_group(&args.group).await?;
    super::share::require_share_group(&group)?;
    show(admin, group, args).await
}

async fn show(admin: Admin, group: GroupDescription, args: DescribeArgs) -> anyhow::Result<()> {
    if args.members {
        let report = admin.if_offered(admin.broker_report(group.coordinator)).await;
        let awaited = report.as_ref().ok().and_then(Option::as_ref).map(|report| &*report.awaited_members);
        members(&group, awaited, &args.output)?;
        return report.map(drop).context("the members that a rebalance waits for are unknown");
    }
    if group.kind == "share" {
        return super::share::describe(&admin, &group, &args.output).await;
    }
    let mut found = lag::of_group(&admin, &group, |_| true).await?;
    let has_failed =
        |row: &&PartitionProgress| row.end.is_err_and(|code| code != ErrorCode::UnknownTopicOrPartition);
    let failed: Vec<_> = found.partitions.iter().filter(has_failed).map(|row| row.at.clone()).collect();
    // This lookup waits for new leaders. If one stays away, the other partitions are still shown.
    let awaited = admin.offsets(&failed, OffsetSpec::Latest, Isolation::ReadUncommitted).await;
    if !failed.is_empty() {
        found = lag::of_group(&admin, &group, |_| true).await?;
    }
    print(&group, &found, &args.output)?;
    awaited.context("the lag of some partitions is unknown")?;
    Ok(())
}

fn print(group: &GroupDescription, found: &GroupLag, format: &OutputArgs) -> anyhow::Result<()> {
    let rows = &found.partitions;
    let total = found.total();
    if format.is_json() {
        let partitions = rows.iter().map(|row| {
            json!({"topic": row.at.topic, "partition": row.at.partition, "committed_offset": row.committed,
                "end_offset": row.end.ok(), "lag": row.lag.records(), "member": row.member})
        });
        let partitions: Vec<_> = partitions.collect();
        return Ok(output::json(&json!({"group": group.id, "type": group.kind, "state": group.state,
            "assignor": group.assignor, "coordinator": group.coordinator, "members": group.members.len(),
            "lag": total.records, "unknown_partitions": total.unknown_partitions,
            "unlisted_partitions": found.unlisted_partitions, "partitions": partitions}))?);
    }
    heading(group)?;
    output::line(&format!("Lag          {}", output::or_dash(found.records())))?;
    output::line("")?;
    let mut table = Table::new(&["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"]);
    for row in rows {
        let [committed, end, lag] = [row.committed, row.end.ok(), row.lag.records()].map(output::or_dash);
        let member = output::or_dash(row.member.as_ref());
        table.row(vec![row.at.topic.clone(), row.at.partition.to_string(), committed, end, lag, member]);
    }
    table.print()?;
    explain_total(found);
    if found.has_hidden_topics {
        note!("{HIDDEN_TOPICS_NOTE}");
    }
    Ok(())
}

/// Names what the total lag lacks.
fn explain_total(found: &GroupLag) {
    let rows = &found.partitions;
    let uncommitted =
        found.unlisted_partitions + rows.iter().filter(|row| row.lag == PartitionLag::Uncommitted).count();
    if uncommitted > 0 {
        note!(
            "note: the lag is unknown in {} with records but no committed offset",
            output::count(uncommitted, "partition")
        );
    }
    let ahead = rows.iter().filter(|row| row.lag == PartitionLag::BeyondEnd).count();
    if ahead > 0 {
        note!(
            "warning: the committed offset is beyond the end of {}. A consumer resumes there by its \
             auto.offset.reset, and may skip records; see `ottla group reset-offsets`",
            output::count(ahead, "partition")
        );
    }
    let left: BTreeSet<&str> =
        rows.iter().filter(|row| row.is_left).map(|row| row.at.topic.as_str()).collect();
    for topic in left {
        note!("note: topic {topic:?} is not counted, because no member subscribes to it");
    }
}

pub(super) fn heading(group: &GroupDescription) -> std::io::Result<()> {
    output::line(&format!("Group        {} ({})", group.id, group.kind))?;
    output::line(&format!("State        {}", group.state))?;
    output::line(&format!("Coordinator  broker {}", group.coordinator))?;
    let assignor = if group.assignor.is_empty() { "-" } else { &group.assignor };
    output::line(&format!("Members      {}, assignor {assignor}", group.members.len()))
}

/// `awaited` is `None` if the coordinator has not told which members it waits for.
fn members(
    group: &GroupDescription,
    awaited: Option<&[AwaitedMember]>,
    args: &OutputArgs,
) -> anyhow::Result<()> {
    let waited_ms = |member: &str| {
        Some(awaited?.iter().find(|one| one.group == group.id && one.member == member)?.waited_ms)
    };
    if args.is_json() {
        let list = group.members.iter().map(|member| {
            let assignment: Vec<_> = member
                .assignment
                .iter()
                .map(|at| json!({"topic": at.topic, "partition": at.partition}))
                .collect();
            json!({"member": member.id, "instance_id": member.instance_id, "client_id": member.client_id,
                "host": member.host, "assignment": assignment, "awaited_ms": waited_ms(&member.id)})
        });
        return Ok(output::json(&list.collect())?);
    }
    heading(group)?;
    output::line("")?;
    let mut table = Table::new(&["MEMBER", "CLIENT", "HOST", "REBALANCE", "PARTITIONS"]);
    for member in &group.members {
        let mut assignment: Vec<_> = member.assignment.iter().map(ToString::to_string).collect();
        assignment.sort();
        let assignment = if assignment.is_empty() { "-".to_owned() } else { assignment.join(",") };
        let rebalance = match waited_ms(&member.id) {
            Some(ms) => format!("awaited for {} s", ms / 1000),
            None if awaited.is_none() && group.state != "Stable" => "unknown".to_owned(),
            None => "-".to_owned(),
        };
        table.row(vec![
            member.id.clone(),
            member.client_id.clone(),
            member.host.clone(),
            rebalance,
            assignment,
        ]);
    }
    Ok(table.print()?)
}
