//! Retries, discards, runs, cancels and purges jobs, after a preview that counts them.

use super::jobs::{list_url, selection};
use crate::error::{Error, Result};
use crate::view::format::{capitalized, count};
use crate::view::layout::Page;
use crate::view::{Tone, empty, form, name, notice, number_cell, table};
use crate::visit::{Done, Visit};
use maud::html;
use ottla_admin::jobs;
use ottla_client::{JobPass, JobQuery};
use ottla_types::jobs::{JobId, JobState, Verb};
use serde_json::json;
use std::time::{Duration, Instant};

const PREVIEW_TIME: Duration = Duration::from_secs(5);
const CHANGE_TIME: Duration = Duration::from_secs(15);

struct Change {
    state: JobState,
    verb: Verb,
    label: &'static str,
    effect: &'static str,
}

/// `name` is the last part of the path.
fn change_of(name: &str) -> Change {
    let (state, verb, label, effect) = match name {
        "retry" => (
            JobState::Dead,
            Verb::Retry,
            "Retry",
            "Only this queue gets them, and their attempts start again.",
        ),
        "discard" => (JobState::Dead, Verb::Discard, "Discard", "They cannot be retried afterwards."),
        "run" => (JobState::Delayed, Verb::Retry, "Run now", "They become due at once."),
        "cancel" => {
            (JobState::Delayed, Verb::Discard, "Cancel jobs", "They never run, and get no dead letter.")
        }
        _ => (
            JobState::Due,
            Verb::Purge,
            "Purge",
            "They are due or delayed, and will never run. Running and dead jobs stay.",
        ),
    };
    Change { state, verb, label, effect }
}

async fn begin(visit: &Visit, change: &Change, is_dry_run: bool) -> Result<JobPass> {
    let query = JobQuery {
        selection: selection(visit)?,
        is_dry_run,
        ..JobQuery::of_all(visit.params.text("id"), change.state, change.verb)
    };
    let mut pass = jobs::begin(&visit.patient_admin().await?, query).await?;
    if let Some(position) = visit.params.optional::<JobId>("from")? {
        pass.rest = [(position.at, position.offset..position.offset + 1)].into();
    }
    Ok(pass)
}

/// Returns false if the time has passed first.
async fn finish(pass: &mut JobPass, limit: Duration) -> Result<bool> {
    let started = Instant::now();
    while pass.advance().await?.is_some() {
        if started.elapsed() >= limit && !pass.rest.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

pub fn omissions(pass: &JobPass) -> Vec<String> {
    jobs::omissions(&pass.tally).iter().map(|clause| capitalized(clause) + ".").collect()
}

pub async fn change_form(visit: &Visit, name_in_path: &str) -> Result<Page> {
    let change = change_of(name_in_path);
    let mut pass = begin(visit, &change, true).await?;
    // A job that dies after the preview is not part of the change.
    let plan = json!(pass.rest);
    let previewed_at = ottla_admin::time::now_ms();
    let is_complete = finish(&mut pass, PREVIEW_TIME).await?;
    let back = list_url(visit, change.state);
    let chosen = &pass.query.selection;
    let fields = html! {
        input type="hidden" name="plan" value=(plan);
        input type="hidden" name="previewed_at" value=(previewed_at);
        p {
            "This concerns " @if !is_complete { "at least " } b { (count(pass.tally.total(), "job")) }
            @for id in &chosen.ids { ": " code { (name(&id.to_string())) } }
            @if let Some(key) = &chosen.key { " with the key " code { (name(key)) } }
            @if !chosen.headers.is_empty() { " whose headers match " code { (name(&chosen.headers)) } }
            ". " (change.effect)
        }
        @for sentence in omissions(&pass) { (notice(Tone::Warning, &sentence)) }
        (table(&["Topic", "#Partition", "#Jobs"], html! {
            @for (at, jobs) in pass.tally.partitions() {
                tr { td { (name(&at.topic)) } td.number { (at.partition) } (number_cell(Some(jobs))) }
            }
        }))
    };
    let buttons = if change.verb == Verb::Retry { form::submit } else { form::destroy }(change.label, &back);
    let body = if is_complete && pass.tally.total() + pass.tally.skipped() + pass.tally.hidden == 0 {
        empty(
            "No such jobs",
            &format!("None is {} now. Somebody may have dealt with them.", change.state.name()),
        )
    } else {
        form::change(&visit.url(&[]), fields, buttons)
    };
    Ok(Page::new(change.label, body).under(visit.params.text("id"), &back))
}

pub async fn change(visit: &Visit, name_in_path: &str) -> Result<Done> {
    let change = change_of(name_in_path);
    let plan = serde_json::from_str(visit.params.text("plan")).map_err(|_| visit.params.invalid("plan"))?;
    let mut pass = begin(visit, &change, false).await?;
    pass.rest = plan;
    pass.previewed_at = visit.params.optional("previewed_at")?;
    let result = finish(&mut pass, CHANGE_TIME).await;
    let mut sentences =
        vec![capitalized(&format!("{} {}.", jobs::total(&pass.tally, "job"), jobs::outcome(&pass.query)))];
    sentences.extend(omissions(&pass));
    let uncertainty = jobs::uncertainty(&pass.tally, matches!(result, Ok(true)));
    sentences.extend(uncertainty.map(|clause| capitalized(clause) + "."));
    match result {
        Ok(is_complete) => {
            sentences
                .extend((!is_complete).then(|| "The time was up, so repeat this for the others.".to_owned()));
            Ok(Done::new(list_url(visit, change.state), sentences.join(" ")))
        }
        Err(error) if pass.tally.total() == 0 && uncertainty.is_none() => Err(error),
        Err(error) => Err(Error::new(error.status, format!("{} {}", error.message, sentences.join(" ")))),
    }
}
