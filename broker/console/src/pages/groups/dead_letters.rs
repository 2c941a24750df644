//! Lists the dead letters of a queue, and returns them to their topics.

use super::page_url;
use crate::error::Result;
use crate::params::url;
use crate::records::filter::quoted;
use crate::records::view::results;
use crate::view::format::count;
use crate::view::layout::Page;
use crate::view::{Tone, empty, form, name, notice, number_cell, table, topic_link};
use crate::visit::{Done, Visit};
use maud::html;
use ottla_client::{RedriveOptions, RedriveReport};
use ottla_types::share::{DEAD_LETTER_HEADER_PREFIX, DEAD_LETTER_TOPIC};

const MAX_RECORDS: u64 = 10_000;

pub async fn page(visit: &Visit) -> Result<Page> {
    let group = super::describe(visit).await?;
    let topic = visit
        .admin()
        .group_setting(&group.id, DEAD_LETTER_TOPIC)
        .await?
        .and_then(|it| it.value)
        .filter(|it| !it.is_empty());
    let search = format!("header.{DEAD_LETTER_HEADER_PREFIX}group={}", quoted(&group.id));
    let body = html! {
        @if let Some(topic) = topic {
            div.heading {
                p.muted {
                    "The letters of this queue in " (topic_link(&topic))
                    ", including those that were redriven."
                }
                (form::link(visit, "Redrive", &page_url(visit, "redrive")))
            }
            (results(
                &url(&format!("/topics/{topic}/search"), &[("q", &search)]),
                empty(
                    "No dead letters",
                    "A record comes here when it is rejected, expires or runs out of deliveries.",
                ),
            ))
        } @else {
            (empty(
                "This queue has no dead-letter topic",
                &format!(
                    "It keeps no list of the records that it gives up. Set `{DEAD_LETTER_TOPIC}` on the \
                     group."
                ),
            ))
        }
    };
    Ok(super::frame(visit, &group, body))
}

async fn run(visit: &Visit, dry_run: bool, max_records: u64) -> Result<RedriveReport> {
    let mut options = RedriveOptions::default();
    (options.dry_run, options.max_records) = (dry_run, Some(max_records.min(MAX_RECORDS)));
    let mut redrive = visit.patient_admin().await?.redrive(visit.params.text("id"), &options).await?;
    while redrive.advance().await? {}
    Ok(redrive.report().clone())
}

fn skipped(report: &RedriveReport) -> String {
    match report.missing.values().chain(report.malformed.values()).map(Vec::len).sum::<usize>() {
        0 => String::new(),
        letters => format!(" For {}, the record no longer exists.", count(letters, "letter")),
    }
}

pub async fn redrive_form(visit: &Visit) -> Result<Page> {
    let (report, back) = (run(visit, true, MAX_RECORDS).await?, page_url(visit, "dead-letters"));
    let total: u64 = report.redriven.values().sum();
    let effect = html! {
        p {
            "This produces "
            b { (count(total, "record")) }
            " again. Every group of these topics reads them as new records." (skipped(&report))
        }
        @if total == MAX_RECORDS {
            (notice(Tone::Neutral, "This is the most for one step. Repeat it, or use `ottla group redrive`."))
        }
        (table(&["Topic", "#Partition", "#Records"], html! {
            @for (at, records) in &report.redriven {
                tr { td { (name(&at.topic)) } td.number { (at.partition) } (number_cell(Some(*records))) }
            }
        }))
    };
    let body = match total {
        0 => empty(
            "Nothing to redrive",
            &format!("No record has been given up since the last redrive.{}", skipped(&report)),
        ),
        _ => form::change(
            &visit.url(&[("records", &total.to_string())]),
            effect,
            form::submit("Redrive", &back),
        ),
    };
    Ok(Page::new("Redrive dead letters", body).under(visit.params.text("id"), &back))
}

pub async fn redrive(visit: &Visit) -> Result<Done> {
    // Two passes at once would produce each record twice.
    let _turn = visit.app.redriving.lock().await;
    let report = run(visit, false, visit.params.required("records")?).await?;
    Ok(Done::new(
        page_url(visit, "show"),
        format!("Redrove {}.{}", count(report.redriven.values().sum::<u64>(), "record"), skipped(&report)),
    ))
}
