//! Runs one step of a redrive.

use super::kafka::text;
use ottla_client::{Admin, ClientError, JobPass, JobQuery};
use ottla_operator_core::groups::{RedriveCounts, RedriveOutcome, RedriveStep};
use ottla_types::jobs::{JobState, Verb};
use std::time::{Duration, Instant};

/// A step makes no further request after this time.
const STEP_TIME: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(20);
const CHANGED: &str = "the dead-letter topic has changed meanwhile";
const NO_ROOM: &str = "the queue has no room for further jobs until its workers have finished some";

pub(super) async fn run(admin: &Admin, step: &RedriveStep) -> Result<RedriveOutcome, String> {
    let mut pass = open(admin, step).await?;
    if step.end_offsets.is_empty() {
        let end_offsets = pass.rest.iter().map(|(_, offsets)| offsets.end).collect();
        return Ok(RedriveOutcome::Started { end_offsets });
    }
    for (at, offsets) in &mut pass.rest {
        offsets.end = step.end_offsets.get(at.partition as usize).copied().unwrap_or(0);
    }
    let result = bounded(advance(&mut pass)).await;
    let tally = &pass.tally;
    let is_complete = result.is_ok() && pass.rest.is_empty() && tally.refused == 0;
    // Every step meets the jobs that stay dead again, so only the last one counts them.
    let skipped = tally.skipped() - tally.refused - if is_complete { 0 } else { tally.blocked };
    let counts = RedriveCounts { redriven: tally.total(), skipped };
    Ok(match result {
        Err(message) if counts == RedriveCounts::default() => RedriveOutcome::Postponed(message),
        Ok(()) if counts == RedriveCounts::default() && tally.refused > 0 => {
            RedriveOutcome::Postponed(NO_ROOM.to_owned())
        }
        _ => RedriveOutcome::Advanced { counts, is_complete },
    })
}

/// The client takes the topic from the group's settings, which may no longer be those that the planner admitted.
async fn open(admin: &Admin, step: &RedriveStep) -> Result<JobPass, String> {
    let pass = bounded(admin.jobs(JobQuery::of_all(&step.group_id, JobState::Dead, Verb::Retry))).await?;
    let names = Vec::from_iter(pass.rest.front().map(|(at, _)| at.topic.clone()));
    let (_, topic) = bounded(admin.describe_topics(&names)).await?.pop().ok_or(CHANGED)?;
    let topic = topic.map_err(|error| error.to_string())?;
    let is_planned = topic.name == step.dead_letter_topic && topic.id.to_string() == step.topic_id;
    if is_planned { Ok(pass) } else { Err(CHANGED.to_owned()) }
}

/// The next step begins at the first dead job again, so this one must not end before it has returned some.
async fn advance(pass: &mut JobPass) -> Result<(), ClientError> {
    let started = Instant::now();
    while (started.elapsed() < STEP_TIME || pass.tally.total() == 0) && pass.advance().await?.is_some() {}
    Ok(())
}

async fn bounded<T>(work: impl Future<Output = Result<T, ClientError>>) -> Result<T, String> {
    let result = tokio::time::timeout(TIMEOUT, work).await;
    result.map_err(|_| format!("the brokers did not respond within {TIMEOUT:?}"))?.map_err(text)
}
