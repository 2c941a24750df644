//! `ottla queue list` shows the totals of each share group.

use crate::args::{ConnectArgs, OutputArgs};
use crate::commands::coordinators;
use crate::commands::group::share_summary::Summary;
use crate::output::{self, Table, note};
use anyhow::ensure;
use clap::Args;
use ottla_client::{Admin, ClientError};
use ottla_types::{ErrorCode, OFFSETS_TOPIC};
use std::collections::BTreeSet;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Show only queues whose name contains this text.
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: ListArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let text = args.filter.unwrap_or_default();
    let mut groups = admin.list_groups().await?;
    groups.retain(|group| group.kind.eq_ignore_ascii_case("share") && group.id.contains(&text));
    let mut queues = Vec::new();
    let mut failures = Vec::new();
    for group in &groups {
        match read(&admin, &group.id).await {
            Ok(queue) => queues.push(queue),
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {}
            Err(error) => failures.push(format!("{} is not listed: {error}", group.id)),
        }
    }
    if args.output.is_json() {
        output::json(&queues.iter().map(Summary::as_json).collect())?;
    } else if groups.is_empty() {
        note!("no queues");
    } else {
        print(&queues)?;
    }
    failures.extend(queues.iter().flat_map(Summary::uncounted));
    ensure!(failures.is_empty(), "{}", failures.join("\n       "));
    coordinators::ensure_all_answered(&admin, OFFSETS_TOPIC, "queues").await
}

async fn read(admin: &Admin, name: &str) -> Result<Summary, ClientError> {
    Summary::read(admin, admin.describe_group(name).await?).await
}

fn print(queues: &[Summary]) -> std::io::Result<()> {
    let mut table = Table::new(&[
        "QUEUE",
        "PAUSED",
        "WORKERS",
        "LAG",
        "DUE",
        "IN FLIGHT",
        "DELAYED",
        "DEAD",
        "OLDEST DUE",
        "TOPICS",
    ]);
    for queue in queues {
        let name = &queue.group.id;
        let lag = queue.lag.total();
        let totals = queue.totals();
        let paused = queue.status.as_ref().map(|status| if status.is_paused { "yes" } else { "no" });
        let mut topics: BTreeSet<&str> = queue.lag.offsets.keys().map(|at| at.topic.as_str()).collect();
        topics.extend(queue.status.iter().flat_map(|status| &status.topics).map(String::as_str));
        let is_polled =
            queue.lag.offsets.values().flatten().any(|it| it.due.as_ref().is_some_and(|due| due.is_polled));
        let workers = match (queue.group.members.len(), is_polled) {
            (members, false) => members.to_string(),
            (0, true) => "SQS".to_owned(),
            (members, true) => format!("{members}+SQS"),
        };
        let mut cells = vec![name.clone(), output::or_dash(paused), workers];
        cells.extend(
            [lag.records, totals.due, totals.in_flight, totals.delayed, totals.dead].map(output::or_dash),
        );
        cells.extend([totals.oldest_due(), Vec::from_iter(topics).join(",")]);
        table.row(cells);
        for problem in queue.problems() {
            note!("warning: {name}: {problem}");
        }
        if lag.unknown_partitions > 0 {
            note!("warning: {name}: some partitions are not counted");
        }
    }
    table.print()
}
