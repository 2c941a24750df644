//! `ottla queue jobs` lists the single jobs of a queue.

use super::Target;
use crate::args::OutputArgs;
use crate::commands::consume::with_contents;
use crate::output::{self, Table, note};
use crate::{escape, time};
use bytes::Bytes;
use clap::Args;
use ottla_admin::jobs;
use ottla_client::{Admin, FetchedRecord, JobQuery};
use ottla_types::jobs::{Excerpt, Job, JobId, JobState, Selection, Verb};
use serde_json::{Map, Value, json};

/// A cell shows this much of a key or a value.
const CELL_CHARS: usize = 60;

#[derive(Debug, Args)]
pub(super) struct Conditions {
    /// Take only jobs with this key.
    #[arg(short, long)]
    key: Option<String>,
    /// Take only jobs whose headers match, as in 'type=email|sms' or 'region!=eu'. Can be repeated.
    #[arg(short = 'H', long = "header", value_name = "CONDITION", value_parser = condition)]
    headers: Vec<String>,
}

fn condition(text: &str) -> Result<String, &'static str> {
    // An empty condition would choose all jobs.
    if text.trim().is_empty() { Err("must be a condition such as type=email") } else { Ok(text.to_owned()) }
}

impl Conditions {
    pub(super) fn selection(&self) -> Selection {
        Selection { key: self.key.clone(), headers: self.headers.join(","), ..Selection::default() }
    }
}

#[derive(Debug, Args)]
pub(super) struct JobsArgs {
    #[command(flatten)]
    target: Target,
    /// List only the due, running, delayed or dead jobs [default: all four].
    #[arg(short, long)]
    state: Option<JobState>,
    #[command(flatten)]
    conditions: Conditions,
    /// List at most this many jobs of each state.
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    count: u64,
    /// Continue a list at this position, which the previous page has named.
    #[arg(long, value_name = "POSITION", requires = "state")]
    from: Option<JobId>,
    #[command(flatten)]
    output: OutputArgs,
}

/// The listed jobs of one state, and the position of the next one.
struct Page {
    state: JobState,
    jobs: Vec<Job>,
    next: Option<JobId>,
    omissions: Vec<String>,
}

pub(super) async fn run(args: JobsArgs) -> anyhow::Result<()> {
    let admin = args.target.connect.admin().await?;
    let mut states = args.state.map_or(JobState::ALL.to_vec(), |state| vec![state]);
    if args.state.is_none()
        && admin
            .queue_status(&args.target.name)
            .await?
            .is_some_and(|status| status.dead_letter_topic.is_none())
    {
        states.retain(|state| *state != JobState::Dead);
    }
    let mut pages = Vec::new();
    for state in states {
        match read(&admin, &args, state).await {
            Ok(page) => pages.push(page),
            Err(error) if pages.is_empty() => return Err(error),
            Err(error) => {
                show(&args, &pages)?;
                return Err(error.context(format!("cannot list the {} jobs", state.name())));
            }
        }
    }
    show(&args, &pages)
}

fn show(args: &JobsArgs, pages: &[Page]) -> anyhow::Result<()> {
    // The same records are hidden from each state.
    if let Some(omission) = pages.iter().find_map(|page| page.omissions.first()) {
        note!("note: {omission}");
    }
    if args.output.is_json() {
        let jobs: Value =
            pages.iter().flat_map(|page| page.jobs.iter().map(|job| as_json(page.state, job))).collect();
        let next = pages
            .iter()
            .filter_map(|page| Some((page.state.name().to_owned(), json!(page.next.as_ref()?.to_string()))));
        return Ok(output::json(
            &json!({"group": args.target.name, "jobs": jobs, "next": Map::from_iter(next)}),
        )?);
    }
    print(pages)?;
    for Page { state, next, .. } in pages {
        if let Some(next) = next {
            note!("note: more jobs are {0}; continue with --state {0} --from {next}", state.name());
        }
    }
    Ok(())
}

async fn read(admin: &Admin, args: &JobsArgs, state: JobState) -> anyhow::Result<Page> {
    let query = JobQuery {
        selection: args.conditions.selection(),
        limit: args.count + 1,
        ..JobQuery::of_all(&args.target.name, state, Verb::List)
    };
    let mut pass = jobs::begin(admin, query).await?;
    if let Some(from) = &args.from {
        pass.skip_to(from)?;
    }
    let mut jobs = Vec::new();
    while let Some(more) = pass.advance().await? {
        jobs.extend(more);
    }
    let next = jobs.get(args.count as usize).map(|job| job.position().clone());
    jobs.truncate(args.count as usize);
    Ok(Page { state, jobs, next, omissions: jobs::omissions(&pass.tally) })
}

fn as_json(state: JobState, job: &Job) -> Value {
    let bytes =
        |excerpt: &Option<Excerpt>| excerpt.as_ref().map(|excerpt| Bytes::copy_from_slice(&excerpt.0));
    let record = FetchedRecord {
        offset: job.id.offset,
        timestamp: job.timestamp,
        key: bytes(&job.key),
        value: bytes(&job.value),
        headers: job.headers.iter().map(|(name, value)| (name.clone(), bytes(value))).collect(),
    };
    let fields = [
        ("id", json!(job.id.to_string())),
        ("state", json!(state.name())),
        ("topic", json!(job.id.at.topic)),
        ("partition", json!(job.id.at.partition)),
        ("offset", json!(job.id.offset)),
        ("timestamp", json!(job.timestamp)),
        ("attempts", json!(job.attempts)),
        ("next_at", json!(job.next_at)),
        ("error", json!(job.error)),
        ("worker", json!(job.worker)),
        ("letter", json!(job.letter.as_ref().map(ToString::to_string))),
        ("removed", json!(job.removed)),
        ("shortened", json!(job.is_shortened)),
    ];
    with_contents(fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(), &record)
}

fn print(pages: &[Page]) -> std::io::Result<()> {
    if pages.iter().all(|page| page.jobs.is_empty()) {
        note!("no jobs");
        return Ok(());
    }
    let mut table = Table::new(&["JOB", "STATE", "ATTEMPTS", "NEXT", "KEY", "VALUE", "LAST ERROR"]);
    for (state, job) in pages.iter().flat_map(|page| page.jobs.iter().map(|job| (page.state, job))) {
        let [key, value] =
            [&job.key, &job.value].map(|excerpt| excerpt.as_ref().map(|excerpt| cell(&excerpt.0)));
        let removed = job.removed.map(|jobs| format!("({})", output::count(jobs as usize, "removed record")));
        table.row(vec![
            job.id.to_string(),
            state.name().to_owned(),
            job.attempts.to_string(),
            output::or_dash(job.next_at.map(time::format)),
            output::or_dash(key),
            output::or_dash(removed.or(value)),
            output::or_dash(jobs::last_error_line(job)),
        ]);
    }
    table.print()
}

fn cell(bytes: &[u8]) -> String {
    let mut escaped = Vec::new();
    _ = escape::write_bytes(&mut escaped, bytes);
    let text = String::from_utf8_lossy(&escaped);
    match text.char_indices().nth(CELL_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into_owned(),
    }
}
