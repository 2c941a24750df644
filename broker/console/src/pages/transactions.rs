//! Lists transactions, and ends those that block `read_committed` consumers.

use super::size;
use crate::error::{Error, Result};
use crate::params::url;
use crate::view::format::or_dash;
use crate::view::layout::Page;
use crate::view::list::{Column, List};
use crate::view::{Tone, badge, form, format, name, notice, table, topic_link};
use crate::visit::{Done, Visit};
use futures::future::join_all;
use maud::{Markup, html};
use ottla_access::gateway::Listing;
use ottla_admin::time;
use ottla_admin::transactions::{self, is_open};
use ottla_client::{TransactionFilter, TransactionListing};
use ottla_types::{ErrorCode, TRANSACTIONS_TOPIC, TopicPartition};
use std::collections::BTreeMap;

const BACK: &str = "/transactions";

const COLUMNS: [Column<TransactionListing>; 6] = [
    Column::Text("Transactional id", |it| &it.transactional_id),
    Column::Text("State", |it| &it.state),
    Column::Plain("Open for"),
    Column::Plain("Partitions"),
    Column::Number("Producer", |it| it.producer_id.0.try_into().ok()),
    Column::Plain(""),
];

pub async fn list(visit: &Visit) -> Result<Page> {
    let (admin, mut shows_all) = (visit.admin(), visit.params.is_on("finished"));
    if shows_all && let Err(error) = size::require(visit, Listing::TransactionalIds) {
        visit
            .omissions
            .borrow_mut()
            .push(format!("This page shows only open transactions. {}", error.message));
        shows_all = false;
    }
    let states = transactions::OPEN_STATES.iter().filter(|_| !shows_all).map(ToString::to_string).collect();
    let filter = TransactionFilter { states, ..TransactionFilter::default() };
    let listed = visit.ask_brokers(async |id| admin.list_transactions_of([id], &filter).await).await?;
    let by_id: BTreeMap<_, _> =
        listed.into_values().flatten().map(|it| (it.transactional_id.clone(), it)).collect();
    let list = List::new(visit, &COLUMNS, by_id.into_values().collect());
    let open = join_all(
        list.rows
            .iter()
            .filter(|it| is_open(&it.state))
            .map(|it| admin.describe_transaction(&it.transactional_id)),
    )
    .await;
    visit.check_coordinators(TRANSACTIONS_TOPIC, "transactions");
    let mut failures = open.iter().filter_map(|described| described.as_ref().err());
    if let Some(error) = failures.find(|error| error.code() != Some(ErrorCode::TransactionalIdNotFound)) {
        let cause = Error::from(error.clone()).message;
        visit.omissions.borrow_mut().push(format!("The details of some transactions are unknown. {cause}"));
    }
    let none = visit.none_anywhere(
        if shows_all { "No transactions" } else { "No open transactions" },
        "A producer with a `transactional.id` appears here.",
    );
    let body = html! {
        div.stack {
            (hanging(visit).await.unwrap_or_else(|error| notice(
                Tone::Neutral,
                &format!("Hanging transactions cannot be checked. {}", error.message),
            )))
        }
        (list.filter("Filter transactions", form::checkbox("Finished ones too", "finished", shows_all)))
        (list.table(none, |listed| {
            let id = &listed.transactional_id;
            let found = open.iter().flatten().find(|it| it.transactional_id == *id && is_open(&it.state));
            let open_ms = found.and_then(|it| it.start_time_ms).map(
                |start| (time::now_ms() - start).max(0).unsigned_abs()
            );
            html! {
                td { (name(id)) }
                td { (badge(if is_open(&listed.state) { Tone::Good } else { Tone::Neutral }, &listed.state)) }
                td { (or_dash(open_ms.map(time::format_duration))) }
                td.wrap { (or_dash(found.map(|it| partitions(&it.partitions)))) }
                td.number { (listed.producer_id.0) }
                td.number {
                    @if found.is_some() {
                        (form::link(visit, "Abort", &url("/transactions/terminate", &[("id", id)])))
                    }
                }
            }
        }))
    };
    Ok(Page::new("Transactions", body).live())
}

fn partitions(all: &[TopicPartition]) -> String {
    format::shortened(&Vec::from_iter(all.iter().map(ToString::to_string)).join(", "), 200)
}

async fn hanging(visit: &Visit) -> Result<Markup> {
    if !visit.missing.is_empty() {
        return Err(Error::unavailable("That needs every broker."));
    }
    let admin = visit.patient_admin().await?;
    // Unlike the reports, this request is refused without a line in the audit log at every refresh.
    admin.check_metadata().await?;
    let reports = visit.ask_brokers(async |id| admin.broker_report(id).await).await?;
    let found = transactions::hanging(&admin, reports.values()).await?;
    Ok(html! { @if !found.is_empty() {
        (notice(
            Tone::Bad,
            "These transactions hang: no coordinator will end them, and they block `read_committed` \
             consumers.",
        ))
        (table(&["Topic", "#Partition", "#First offset", "#Producer", ""], html! { @for state in &found { tr {
            @let (at, offset) = (&state.partition, or_dash(state.transaction_start_offset));
            td { (topic_link(&at.topic)) }
            td.number { (at.partition) }
            td.number { (offset) }
            td.number { (state.producer.id.0) }
            td.number {
                (form::link(
                    visit,
                    "Abort",
                    &url(
                        "/transactions/abort",
                        &[
                            ("topic", &at.topic),
                            ("partition", &at.partition.to_string()),
                            ("offset", &offset),
                        ],
                    ),
                ))
            }
        } } }))
    } })
}

fn confirmation(action: &str, effect: Markup) -> Page {
    Page::new("Abort the transaction", form::change(action, effect, form::destroy("Abort", BACK)))
        .under("Transactions", BACK)
}

/// Fails if the transaction has ended, or is a later one than that of the parameter `started`.
async fn ongoing(visit: &Visit) -> Result<ottla_client::TransactionDescription> {
    let found = visit.admin().describe_transaction(visit.params.text("id")).await?;
    let is_same = visit.params.optional("started")?.is_none_or(|shown| found.start_time_ms == Some(shown));
    let ended = || {
        Error::conflict("The transaction has ended meanwhile, and may have committed. Nothing was changed.")
    };
    if is_same && found.state == "Ongoing" { Ok(found) } else { Err(ended()) }
}

pub async fn terminate_form(visit: &Visit) -> Result<Page> {
    let found = ongoing(visit).await?;
    Ok(confirmation(
        &visit.url(&[("started", &or_dash(found.start_time_ms))]),
        html! {
            p {
                b { (name(&found.transactional_id)) }
                " is " (found.state)
                @if !found.partitions.is_empty() { " in " (partitions(&found.partitions)) }
                "."
            }
            (notice(
                Tone::Bad,
                "The records of its open transaction are discarded. Its producer is fenced, and fails until \
                 it is restarted.",
            ))
        },
    ))
}

pub async fn terminate(visit: &Visit) -> Result<Done> {
    ongoing(visit).await?;
    transactions::terminate(visit.admin(), visit.params.text("id")).await?;
    Ok(Done::new(BACK, "The producer is fenced, and no transaction of it is open."))
}

async fn selected(visit: &Visit) -> Result<ottla_client::ProducerState> {
    let at = TopicPartition::new(visit.params.text("topic"), visit.params.required("partition")?);
    Ok(transactions::hanging_at(visit.admin(), &at, visit.params.required("offset")?).await?)
}

pub async fn abort_form(visit: &Visit) -> Result<Page> {
    let state = selected(visit).await?;
    let (producer, offset) = (state.producer.id.0, or_dash(state.transaction_start_offset));
    let effect = format!(
        "The records of producer {producer} in {} from offset {offset} on are discarded, and consumers \
         continue.",
        state.partition
    );
    Ok(confirmation(&visit.url(&[]), notice(Tone::Bad, &effect)))
}

pub async fn abort(visit: &Visit) -> Result<Done> {
    visit.admin().abort_transaction(&selected(visit).await?).await?;
    Ok(Done::new(BACK, "Aborted the transaction."))
}
