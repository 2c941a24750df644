//! `ottla queue retry`, `discard`, `run`, `cancel` and `purge` change the jobs that the user chooses.

use super::Target;
use super::jobs::Conditions;
use crate::args::OutputArgs;
use crate::exit::Usage;
use crate::output::{self, Table, note};
use crate::progress::Progress;
use anyhow::{bail, ensure};
use clap::Args;
use ottla_admin::jobs;
use ottla_admin::text::abbreviate;
use ottla_client::{Admin, JobPass, JobQuery};
use ottla_types::jobs::{JobId, JobState, Selection, Tally, Verb};
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    #[command(flatten)]
    target: Target,
    /// The jobs, as TOPIC/PARTITION/OFFSET.
    #[arg(value_name = "JOB")]
    ids: Vec<JobId>,
    #[command(flatten)]
    conditions: Conditions,
    /// Take all jobs in that state.
    #[arg(long, conflicts_with_all = ["ids", "key", "headers"])]
    all: bool,
    /// Take at most this many jobs.
    #[arg(short = 'n', long, value_name = "N", conflicts_with = "ids")]
    count: Option<u64>,
    /// Only count the jobs.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct PurgeArgs {
    #[command(flatten)]
    target: Target,
    /// Only count the jobs.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: ChangeArgs, state: JobState, verb: Verb) -> anyhow::Result<()> {
    let selection = Selection { ids: args.ids.into_iter().collect(), ..args.conditions.selection() };
    if selection == Selection::default() && !args.all {
        bail!(Usage("name the jobs, or choose them with --key, --header or --all"));
    }
    let query = JobQuery {
        selection,
        limit: args.count.unwrap_or(u64::MAX),
        is_dry_run: args.dry_run,
        ..JobQuery::of_all(&args.target.name, state, verb)
    };
    execute(&args.target, query, &args.output).await
}

pub(super) async fn purge(args: PurgeArgs) -> anyhow::Result<()> {
    let query = JobQuery {
        is_dry_run: args.dry_run,
        ..JobQuery::of_all(&args.target.name, JobState::Due, Verb::Purge)
    };
    execute(&args.target, query, &args.output).await
}

async fn execute(target: &Target, query: JobQuery, format: &OutputArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(target.connect.connect().await?).await?;
    let mut pass = jobs::begin(&admin, query).await?;
    let finished = finish(&mut pass).await;
    let JobPass { query, tally, .. } = &pass;
    if format.is_json() {
        output::json(&json!({"group": query.group, "executed": !query.is_dry_run, "jobs": tally.total(),
            "at_least": tally.is_lower_bound, "skipped": tally.skipped(), "partitions": partitions_json(tally, "jobs")}))?;
    } else {
        let count = jobs::total(tally, "job");
        let mood = if query.is_dry_run { "would be " } else { "" };
        output::line(&format!("queue {}: {count} {mood}{}", query.group, jobs::outcome(query)))?;
    }
    conclude(tally, finished)?;
    let named = query.selection.ids.len() as u64;
    let unknown = named.saturating_sub(tally.total());
    ensure!(
        unknown == 0 || tally.is_lower_bound,
        "{unknown} of {} not found among the {} ones",
        output::count(named as usize, "job"),
        query.state.name()
    );
    Ok(())
}

pub(super) async fn finish(pass: &mut JobPass) -> anyhow::Result<()> {
    let mut progress = Progress::beside_output(false);
    while pass.advance().await?.is_some() {
        progress.show(|| output::count(pass.tally.total() as usize, "job"));
    }
    Ok(())
}

/// Fails if the pass has stopped early or has left out jobs.
pub(super) fn conclude(tally: &Tally, finished: anyhow::Result<()>) -> anyhow::Result<()> {
    if tally.duplicates > 0 {
        note!("skipped {}", output::count(tally.duplicates as usize, "duplicate letter"));
    }
    for (title, ids) in
        [("the records are gone", &tally.missing), ("the letters are malformed", &tally.malformed)]
    {
        if !ids.is_empty() {
            note!("warning: {title}: {}", abbreviate(&Vec::from_iter(ids.iter().map(ToString::to_string))));
        }
    }
    if let Some(explanation) = jobs::uncertainty(tally, finished.is_ok()) {
        note!("note: {explanation}");
    }
    finished?;
    let omissions = jobs::omissions(tally);
    ensure!(omissions.is_empty(), "{}", omissions.join("\n       "));
    Ok(())
}

pub(super) fn partitions_json(tally: &Tally, field: &str) -> Value {
    tally
        .partitions()
        .map(|(at, jobs)| json!({"topic": at.topic, "partition": at.partition, field: jobs}))
        .collect()
}

pub(super) fn print_partitions(tally: &Tally, heading: &'static str) -> std::io::Result<()> {
    let mut table = Table::new(&["TOPIC", "PARTITION", heading]);
    for (at, jobs) in tally.partitions() {
        table.row(vec![at.topic, at.partition.to_string(), jobs.to_string()]);
    }
    if tally.total() == 0 { Ok(()) } else { table.print() }
}
