//! Runs one step of a redrive: a dry run, the planner's check of it, and a pass over the same letters.

use super::kafka::text;
use ottla_client::{Admin, ClientError, Redrive, RedriveOptions, RedriveReport};
use ottla_operator_core::groups::{RedriveCounts, RedriveOutcome, RedriveStep};
use ottla_types::TopicPartition;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

const MAX_RECORDS: u64 = 1000;
/// Bounds a step whose letters are large, or belong to other groups.
const MAX_FETCHES: usize = 8;
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);
/// Jobs for alternating partitions take a round trip each, and a pass that times out loses some of its progress.
const PASS_TIMEOUT: Duration = Duration::from_secs(90);
/// Bounds each other part of a step.
const TIMEOUT: Duration = Duration::from_secs(20);
const CHANGED: &str = "the dead-letter topic or the progress in it has changed meanwhile";

/// Offsets in the dead-letter topic.
type Letters = BTreeMap<TopicPartition, Range<i64>>;

pub(super) async fn run(admin: &Admin, step: &RedriveStep) -> Result<RedriveOutcome, String> {
    let mut options = RedriveOptions::default();
    options.max_records = Some(MAX_RECORDS);
    options.dry_run = true;
    let mut preview = open(admin, step, &options).await?;
    if step.end_offsets.is_empty() {
        return Ok(RedriveOutcome::Started { end_offsets: end_offsets(&preview) });
    }
    let remaining = remaining(&preview, &step.end_offsets);
    confine(&mut preview, remaining.clone())?;
    let previewed = bounded(TIMEOUT, advance(&mut preview, MAX_FETCHES)).await;
    // A record that is missing now may exist by the time of the real pass.
    let sources = preview.report().redriven.keys().chain(preview.report().missing.keys());
    if let Err(message) = step.check_sources(sources.map(|source| source.topic.as_str())) {
        return Ok(RedriveOutcome::Failed { counts: RedriveCounts::default(), message });
    }
    let unchecked = previewed?;

    options.max_records = None;
    options.dry_run = false;
    options.allowed_topics = Some(step.allowed_topics.clone());
    options.only_this_group = true;
    options.delivery_timeout = Some(DELIVERY_TIMEOUT);
    let mut pass = open(admin, step, &options).await?;
    confine(&mut pass, before(remaining, &unchecked))?;
    let result = bounded(PASS_TIMEOUT, advance(&mut pass, usize::MAX)).await;
    let counts = counts(pass.report());
    Ok(match result {
        Ok(_) => RedriveOutcome::Advanced { counts, is_complete: unchecked.is_empty() },
        Err(message) => RedriveOutcome::Failed { counts, message },
    })
}

/// The client takes the topic from the group's settings, which may no longer be those that the planner admitted.
async fn open(admin: &Admin, step: &RedriveStep, options: &RedriveOptions) -> Result<Redrive, String> {
    let pass = bounded(TIMEOUT, admin.redrive(&step.group_id, options)).await?;
    let names = [pass.report().dead_letter_topic.clone()];
    let (_, topic) = bounded(TIMEOUT, admin.describe_topics(&names)).await?.pop().ok_or(CHANGED)?;
    let topic = topic.map_err(|error| error.to_string())?;
    let is_planned = topic.name == step.dead_letter_topic && topic.id.to_string() == step.topic_id;
    if is_planned { Ok(pass) } else { Err(CHANGED.to_owned()) }
}

fn confine(pass: &mut Redrive, letters: Letters) -> Result<(), String> {
    if pass.confine(letters) { Ok(()) } else { Err(CHANGED.to_owned()) }
}

/// Returns the letters that stay unread. They are noted after each fetch, because a pass that ends at its limit on
/// records may forget them.
async fn advance(pass: &mut Redrive, max_fetches: usize) -> Result<Letters, ClientError> {
    let mut rest = unread(pass);
    for _ in 0..max_fetches {
        if !pass.advance().await? {
            break;
        }
        rest = unread(pass);
    }
    Ok(rest)
}

fn unread(pass: &Redrive) -> Letters {
    pass.unread().map(|(at, offsets)| (at.clone(), offsets.clone())).collect()
}

async fn bounded<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, String> {
    let result = tokio::time::timeout(limit, work).await;
    result.map_err(|_| format!("the brokers did not respond within {limit:?}"))?.map_err(text)
}

/// The list is never empty, and has 0 for a partition without unread letters.
fn end_offsets(pass: &Redrive) -> Vec<i64> {
    let ends: BTreeMap<i32, i64> = pass.unread().map(|(at, offsets)| (at.partition, offsets.end)).collect();
    let last_partition = ends.keys().next_back().copied().unwrap_or(0);
    (0..=last_partition).map(|partition| ends.get(&partition).copied().unwrap_or(0)).collect()
}

/// The unread letters that existed at the start of the redrive.
fn remaining(pass: &Redrive, end_offsets: &[i64]) -> Letters {
    let cut = pass.unread().filter_map(|(at, offsets)| {
        let end = end_offsets.get(usize::try_from(at.partition).ok()?)?;
        Some((at.clone(), offsets.start..offsets.end.min(*end)))
    });
    cut.filter(|(_, offsets)| !offsets.is_empty()).collect()
}

/// The part of `letters` that precedes `rest` in each partition.
fn before(mut letters: Letters, rest: &Letters) -> Letters {
    for (at, unread) in rest {
        if let Some(offsets) = letters.get_mut(at) {
            offsets.end = unread.start;
        }
    }
    letters
}

fn counts(report: &RedriveReport) -> RedriveCounts {
    let unusable: usize = report.missing.values().chain(report.malformed.values()).map(Vec::len).sum();
    RedriveCounts {
        redriven: report.redriven.values().sum(),
        skipped: report.removed.saturating_add(unusable as u64),
    }
}
