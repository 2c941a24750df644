//! Lists the single jobs of a queue, with the links that change them.

use super::page_url;
use crate::error::Result;
use crate::params::url;
use crate::records::view::{line, record_url};
use crate::view::format::{count, or_dash, shortened, timestamp};
use crate::view::layout::Page;
use crate::view::{Tone, empty, form, name, notice, number_cell, table, tabs};
use crate::visit::Visit;
use maud::{Markup, html};
use ottla_admin::jobs;
use ottla_client::JobQuery;
use ottla_types::jobs::{Excerpt, Job, JobId, JobState, Selection, Verb};
use ottla_types::share::DEAD_LETTER_TOPIC;
use std::time::{Duration, Instant};

const PAGE_JOBS: usize = 50;
const CELL_CHARS: usize = 80;
/// A search that takes longer shows what it has found, and continues on the next page.
const SEARCH_TIME: Duration = Duration::from_secs(5);

/// The jobs that the parameters `job`, `key` and `headers` choose.
pub fn selection(visit: &Visit) -> Result<Selection> {
    let params = &visit.params;
    Ok(Selection {
        ids: params.optional::<JobId>("job")?.into_iter().collect(),
        key: Some(params.text("key")).filter(|key| !key.is_empty()).map(str::to_owned),
        headers: params.text("headers").trim().to_owned(),
    })
}

/// The labels and the paths of the changes that are possible in a state.
const fn changes(state: JobState) -> &'static [(&'static str, &'static str)] {
    match state {
        JobState::Dead => &[("Retry", "/groups/retry"), ("Discard", "/groups/discard")],
        JobState::Delayed => &[("Run now", "/groups/run"), ("Cancel", "/groups/cancel")],
        JobState::Due | JobState::Running => &[],
    }
}

pub fn list_url(visit: &Visit, state: JobState) -> String {
    url("/groups/jobs", &[("id", visit.params.text("id")), ("state", state.name())])
}

pub async fn page(visit: &Visit) -> Result<Page> {
    let group = super::describe(visit).await?;
    let state = visit.params.optional("state")?.unwrap_or(JobState::Due);
    let titles = ["Due", "Running", "Delayed", "Dead"];
    let links =
        JobState::ALL.into_iter().zip(titles).map(|(own, title)| (title, list_url(visit, own), own == state));
    let lacks_letters = state == JobState::Dead
        && visit
            .admin()
            .queue_status(&group.id)
            .await?
            .is_some_and(|status| status.dead_letter_topic.is_none());
    let list = if lacks_letters {
        let advice = format!(
            "It keeps no list of the records that it gives up. Set `{DEAD_LETTER_TOPIC}` on the group."
        );
        empty("This queue has no dead-letter topic", &advice)
    } else {
        list(visit, state).await?
    };
    let body = html! { (tabs("State", &Vec::from_iter(links))) (list) };
    Ok(super::frame(visit, &group, body))
}

async fn list(visit: &Visit, state: JobState) -> Result<Markup> {
    let params = &visit.params;
    let fields = html! {
        (form::input("Key", "key", params.text("key"), "Any key"))
        (form::input("Headers", "headers", params.text("headers"), "For example type=email|sms,region!=eu"))
    };
    let search = form::preview(params, &["id", "state"], fields, "Filter");
    let (jobs, next, omissions) = match read(visit, state).await {
        Ok(found) => found,
        // The user must be able to correct a condition.
        Err(error) if params.has("headers") => {
            return Ok(html! { (search) (notice(Tone::Bad, &error.message)) });
        }
        Err(error) => return Err(error),
    };
    let chosen = ["id", "key", "headers"].map(|name| (name, params.text(name)));
    let scope = if selection(visit)? == Selection::default() { "all" } else { "all matching" };
    Ok(html! {
        (search)
        @for sentence in &omissions { (notice(Tone::Warning, sentence)) }
        div.buttons {
            @for (label, path) in changes(state).iter().filter(|_| !jobs.is_empty()) {
                (form::link(visit, &format!("{label}: {scope}"), &url(path, &chosen)))
            }
            @if state == JobState::Due { (form::link(visit, "Purge the queue", &page_url(visit, "purge"))) }
        }
        @if !jobs.is_empty() {
            (table(&["Job", "Key and value", "#Attempts", time_heading(state), "Last error", ""], html! {
                @for job in &jobs { (row(visit, state, job)) }
            }))
        } @else if next.is_some() {
            (empty("No match so far", "The search continues on the next page."))
        } @else if scope != "all" {
            (empty(&format!("No {} job matches", state.name()), "Keys and headers must match exactly."))
        } @else {
            (empty(&format!("No {} jobs", state.name()), "Reload the page to look again."))
        }
        @if let Some(next) = next {
            p { a.button href=(visit.url(&[("from", &next.to_string())])) { "Next page" } }
        }
    })
}

/// Also returns the position at which the list continues, and what it leaves out.
async fn read(visit: &Visit, state: JobState) -> Result<(Vec<Job>, Option<JobId>, Vec<String>)> {
    let query = JobQuery {
        selection: selection(visit)?,
        limit: PAGE_JOBS as u64 + 1,
        ..JobQuery::of_all(visit.params.text("id"), state, Verb::List)
    };
    let mut pass = jobs::begin(&visit.patient_admin().await?, query).await?;
    if let Some(from) = visit.params.optional("from")? {
        pass.skip_to(&from)?;
    }
    let started = Instant::now();
    let mut jobs = Vec::new();
    while started.elapsed() < SEARCH_TIME
        && let Some(more) = pass.advance().await?
    {
        jobs.extend(more);
    }
    let unread = pass.rest.pop_front().map(|(at, offsets)| JobId { at, offset: offsets.start });
    let next = jobs.get(PAGE_JOBS).map(|job| job.position().clone()).or(unread);
    jobs.truncate(PAGE_JOBS);
    Ok((jobs, next, super::job_changes::omissions(&pass)))
}

const fn time_heading(state: JobState) -> &'static str {
    match state {
        JobState::Due => "Produced",
        JobState::Running => "Locked until",
        JobState::Delayed => "Due at",
        JobState::Dead => "Died",
    }
}

fn row(visit: &Visit, state: JobState, job: &Job) -> Markup {
    let id = job.id.to_string();
    let JobId { at, offset } = job.position();
    let position = job.position().to_string();
    let chosen = [("id", visit.params.text("id")), ("job", &id), ("from", &position)];
    let text = |excerpt: &Option<Excerpt>| {
        or_dash(excerpt.as_ref().map(|excerpt| shortened(&line(&excerpt.0), CELL_CHARS)))
    };
    html! {
        tr {
            td {
                a href=(record_url(&at.topic, "record", at.partition, *offset)) { (name(&id)) }
                @if let Some(worker) = &job.worker { small { (name(worker)) } }
            }
            td.wrap { @match job.removed {
                Some(jobs) => (count(jobs, "removed record")),
                None => { bdi { (text(&job.value)) } small { bdi { (text(&job.key)) } } }
            } }
            (number_cell(Some(job.attempts)))
            td { (timestamp(job.next_at.unwrap_or(job.timestamp))) }
            td.wrap { @for part in job.error.iter().flat_map(|error| error.lines()) { div { bdi { (line(part.as_bytes())) } } } }
            td.number { @for (label, path) in changes(state) { (form::link(visit, label, &url(path, &chosen))) " " } }
        }
    }
}
