//! `ottla mirror list` and `ottla mirror describe`

use super::target::{Selection, partitions};
use super::watch;
use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note, or_dash};
use crate::time::format_duration;
use clap::Args;
pub(super) use ottla_admin::mirror::{by_reason, failures, notices};
use ottla_admin::mirror::{partition_lag, states, topic_lag, total_lag};
use ottla_client::mirror::MirrorStatus;
use serde_json::json;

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
        let (lag, notices) = (total_lag(status).to_string(), notices(status).len().to_string());
        table.row(vec![status.name.clone(), address(status), states(status), lag, notices]);
    }
    table.print()?;
    mirrors.iter().for_each(explain_lag);
    Ok(())
}

fn explain_lag(status: &MirrorStatus) {
    if let Some(explanation) = total_lag(status).explain(&format!("the lag of mirror {}", status.name)) {
        note!("note: {explanation}");
    }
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
    explain_lag(&status);
    Ok(notices(&status).iter().try_for_each(|notice| output::line(notice))?)
}

fn address(status: &MirrorStatus) -> String {
    or_dash(status.config.get("bootstrap.servers").and_then(Option::as_ref))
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
            topic_lag(status, topic).to_string(),
            or_dash(topic.lag_ms().map(format_duration)),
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
            partition_lag(status, partition).to_string(),
            or_dash(partition.lag_ms.map(format_duration)),
        ]);
    }
    table
}
