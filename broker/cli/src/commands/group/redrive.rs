//! `ottla group redrive` and `ottla queue redrive` return the dead letters of a share group to their topics.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use crate::progress::Progress;
use anyhow::{Context, ensure};
use clap::Args;
use ottla_client::{Admin, Redrive, RedriveOptions, RedriveReport};
use ottla_types::TopicPartition;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A message names this many offsets of a partition. JSON has all of them.
const NAMED_OFFSETS: usize = 10;

#[derive(Debug, Args)]
pub(crate) struct RedriveArgs {
    /// ID of the share group.
    group: String,
    /// Produce at most this many records.
    #[arg(short = 'n', long, visible_alias = "count", value_name = "N")]
    max_messages: Option<u64>,
    /// Only show how many records each partition would get.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) async fn run(args: RedriveArgs, only_this_group: bool) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let mut options = RedriveOptions::default();
    options.dry_run = args.dry_run;
    options.max_records = args.max_messages;
    options.only_this_group = only_this_group;
    let mut redrive = admin.redrive(&args.group, &options).await?;
    let finished = finish(&mut redrive).await;
    let report = redrive.report();
    if args.output.is_json() { output::json(&as_json(&args, report)) } else { print(&args, report) }?;
    warn("these records were deleted, and their letters have no copy", &report.missing);
    warn("these letters name no valid source", &report.malformed);
    let removed = output::count(report.removed as usize, "record");
    if report.removed > 0 {
        note!("warning: the letters of ranges stand for {removed} that the topics lost before any delivery");
    }
    finished?;
    let skipped: usize = report.missing.values().chain(report.malformed.values()).map(Vec::len).sum();
    ensure!(skipped == 0, "skipped {} that cannot be redriven", output::count(skipped, "letter"));
    ensure!(report.removed == 0, "skipped {removed} that cannot be redriven");
    Ok(())
}

async fn finish(redrive: &mut Redrive) -> anyhow::Result<()> {
    let mut progress = Progress::beside_output(false);
    while redrive
        .advance()
        .await
        .context("the redrive stopped; the next one starts at the letter that failed")?
    {
        progress.show(|| output::count(total(redrive.report()), "record"));
    }
    Ok(())
}

fn total(report: &RedriveReport) -> usize {
    report.redriven.values().sum::<u64>() as usize
}

fn warn(problem: &str, skipped: &BTreeMap<TopicPartition, Vec<i64>>) {
    for (at, offsets) in skipped {
        let named: Vec<_> = offsets.iter().take(NAMED_OFFSETS).map(i64::to_string).collect();
        let rest = if offsets.len() > named.len() { ", ..." } else { "" };
        note!("warning: {problem}: {at} at offset {}{rest}", named.join(", "));
    }
}

fn as_json(args: &RedriveArgs, report: &RedriveReport) -> Value {
    let [missing, malformed] = [&report.missing, &report.malformed].map(|skipped| {
        let rows = skipped
            .iter()
            .map(|(at, offsets)| json!({"topic": at.topic, "partition": at.partition, "offsets": offsets}));
        rows.collect::<Value>()
    });
    let partitions: Value = report
        .redriven
        .iter()
        .map(|(at, records)| json!({"topic": at.topic, "partition": at.partition, "records": records}))
        .collect();
    json!({"group": args.group, "dead_letter_topic": report.dead_letter_topic, "executed": !args.dry_run,
        "redriven": total(report), "partitions": partitions, "duplicates": report.duplicates,
        "missing": missing, "malformed": malformed, "removed": report.removed})
}

fn print(args: &RedriveArgs, report: &RedriveReport) -> std::io::Result<()> {
    let (records, topic) = (output::count(total(report), "record"), &report.dead_letter_topic);
    let action = if args.dry_run { "would be redriven" } else { "redriven" };
    output::line(&format!("{}: {records} {action} from {topic}", args.group))?;
    if report.duplicates > 0 {
        note!("skipped {}", output::count(report.duplicates as usize, "duplicate letter"));
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "RECORDS"]);
    for (at, records) in &report.redriven {
        table.row(vec![at.topic.clone(), at.partition.to_string(), records.to_string()]);
    }
    if report.redriven.is_empty() { Ok(()) } else { table.print() }
}
