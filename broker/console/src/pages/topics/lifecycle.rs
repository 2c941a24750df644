//! Creates, extends, empties and deletes topics.

use super::{INTERNAL, Tiers, Topic};
use crate::error::{Error, Result, only};
use crate::pages::groups;
use crate::params::url;
use crate::view::format::count;
use crate::view::layout::Page;
use crate::view::{Tone, form, format, notice};
use crate::visit::{Done, Visit};
use maud::{Markup, html};
use ottla_admin::change::{ChangeError, Outcome};
use ottla_admin::{input, text};
use ottla_client::activity::{ManagedKind, TopicActivity};
use ottla_client::{Isolation, NewTopic, TopicDescription};
use ottla_types::TopicPartition;
use std::collections::BTreeMap;

pub async fn create_form(visit: &Visit) -> Result<Page> {
    let fields = html! {
        (form::input("Name", "name", "", "orders"))
        div.pair {
            (form::input("Partitions", "partitions", "", "The cluster's default"))
            (form::input("Replicas", "replicas", "", "The cluster's default"))
        }
        (form::textarea("Settings, one on each line", "settings", "", "cleanup.policy=compact"))
    };
    Ok(Page::new("New topic", form::change(&visit.path, fields, form::submit("Create", "/topics")))
        .under("Topics", "/topics"))
}

pub async fn create(visit: &Visit) -> Result<Done> {
    let (params, name) = (&visit.params, visit.params.required::<String>("name")?);
    visit.refuse_managed(ManagedKind::Topic, &name).await?;
    let mut configs = params.pairs("settings")?;
    for (key, value) in &mut configs {
        *value = input::setting(key, value).map_err(|reason| Error::invalid(reason + "."))?;
    }
    let topic = NewTopic {
        name: name.clone(),
        partitions: params.optional("partitions")?,
        replication_factor: params.optional("replicas")?,
        configs,
        ..NewTopic::default()
    };
    only(
        "the topic was not created",
        visit.admin().create_topics(&[topic], false).await?.into_iter().map(|it| it.1),
    )?;
    Ok(Done::new(format!("/topics/{name}"), format!("Created the topic {name}.")))
}

async fn editable(visit: &Visit, name: &str) -> Result<Topic> {
    let topic = Topic::read(visit, name).await?;
    let refusal = || Error::conflict(topic.managed.as_deref().unwrap_or(INTERNAL));
    if topic.is_editable() { Ok(topic) } else { Err(refusal()) }
}

pub async fn grow_form(visit: &Visit, name: &str) -> Result<Page> {
    let (partitions, back) =
        (editable(visit, name).await?.description.partitions.len(), format!("/topics/{name}/partitions"));
    let fields = html! {
        p { "The topic has " (count(partitions, "partition")) "." }
        (form::input("New total", "partitions", "", &format!("More than {partitions}")))
        (notice(
            Tone::Warning,
            "Partitions cannot be removed again. Most keys will go to another partition, so their new \
             records may be read before their old ones.",
        ))
    };
    Ok(Page::new("Add partitions", form::change(&visit.path, fields, form::submit("Add partitions", &back)))
        .under(name, &back))
}

pub async fn grow(visit: &Visit, name: &str) -> Result<Done> {
    editable(visit, name).await?;
    let total = visit.params.required("partitions")?;
    visit.admin().create_partitions(name, total, None).await?;
    Ok(Done::new(format!("/topics/{name}/partitions"), format!("The topic now has {total} partitions.")))
}

fn loss(visit: &Visit, topic: &TopicDescription, activity: &TopicActivity, tiers: Option<&Tiers>) -> Markup {
    let size = tiers.map_or_else(|| text::bytes(activity.bytes), |tiers| tiers.sizes().join(", "));
    let offsets = count(activity.offsets, "record");
    let partitions = count(topic.partitions.len(), "partition");
    let extent = match super::is_measured(visit, topic) {
        true => format!("up to {offsets} ({size}) in {partitions}"),
        false => format!("all records in {partitions}. Their number is unknown, because a leader is missing"),
    };
    notice(Tone::Bad, &format!("This deletes {extent}. It cannot be undone."))
}

fn check_confirmation(visit: &Visit, topic: &TopicDescription) -> Result<()> {
    if topic.id.to_string() != visit.params.text("id") {
        return Err(Error::conflict("This is not the topic that the page showed. Reload the page."));
    }
    if visit.params.text("confirmation").trim() != topic.name {
        return Err(Error::invalid(format!("Type {} to confirm.", topic.name)));
    }
    Ok(())
}

async fn to_empty(visit: &Visit, name: &str) -> Result<Topic> {
    let topic = Topic::read(visit, name).await?;
    topic.refusal_to_empty().map_or(Ok(topic), |refusal| Err(Error::conflict(refusal)))
}

pub async fn empty_form(visit: &Visit, name: &str) -> Result<Page> {
    let Topic { description, mut activity, tiers, .. } = to_empty(visit, name).await?;
    let partitions: Vec<_> =
        description.partitions.iter().map(|it| TopicPartition::new(name, it.index)).collect();
    let logs = visit.admin().log_ranges(&partitions, Isolation::ReadUncommitted).await?;
    activity.offsets = logs.values().map(|log| (log.end - log.start).max(0).unsigned_abs()).sum();
    let ends: BTreeMap<_, _> = logs.iter().map(|(at, log)| (at.partition, log.end)).collect();
    let back = format!("/topics/{name}");
    let fields = html! {
        (loss(visit, &description, &activity, tiers.as_ref()))
        p {
            "The topic and its settings stay, and so do the records that arrive from now on. The deleted bytes \
             leave the disks within about a minute, except those that share their file with such a record."
        }
        (form::input("Type the topic's name to confirm", "confirmation", "", ""))
        input type="hidden" name="plan" value=(serde_json::json!(ends));
    };
    let action = url(&visit.path, &[("id", &description.id.to_string())]);
    Ok(Page::new("Empty the topic", form::change(&action, fields, form::destroy("Empty", &back)))
        .under(name, &back))
}

pub async fn empty(visit: &Visit, name: &str) -> Result<Done> {
    check_confirmation(visit, &to_empty(visit, name).await?.description)?;
    let ends = serde_json::from_str::<BTreeMap<i32, i64>>(visit.params.text("plan")).ok();
    let ends =
        ends.filter(|ends| ends.values().all(|end| *end >= 0)).ok_or_else(|| visit.params.invalid("plan"))?;
    let results = visit.admin().delete_records_of(name, ends).await;
    let Some(cause) = results.values().find_map(|result| result.clone().err()) else {
        return Ok(Done::new(format!("/topics/{name}"), format!("Deleted the records of {name}.")));
    };
    let names = |is_done: bool| {
        let chosen = results.iter().filter(|(_, result)| result.is_ok() == is_done);
        chosen.map(|(partition, _)| format!("{name}-{partition}")).collect()
    };
    Err(ChangeError { cause, outcome: Outcome::of_parts(names(true), names(false)) }.into())
}

pub async fn delete_form(visit: &Visit, name: &str) -> Result<Page> {
    let Topic { description, activity, tiers, .. } = &editable(visit, name).await?;
    let back = format!("/topics/{name}");
    let readers = groups::find(visit, Some(name), "").await?;
    let fields = html! {
        (loss(visit, description, activity, tiers.as_ref()))
        @if let Some([rate @ (1..), _]) = activity.traffic {
            p { "Producers are still writing " (format::rate(rate)) "." }
        }
        @if let Some(total) = readers.total.lower_bound().filter(|total| *total > 0) {
            p { "It also deletes the offsets of " (readers.total.format(|_| count(total, "group"))) "." }
            (groups::short_table(readers.groups.iter().take(10)))
        }
        (form::input("Type the topic's name to confirm", "confirmation", "", ""))
    };
    let action = url(&visit.path, &[("id", &description.id.to_string())]);
    Ok(Page::new("Delete the topic", form::change(&action, fields, form::destroy("Delete", &back)))
        .under(name, &back))
}

pub async fn delete(visit: &Visit, name: &str) -> Result<Done> {
    check_confirmation(visit, &editable(visit, name).await?.description)?;
    only(
        "the topic was not deleted",
        visit.admin().delete_topics(&[name.to_owned()]).await?.into_iter().map(|it| it.1),
    )?;
    Ok(Done::new("/topics", format!("Deleted the topic {name}.")))
}
