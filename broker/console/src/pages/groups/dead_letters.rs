//! Lists the dead letters of a queue, and returns them to their topics.

use super::page_url;
use crate::clients::DELIVERY_TIMEOUT;
use crate::error::{Error, Result};
use crate::params::Params;
use crate::records::filter::quoted;
use crate::records::view::results;
use crate::view::format::count;
use crate::view::layout::Page;
use crate::view::{Tone, empty, form, name, notice, number_cell, table, topic_link};
use crate::visit::{Done, Visit};
use maud::html;
use ottla_client::{Redrive, RedriveOptions, RedriveReport};
use ottla_types::TopicPartition;
use ottla_types::share::{DEAD_LETTER_HEADER_PREFIX, DEAD_LETTER_TOPIC, GROUP_HEADER_ENABLE};
use serde_json::json;

const MAX_RECORDS: u64 = 10_000;

/// A topic, a partition, and the start and end offsets of the letters that a preview covers.
type Letters = (String, i32, i64, i64);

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
                &topic,
                &Params::of_one("q", search),
                empty(
                    "No dead letters",
                    "A record comes here when it is rejected, expires, runs out of deliveries or is removed.",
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

async fn prepare(visit: &Visit, dry_run: bool) -> Result<Redrive> {
    let mut options = RedriveOptions::default();
    options.dry_run = dry_run;
    options.only_this_group = visit.params.is_on("only_this_group");
    options.max_records = Some(MAX_RECORDS);
    options.delivery_timeout = Some(DELIVERY_TIMEOUT);
    Ok(visit.patient_admin().await?.redrive(visit.params.text("id"), &options).await?)
}

async fn finish(redrive: &mut Redrive) -> Result<()> {
    while redrive.advance().await? {}
    Ok(())
}

fn skipped(report: &RedriveReport) -> String {
    let missing = match report.missing.values().chain(report.malformed.values()).map(Vec::len).sum::<usize>()
    {
        0 => String::new(),
        letters => format!(" For {}, the record no longer exists.", count(letters, "letter")),
    };
    match report.removed {
        0 => missing,
        records => {
            format!("{missing} {} removed before delivery cannot be redriven.", count(records, "record"))
        }
    }
}

pub async fn redrive_form(visit: &Visit) -> Result<Page> {
    let mut dry_run = prepare(visit, true).await?;
    let letters: Vec<Letters> = dry_run
        .unread()
        .map(|(at, offsets)| (at.topic.clone(), at.partition, offsets.start, offsets.end))
        .collect();
    finish(&mut dry_run).await?;
    let (report, back) = (dry_run.report(), page_url(visit, "dead-letters"));
    let total: u64 = report.redriven.values().sum();
    let effect = html! {
        input type="hidden" name="plan" value=(json!(letters));
        p {
            "This produces "
            b { (count(total, "record")) }
            " again. Every group of these topics reads them as new records, unless you choose otherwise below."
            (skipped(report))
        }
        @if total == MAX_RECORDS {
            (notice(Tone::Neutral, "This is the most for one step. Repeat it, or use `ottla group redrive`."))
        }
        (table(&["Topic", "#Partition", "#Records"], html! {
            @for (at, records) in &report.redriven {
                tr { td { (name(&at.topic)) } td.number { (at.partition) } (number_cell(Some(*records))) }
            }
        }))
        (form::checkbox("Only for this queue", "only_this_group", visit.params.is_on("only_this_group")))
        p.muted {
            "Other queues then skip the records, but consumer groups still read them. Each topic needs "
            code { (GROUP_HEADER_ENABLE) "=true" } "."
        }
    };
    let body = match total {
        0 if skipped(report).is_empty() => {
            empty("Nothing to redrive", "No record has been given up since the last redrive.")
        }
        0 => empty("Nothing to redrive", skipped(report).trim_start()),
        _ => form::change(&page_url(visit, "redrive"), effect, form::submit("Redrive", &back)),
    };
    Ok(Page::new("Redrive dead letters", body).under(visit.params.text("id"), &back))
}

pub async fn redrive(visit: &Visit) -> Result<Done> {
    // Two passes at once would produce each record twice.
    let _turn = visit.app.redriving.lock().await;
    let letters: Vec<Letters> =
        serde_json::from_str(visit.params.text("plan")).map_err(|_| visit.params.invalid("plan"))?;
    let previewed =
        letters.iter().map(|(topic, index, start, end)| (TopicPartition::new(topic, *index), *start..*end));
    let mut redrive = prepare(visit, false).await?;
    if !redrive.confine(previewed.collect()) {
        return Err(Error::conflict("Letters were redriven or deleted since the preview. Reload this page."));
    }
    let (result, report) = (finish(&mut redrive).await, redrive.report());
    let done =
        format!("Redrove {}.{}", count(report.redriven.values().sum::<u64>(), "record"), skipped(report));
    match result {
        Ok(()) => Ok(Done::new(page_url(visit, "show"), done)),
        Err(error) => Err(Error::new(error.status, format!("{} {done}", error.message))),
    }
}
