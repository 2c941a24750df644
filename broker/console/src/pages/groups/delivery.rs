//! Shows the settings that decide which jobs a queue delivers, and changes its pause, its limit and its filter.
//!
//! The brokers validate each value, and check the user's permission.

use super::page_url;
use crate::error::{Error, Result};
use crate::params::url;
use crate::view::format::{capitalized, count};
use crate::view::layout::Page;
use crate::view::{Tone, badge, form, name, notice, section, table};
use crate::visit::{Done, Visit};
use maud::{Markup, html};
use ottla_admin::jobs::Delivery;
use ottla_client::{AlterOp, ConfigResource};
use ottla_types::share::{FILTER, MAX_IN_FLIGHT, PAUSED, QueueStatus};
use std::collections::BTreeMap;

pub(super) const RESTORED: &str =
    "If a Group resource on Kubernetes sets this, change it there, or the operator restores it.";

fn resource(visit: &Visit) -> ConfigResource {
    ConfigResource::group(visit.params.text("id"))
}

/// The values of `keys`, without those that the broker does not know.
async fn read(visit: &Visit, keys: &[&str]) -> Result<BTreeMap<String, String>> {
    let keys = Vec::from_iter(keys.iter().map(ToString::to_string));
    let entries = visit.admin().describe_configs(&resource(visit), Some(&keys), false).await?;
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value.unwrap_or_default())).collect())
}

pub async fn summary(visit: &Visit, status: &QueueStatus, filtered: Option<i64>) -> Markup {
    // A user who may only describe the group still gets the rest of the page.
    let settings = Delivery::read(visit.admin(), visit.params.text("id")).await.map_err(Error::from);
    let unknown = html! { "Unknown" @if let Err(error) = &settings { small { (error.message) } } };
    let toggled = (!status.is_paused).to_string();
    let toggle_url = url("/groups/pause", &[("id", visit.params.text("id")), ("paused", &toggled)]);
    let rows = html! {
        tr {
            td { "Paused" }
            td { @if status.is_paused { (badge(Tone::Warning, "Yes")) } @else { "No" } }
            td.number { (form::link(visit, pause_verb(!status.is_paused), &toggle_url)) }
        }
        tr {
            td { "Limit" }
            td { @if let Some(limit) = status.max_in_flight { (count(limit, "job")) " in flight" } @else { "None" } }
            td.number { (form::link(visit, "Change limit", &page_url(visit, "limit"))) }
        }
        tr {
            td { "Filter" }
            td {
                @match settings.as_ref().map(|settings| settings.filter.as_str()) {
                    Ok("") => "None",
                    Ok(filter) => code { (name(filter)) },
                    Err(_) => (unknown),
                }
                @if let Some(records) = filtered.filter(|records| *records > 0) {
                    small { (count(records, "record")) " skipped" }
                }
            }
            td.number { (form::link(visit, "Change filter", &page_url(visit, "filter"))) }
        }
        @match &settings {
            Ok(settings) => @for (title, value) in settings.rows() {
                tr { td { (title) } td { (capitalized(&value)) } td {} }
            },
            Err(_) => tr { td { "Order, lock and retries" } td { (unknown) } td {} },
        }
    };
    section("Delivery", table(&["Setting", "Value", ""], rows))
}

/// The brokers would store these settings for any group id, where they have no effect.
async fn require_queue(visit: &Visit) -> Result<()> {
    if super::is_queue(&super::describe(visit).await?) {
        Ok(())
    } else {
        Err(Error::invalid("This is a consumer group. Only a queue can be paused, limited or filtered."))
    }
}

/// An empty value removes the setting.
async fn alter(visit: &Visit, key: &str, value: &str, validate_only: bool) -> Result<()> {
    let operation = if value.is_empty() { AlterOp::Delete } else { AlterOp::Set(value.to_owned()) };
    Ok(visit.admin().alter_configs(&resource(visit), &[(key.to_owned(), operation)], validate_only).await?)
}

async fn change(visit: &Visit, key: &str, value: &str, done: &str) -> Result<Done> {
    require_queue(visit).await?;
    alter(visit, key, value, false).await?;
    Ok(Done::new(page_url(visit, "show"), done))
}

fn confirmation(visit: &Visit, fields: &Markup, label: &str) -> Markup {
    let buttons = form::submit(label, &page_url(visit, "show"));
    form::change(&visit.url(&[]), html! { (fields) p.muted { (RESTORED) } }, buttons)
}

fn form_page(visit: &Visit, title: &str, body: Markup) -> Page {
    Page::new(title, body).under(visit.params.text("id"), &page_url(visit, "show"))
}

fn pause_verb(pauses: bool) -> &'static str {
    if pauses { "Pause" } else { "Resume" }
}

/// The URL names the wanted state, so that a form that is sent twice does not undo itself.
fn pauses(visit: &Visit) -> Result<bool> {
    visit.params.text("paused").parse().map_err(|_| visit.params.invalid("paused"))
}

pub async fn pause_form(visit: &Visit) -> Result<Page> {
    require_queue(visit).await?;
    let pauses = pauses(visit)?;
    let effect = if pauses {
        "Workers get no further jobs, and can finish those that they hold. Producers and retention continue."
    } else {
        "Workers get jobs again, including those that were produced during the pause."
    };
    let verb = pause_verb(pauses);
    Ok(form_page(visit, &format!("{verb} the queue"), confirmation(visit, &html! { p { (effect) } }, verb)))
}

pub async fn pause(visit: &Visit) -> Result<Done> {
    if pauses(visit)? {
        change(visit, PAUSED, "true", "Paused the queue.").await
    } else {
        change(visit, PAUSED, "", "Resumed the queue.").await
    }
}

pub async fn limit_form(visit: &Visit) -> Result<Page> {
    require_queue(visit).await?;
    let current = read(visit, &[MAX_IN_FLIGHT]).await?.remove(MAX_IN_FLIGHT).filter(|limit| limit != "0");
    let fields = html! {
        p { "The limit counts the jobs of all workers together. A lower limit does not stop running jobs." }
        (form::input("Jobs in flight", "limit", &current.unwrap_or_default(), "Empty for no limit"))
    };
    Ok(form_page(visit, "Change the limit", confirmation(visit, &fields, "Apply")))
}

pub async fn limit(visit: &Visit) -> Result<Done> {
    let limit = visit.params.text("limit").trim();
    let done = if matches!(limit, "" | "0") { "Removed the limit." } else { "Changed the limit." };
    change(visit, MAX_IN_FLIGHT, limit, done).await
}

pub async fn filter_form(visit: &Visit) -> Result<Page> {
    require_queue(visit).await?;
    let params = &visit.params;
    let current = read(visit, &[FILTER]).await?.remove(FILTER).unwrap_or_default();
    let entered = if params.has("preview") { params.text("filter").trim() } else { current.as_str() };
    let fields = html! {
        p.muted {
            "The headers of a record must meet all conditions, as in "
            code { "type=email|sms,region!=eu,trace=*" } "."
        }
        (form::input("Filter", "filter", entered, "Empty for all records"))
    };
    let risk = if entered.is_empty() {
        "Records that the queue has already skipped do not return."
    } else {
        "The queue skips records that do not match, including waiting ones. They get no dead letter, and \
         another filter does not bring them back."
    };
    let effect = html! {
        p { "The filter changes from " b { (name(&current)) } " to " b { (name(entered)) } "." }
        (notice(Tone::Warning, risk))
    };
    let body = html! {
        (form::preview(params, &["id"], fields, "Preview"))
        @if params.has("preview") { @match alter(visit, FILTER, entered, true).await {
            Ok(()) => (confirmation(visit, &effect, "Apply")),
            Err(error) => (notice(Tone::Bad, &error.message)),
        } }
    };
    Ok(form_page(visit, "Change the filter", body))
}

pub async fn filter(visit: &Visit) -> Result<Done> {
    change(visit, FILTER, visit.params.text("filter").trim(), "Changed the filter.").await
}
