//! Shows a topic's settings, and changes one after showing the effect.

use super::Topic;
use crate::error::{Error, Result};
use crate::params::url;
use crate::view::format::{count, or_dash};
use crate::view::layout::Page;
use crate::view::list::{Column, List};
use crate::view::{Tone, badge, form, name, notice};
use crate::visit::{Done, Visit};
use maud::{Markup, html};
use ottla_admin::{text, time};
use ottla_client::activity::ManagedKind;
use ottla_client::{AlterOp, ConfigEntry, ConfigResource};

/// A table of the settings of a topic or a broker, those that were set first.
pub fn listing(visit: &Visit, mut entries: Vec<ConfigEntry>, edit_path: Option<&str>) -> Markup {
    const COLUMNS: [Column<ConfigEntry>; 4] = [
        Column::Text("Setting", |it| &it.key),
        Column::Plain("Value"),
        Column::Plain("Source"),
        Column::Plain(""),
    ];
    entries.sort_by_key(|it| (!it.is_set(), it.source == "DEFAULT_CONFIG"));
    let list = List::new(visit, &COLUMNS, entries);
    html! {
        (list.filter("Filter settings", html! {}))
        (list.table(html! {}, |entry| html! {
            td.wrap { code { (entry.key) } small { (entry.documentation.as_deref().unwrap_or_default()) } }
            td {
                @if entry.is_sensitive { i.muted { "hidden" } }
                @else { (value(&entry.key, entry.value.as_deref())) }
            }
            td { @match entry.source {
                _ if entry.is_set() => (badge(Tone::Good, "Set here")),
                "DEFAULT_CONFIG" => span.muted { "Default" },
                "STATIC_BROKER_CONFIG" => (badge(Tone::Neutral, "Broker configuration")),
                _ => (badge(Tone::Neutral, "Cluster default")),
            } }
            td.number {
                @if let Some(path) = edit_path {
                    (form::link(visit, "Change", &url(path, &[("key", &entry.key)])))
                }
            }
        }))
    }
}

/// Follows a duration or a size with its readable form.
fn value(key: &str, value: Option<&str>) -> Markup {
    const DAY_MS: u64 = 86_400_000;
    let readable = match (
        value.and_then(|it| it.parse::<u64>().ok()).filter(|it| (1_000..1 << 60).contains(it)),
        key.rsplit('.').next(),
    ) {
        (Some(ms), Some("ms")) if ms % DAY_MS == 0 => Some(count(ms / DAY_MS, "day")),
        (Some(ms), Some("ms")) => Some(time::format_duration(ms)),
        (Some(bytes), Some("bytes")) => Some(text::bytes(bytes)),
        _ => None,
    };
    html! { (name(&or_dash(value))) @if let Some(readable) = readable { span.muted { " (" (readable) ")" } } }
}

pub async fn page(visit: &Visit, name: &str) -> Result<Page> {
    let (topic, path) = (Topic::read(visit, name).await?, format!("/topics/{name}/setting"));
    let entries = visit.admin().describe_configs(&ConfigResource::topic(name), None, true).await?;
    Ok(topic.frame(visit, listing(visit, entries, topic.is_editable().then_some(&path))))
}

/// An empty value removes the override.
async fn alter(visit: &Visit, topic: &str, validate_only: bool) -> Result<()> {
    visit.refuse_managed(ManagedKind::Topic, topic).await?;
    let change = (
        visit.params.required("key")?,
        visit.params.optional("value")?.map_or(AlterOp::Delete, AlterOp::Set),
    );
    Ok(visit.admin().alter_configs(&ConfigResource::topic(topic), &[change], validate_only).await?)
}

pub async fn change_form(visit: &Visit, topic: &str) -> Result<Page> {
    visit.refuse_managed(ManagedKind::Topic, topic).await?;
    let (params, back) = (&visit.params, format!("/topics/{topic}/settings"));
    let entry = visit
        .admin()
        .describe_configs(&ConfigResource::topic(topic), Some(&[params.required("key")?]), true)
        .await?
        .pop();
    let entry = entry.ok_or_else(|| Error::not_found("Topics have no such setting."))?;
    let entered = if params.has("preview") {
        params.text("value").trim()
    } else {
        entry.value.as_deref().unwrap_or_default()
    };
    let inherited = entry.synonyms.iter().find(|it| it.source != "DYNAMIC_TOPIC_CONFIG");
    let effect = html! {
        p {
            code { (entry.key) } " changes from " b { (value(&entry.key, entry.value.as_deref())) } " to "
            @if !entered.is_empty() { b { (value(&entry.key, Some(entered))) } }
            @else {
                b { "its default" }
                @if let Some(it) = inherited {
                    ", " code { (it.key) } " = " (value(&it.key, it.value.as_deref()))
                }
            }
            "."
        }
        @if let Some(risk) = risk(&entry.key) { (notice(Tone::Warning, risk)) }
    };
    let fields = html! {
        p.muted { (entry.documentation.as_deref().unwrap_or_default()) }
        (form::input("Value", "value", entered, "Empty for the default"))
    };
    let body = html! {
        (form::preview(params, &["key"], fields, "Preview"))
        @if params.has("preview") { @match alter(visit, topic, true).await {
            Ok(()) => (form::change(&visit.url(&[]), effect, form::submit("Apply", &back))),
            Err(error) => (notice(Tone::Bad, &error.message)),
        } }
    };
    Ok(Page::new(&format!("Change {}", entry.key), body).under(topic, &back))
}

fn risk(key: &str) -> Option<&'static str> {
    Some(match key {
        "retention.ms" | "retention.bytes" => {
            "Records beyond the new limit are deleted for good, whether or not they were read."
        }
        "cleanup.policy" => {
            "With `delete`, records beyond the retention are deleted for good. With `compact`, only the \
             latest of each key stays."
        }
        "min.insync.replicas" => {
            "Producers with `acks=all` fail while fewer replicas are in sync. Keep it below the number of \
             replicas."
        }
        "unclean.leader.election.enable" => "An unclean election loses acknowledged records.",
        "ottla.read.only" => "A read-only topic refuses all producers.",
        _ => return None,
    })
}

pub async fn change(visit: &Visit, topic: &str) -> Result<Done> {
    alter(visit, topic, false).await?;
    Ok(Done::new(format!("/topics/{topic}/settings"), format!("Changed {}.", visit.params.text("key"))))
}
