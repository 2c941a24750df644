//! Shows a topic's settings, and changes one after showing the effect.

use super::Topic;
use crate::error::{Error, Result};
use crate::pages::record_fields::digest;
use crate::params::url;
use crate::view::format::{capitalized, or_dash};
use crate::view::layout::Page;
use crate::view::list::{Column, List};
use crate::view::{Tone, badge, form, name, notice};
use crate::visit::{Done, Visit, describe_topic};
use maud::{Markup, html};
use ottla_admin::{input, retention};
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
    let readable = value.and_then(|value| input::meaning(key, value));
    html! { (name(&or_dash(value))) @if let Some(readable) = readable { span.muted { " (" (readable) ")" } } }
}

pub async fn page(visit: &Visit, name: &str) -> Result<Page> {
    let (topic, path) = (Topic::read(visit, name).await?, format!("/topics/{name}/setting"));
    let entries = visit.admin().describe_configs(&ConfigResource::topic(name), None, true).await?;
    Ok(topic.frame(visit, listing(visit, entries, topic.is_editable().then_some(&path))))
}

/// An empty value removes the override.
fn entered(visit: &Visit) -> Result<(String, AlterOp)> {
    let key: String = visit.params.required("key")?;
    let value = visit.params.optional::<String>("value")?.map(|value| input::setting(&key, &value));
    let value = value.transpose().map_err(|reason| Error::invalid(reason + "."))?;
    Ok((key, value.map_or(AlterOp::Delete, AlterOp::Set)))
}

/// Also returns a mark that changes with the topic and with the value.
async fn present(visit: &Visit, topic: &str) -> Result<(ConfigEntry, String)> {
    visit.refuse_managed(ManagedKind::Topic, topic).await?;
    let (resource, keys) = (ConfigResource::topic(topic), [visit.params.required("key")?]);
    let entry = visit.admin().describe_configs(&resource, Some(&keys), true).await?.pop();
    let entry = entry.ok_or_else(|| Error::not_found("Topics have no such setting."))?;
    let id = describe_topic(visit.admin(), topic).await?.id;
    let mark = format!("{id}-{}", digest(entry.value.as_deref().map(str::as_bytes)));
    Ok((entry, mark))
}

pub async fn change_form(visit: &Visit, topic: &str) -> Result<Page> {
    let (params, back) = (&visit.params, format!("/topics/{topic}/settings"));
    let (entry, mark) = present(visit, topic).await?;
    let typed = if params.has("preview") {
        params.text("value").trim()
    } else {
        entry.value.as_deref().unwrap_or_default()
    };
    let fields = html! {
        p.muted { (entry.documentation.as_deref().unwrap_or_default()) }
        (form::input("Value", "value", typed, "Empty for the default"))
    };
    let body = html! {
        (form::preview(params, &["key"], fields, "Preview"))
        @if params.has("preview") { @match effect(visit, topic, &entry).await {
            Ok(effect) => (form::change(&visit.url(&[("seen", &mark)]), effect, form::submit("Apply", &back))),
            Err(error) => (notice(Tone::Bad, &error.message)),
        } }
    };
    Ok(Page::new(&format!("Change {}", entry.key), body).under(topic, &back))
}

async fn effect(visit: &Visit, topic: &str, entry: &ConfigEntry) -> Result<Markup> {
    let changes = [entered(visit)?];
    visit.admin().alter_configs(&ConfigResource::topic(topic), &changes, true).await?;
    let inherited = entry.synonyms.iter().find(|it| it.source != "DYNAMIC_TOPIC_CONFIG");
    Ok(html! {
        p {
            code { (entry.key) } " changes from " b { (value(&entry.key, entry.value.as_deref())) } " to "
            @if let (_, AlterOp::Set(new)) = &changes[0] { b { (value(&entry.key, Some(new))) } }
            @else {
                b { "its default" }
                @if let Some(it) = inherited {
                    ", " code { (it.key) } " = " (value(&it.key, it.value.as_deref()))
                }
            }
            "."
        }
        @match retention::preview(visit.admin(), topic, &changes).await {
            Ok(None) => {},
            Ok(Some(expiry)) => (notice(
                if expiry.loses_records() { Tone::Bad } else { Tone::Neutral },
                &(capitalized(&expiry.to_string()) + "."),
            )),
            Err(error) => (notice(
                Tone::Bad,
                &format!("How many records this deletes is unknown. {}", Error::from(error).message),
            )),
        }
        @if let Some(risk) = risk(&entry.key) { (notice(Tone::Warning, risk)) }
    })
}

fn risk(key: &str) -> Option<&'static str> {
    Some(match key {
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
    if present(visit, topic).await?.1 != visit.params.text("seen") {
        return Err(Error::conflict(
            "The topic or this setting has changed since the preview. Preview again.",
        ));
    }
    visit.admin().alter_configs(&ConfigResource::topic(topic), &[entered(visit)?], false).await?;
    Ok(Done::new(format!("/topics/{topic}/settings"), format!("Changed {}.", visit.params.text("key"))))
}
