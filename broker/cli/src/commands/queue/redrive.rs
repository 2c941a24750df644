//! `ottla queue redrive` and `ottla group redrive` retry all dead jobs of a share group.

use super::change::{conclude, finish, partitions_json, print_partitions};
use crate::args::{ConnectArgs, OutputArgs};
use crate::output;
use clap::Args;
use ottla_admin::jobs;
use ottla_client::{Admin, JobQuery};
use ottla_types::jobs::{JobId, JobState, Verb};
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub(crate) struct RedriveArgs {
    /// ID of the share group.
    group: String,
    /// Retry at most this many jobs.
    #[arg(short = 'n', long, visible_alias = "count", value_name = "N")]
    max_messages: Option<u64>,
    /// Only show how many jobs each partition would get.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) async fn run(args: RedriveArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let query = JobQuery {
        limit: args.max_messages.unwrap_or(u64::MAX),
        is_dry_run: args.dry_run,
        ..JobQuery::of_all(&args.group, JobState::Dead, Verb::Retry)
    };
    let mut pass = jobs::begin(&admin, query).await?;
    let topic = pass.rest.front().map(|(at, _)| at.topic.clone()).unwrap_or_default();
    let finished = finish(&mut pass).await;
    let tally = &pass.tally;
    if args.output.is_json() {
        output::json(&json!({"group": args.group, "dead_letter_topic": topic, "executed": !args.dry_run,
            "redriven": tally.total(), "partitions": partitions_json(tally, "records"), "duplicates": tally.duplicates,
            "missing": offsets_json(&tally.missing), "malformed": offsets_json(&tally.malformed),
            "at_least": tally.is_lower_bound, "removed": tally.removed, "still_dead": tally.blocked + tally.refused}))?;
    } else {
        let records = jobs::total(tally, "record");
        let action = if args.dry_run { "would be redriven" } else { "redriven" };
        output::line(&format!("{}: {records} {action} from {topic}", args.group))?;
        print_partitions(tally, "RECORDS")?;
    }
    conclude(tally, finished)
}

fn offsets_json(ids: &[JobId]) -> Value {
    let mut ids = ids.to_vec();
    ids.sort();
    let rows = ids.chunk_by(|a, b| a.at == b.at).map(|ids| {
        let offsets: Vec<_> = ids.iter().map(|id| id.offset).collect();
        json!({"topic": ids[0].at.topic, "partition": ids[0].at.partition, "offsets": offsets})
    });
    rows.collect()
}
