//! `ottla mirror list` and `ottla mirror describe`

use super::target::{Selection, abbreviate, partitions};
use super::watch;
use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, count, or_dash};
use crate::time::format_duration;
use clap::Args;
use ottla_client::mirror::{MirrorState, MirrorStatus, PartitionStatus};
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
pub(super) struct DescribeArgs {
    /// Keep printing the progress, the rate and the remaining time.
    #[arg(short, long)]
    watch: bool,
    /// Show each partition with its offsets, instead of each topic.
    #[arg(long)]
    partitions: bool,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn list(args: ListArgs) -> anyhow::Result<()> {
    let mirrors = args.connect.admin().await?.mirrors().await?;
    if args.output.is_json() {
        return Ok(output::json(&json!(mirrors))?);
    }
    let mut table = Table::new(&["MIRROR", "SOURCE", "TOPICS", "LAG", "NOTICES"]);
    for status in &mirrors {
        let (lag, notices) = (or_dash(total_lag(status)), notices(status).len().to_string());
        table.row(vec![status.name.clone(), address(status), states(status), lag, notices]);
    }
    Ok(table.print()?)
}

pub(super) async fn run(args: DescribeArgs) -> anyhow::Result<()> {
    let admin = args.selection.target.connect.admin().await?;
    if args.watch {
        return tokio::select! {
            failed = watch::run(&admin, &args.selection, args.partitions) => failed,
            () = output::closed() => Ok(()),
        };
    }
    let status = args.selection.status(&admin).await?;
    if args.selection.target.output.is_json() {
        return Ok(output::json(&json!(status))?);
    }
    print_table(&status, args.partitions)?;
    Ok(notices(&status).iter().try_for_each(|notice| output::line(notice))?)
}

fn address(status: &MirrorStatus) -> String {
    or_dash(status.config.get("bootstrap.servers").and_then(Option::as_ref))
}

/// Counts the topics in each state, as in `2 MIRRORING, 1 STOPPED`.
pub(super) fn states(status: &MirrorStatus) -> String {
    let counts = MirrorState::ALL.into_iter().filter_map(|state| {
        let topics = status.topics.iter().filter(|topic| topic.state() == state).count();
        (topics > 0).then(|| format!("{topics} {state}"))
    });
    counts.reduce(|all, next| format!("{all}, {next}")).unwrap_or_else(|| "no topics".to_owned())
}

/// The offsets that remain to be copied, or `None` if that is unknown for a partition.
pub(super) fn total_lag(status: &MirrorStatus) -> Option<u64> {
    partitions(status).map(|(_, partition)| remaining(partition)).sum()
}

fn remaining(partition: &PartitionStatus) -> Option<u64> {
    if partition.state >= MirrorState::Stopping { Some(0) } else { partition.lag() }
}

pub(super) fn print_table(status: &MirrorStatus, by_partition: bool) -> std::io::Result<()> {
    let MirrorStatus { name, source_cluster_id, .. } = status;
    output::line(&format!(
        "mirror {name} of cluster {source_cluster_id} at {}: {}",
        address(status),
        states(status)
    ))?;
    if status.topics.is_empty() {
        return Ok(());
    }
    if by_partition { partition_table(status) } else { topic_table(status) }.print()
}

fn topic_table(status: &MirrorStatus) -> Table {
    let mut table = Table::new(&["TOPIC", "STATE", "PARTITIONS", "LAG", "BEHIND"]);
    for topic in &status.topics {
        table.row(vec![
            topic.name.clone(),
            topic.state().to_string(),
            topic.partitions.len().to_string(),
            or_dash(topic.partitions.iter().map(remaining).sum::<Option<u64>>()),
            or_dash(
                topic.partitions.iter().filter_map(|partition| partition.lag_ms).max().map(format_duration),
            ),
        ]);
    }
    table
}

fn partition_table(status: &MirrorStatus) -> Table {
    let mut table =
        Table::new(&["TOPIC", "PARTITION", "STATE", "END", "SOURCE-END", "STOP", "LAG", "BEHIND"]);
    for (topic, partition) in partitions(status) {
        table.row(vec![
            topic.to_owned(),
            partition.partition.to_string(),
            partition.state.to_string(),
            or_dash(partition.end_offset),
            or_dash(partition.source_end_offset),
            or_dash(partition.stop_offset),
            or_dash(remaining(partition)),
            or_dash(partition.lag_ms.map(format_duration)),
        ]);
    }
    table
}

/// One line for each condition that may need attention.
pub(super) fn notices(status: &MirrorStatus) -> Vec<String> {
    let name = &status.name;
    let mut lines = failures(status);
    lines.extend(status.source_error.iter().map(|error| format!("source: {error}")));
    if status.is_paused {
        lines.push(format!("paused: `ottla mirror resume {name}` continues"));
    } else if status.started.is_empty() && status.topics.is_empty() {
        lines.push(format!("not started: `ottla mirror start {name}` begins to copy"));
    }
    for topic in &status.topics {
        let stopped = topic.partitions.iter().filter(|partition| partition.stop_offset.is_some());
        if let late @ 1.. = stopped.filter_map(PartitionStatus::lag).sum::<u64>() {
            lines.push(format!(
                "late writes: {}: the source has {} beyond the stop, from a forgotten producer or before a failover",
                topic.name,
                count(late as usize, "offset")
            ));
        }
        if let skipped @ 1.. = topic.partitions.iter().map(|partition| partition.skipped_offsets).sum::<u64>()
        {
            let offsets = count(skipped as usize, "offset");
            lines.push(format!("skipped: {}: the source deleted {offsets} before the copy", topic.name));
        }
    }
    lines.extend(status.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.extend(
        by_reason(status, |partition| partition.waiting_for.clone()).map(|line| format!("waiting: {line}")),
    );
    lines
}

pub(super) fn failures(status: &MirrorStatus) -> Vec<String> {
    let lines = partitions(status).filter_map(|(topic, partition)| {
        let failure = partition.failure.as_ref()?;
        let (cause, remedy) = (json!(failure.cause), failure.remedy(&status.name, topic));
        Some(format!(
            "failed: {topic}-{} ({}): {}; {remedy}",
            partition.partition,
            cause.as_str()?,
            failure.message
        ))
    });
    lines.collect()
}

/// Yields one line for all partitions that have the same reason.
pub(super) fn by_reason(
    status: &MirrorStatus,
    reason_of: fn(&PartitionStatus) -> Option<String>,
) -> impl Iterator<Item = String> {
    let mut reasons: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (topic, partition) in partitions(status) {
        if let Some(reason) = reason_of(partition) {
            reasons.entry(reason).or_default().push(format!("{topic}-{}", partition.partition));
        }
    }
    reasons.into_iter().map(|(reason, partitions)| format!("{}: {reason}", abbreviate(&partitions)))
}
