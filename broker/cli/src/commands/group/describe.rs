//! `ottla group describe` shows a group's offsets, lag and members.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table};
use clap::Args;
use ottla_client::{
    Admin, AwaitedMember, ClientError, CommittedOffset, GroupDescription, Isolation, OffsetSpec,
};
use ottla_types::TopicPartition;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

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

struct Row {
    at: TopicPartition,
    committed: Option<i64>,
    end: Option<i64>,
    member: Option<String>,
}

impl Row {
    fn lag(&self) -> Option<i64> {
        Some((self.end? - self.committed?).max(0))
    }
}

pub(super) async fn run(args: DescribeArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let group = admin.describe_group(&args.group).await?;
    if args.members {
        let report = admin.broker_report(group.coordinator).await.unwrap_or_default();
        return members(&group, &report.awaited_members, &args.output);
    }
    if group.kind == "share" {
        return super::share::describe(&admin, &group, &args.output).await;
    }
    let committed = admin.group_offsets(&args.group).await?;
    let rows = rows(&admin, &group, &committed).await?;
    let lag: i64 = rows.iter().filter_map(Row::lag).sum();
    if args.output.is_json() {
        let partitions = rows.iter().map(|row| {
            json!({"topic": row.at.topic, "partition": row.at.partition, "committed_offset": row.committed,
                "end_offset": row.end, "lag": row.lag(), "member": row.member})
        });
        let partitions: Vec<_> = partitions.collect();
        return Ok(output::json(&json!({"group": group.id, "type": group.kind, "state": group.state,
            "assignor": group.assignor, "coordinator": group.coordinator, "members": group.members.len(),
            "lag": lag, "partitions": partitions}))?);
    }
    heading(&group)?;
    output::line(&format!("Lag          {lag}"))?;
    output::line("")?;
    let mut table = Table::new(&["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"]);
    for row in rows {
        let [committed, end, lag] = [row.committed, row.end, row.lag()].map(output::or_dash);
        let member = output::or_dash(row.member);
        table.row(vec![row.at.topic, row.at.partition.to_string(), committed, end, lag, member]);
    }
    Ok(table.print()?)
}

pub(super) fn heading(group: &GroupDescription) -> std::io::Result<()> {
    output::line(&format!("Group        {} ({})", group.id, group.kind))?;
    output::line(&format!("State        {}", group.state))?;
    output::line(&format!("Coordinator  broker {}", group.coordinator))?;
    let assignor = if group.assignor.is_empty() { "-" } else { &group.assignor };
    output::line(&format!("Members      {}, assignor {assignor}", group.members.len()))
}

/// Builds a row for each partition that is assigned or has a committed offset.
async fn rows(
    admin: &Admin,
    group: &GroupDescription,
    committed: &BTreeMap<TopicPartition, CommittedOffset>,
) -> Result<Vec<Row>, ClientError> {
    let mut readers: BTreeMap<&TopicPartition, &str> = BTreeMap::new();
    for member in &group.members {
        readers.extend(member.assignment.iter().map(|at| (at, member.client_id.as_str())));
    }
    let all: BTreeSet<&TopicPartition> = committed.keys().chain(readers.keys().copied()).collect();
    let ends = end_offsets(admin, &Vec::from_iter(all.iter().copied().cloned())).await?;
    let mut rows = Vec::new();
    for at in all {
        let end = ends.get(at).copied();
        let committed = committed.get(at).map(|committed| committed.offset);
        let member = readers.get(at).map(|client_id| (*client_id).to_owned());
        rows.push(Row { at: at.clone(), committed, end, member });
    }
    Ok(rows)
}

/// Leaves out the partitions that no longer exist.
async fn end_offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    let (spec, isolation) = (OffsetSpec::Latest, Isolation::ReadUncommitted);
    let mut ends = BTreeMap::new();
    let mut failed = Vec::new();
    for (at, result) in admin.offsets_of(partitions, spec, isolation).await {
        match result {
            Ok(end) => _ = ends.insert(at, end),
            Err(ottla_types::ErrorCode::UnknownTopicOrPartition) => {}
            Err(_) => failed.push(at),
        }
    }
    ends.extend(admin.offsets(&failed, spec, isolation).await?);
    Ok(ends)
}

fn members(group: &GroupDescription, awaited: &[AwaitedMember], args: &OutputArgs) -> anyhow::Result<()> {
    let waited_ms = |member: &str| {
        Some(awaited.iter().find(|one| one.group == group.id && one.member == member)?.waited_ms)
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
        let rebalance =
            waited_ms(&member.id).map_or("-".to_owned(), |ms| format!("awaited for {} s", ms / 1000));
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
