//! The frame of a topic's pages, and its records and traffic.

pub mod lifecycle;
pub mod list;
pub mod partitions;
pub mod settings;
mod tiers;

use super::groups;
use crate::error::Result;
use crate::records::view::results;
use crate::view::format::count;
use crate::view::layout::Page;
use crate::view::list::List;
use crate::view::{Tone, badge, empty, form, format, graph, notice, section, tabs};
use crate::visit::{Visit, describe_topic};
use maud::{Markup, html};
use ottla_admin::replication::AddingReplicas;
use ottla_admin::text;
use ottla_client::TopicDescription;
use ottla_client::activity::{ManagedKind, Query, TopicActivity};
use std::collections::BTreeMap;
use tiers::Tiers;

const INTERNAL: &str = "The brokers manage this internal topic.";

const STARTS: [(&str, &str); 5] =
    [("", "Newest"), ("oldest", "Oldest"), ("offset", "Offset"), ("time", "Time"), ("live", "Live")];

const FORMATS: [(&str, &str); 5] =
    [("", "Auto"), ("text", "Text"), ("integer", "Integer"), ("float", "Float"), ("hex", "Hex")];

struct Topic {
    description: TopicDescription,
    activity: TopicActivity,
    tiers: Option<Tiers>,
    adding: AddingReplicas,
    /// The advice for a topic that the operator manages.
    managed: Option<String>,
}

/// Adds up what the brokers know about one topic or all.
async fn activity(visit: &Visit, topic: Option<&str>) -> Result<BTreeMap<String, TopicActivity>> {
    let mut sums = BTreeMap::<_, TopicActivity>::new();
    for part in visit
        .activity(Query::Topics { name: topic.map(str::to_owned) })
        .await?
        .into_iter()
        .flat_map(|it| it.topics)
    {
        let sum = sums.entry(part.name).or_default();
        (sum.bytes, sum.offsets) = (sum.bytes + part.bytes, sum.offsets.saturating_add(part.offsets));
        sum.traffic = sum.traffic.into_iter().chain(part.traffic).reduce(|[a, b], [c, d]| [a + c, b + d]);
        sum.partition_bytes.extend(part.partition_bytes);
        sum.is_mirrored |= part.is_mirrored;
        sum.is_read_only |= part.is_read_only;
        sum.refuses_deletion |= part.refuses_deletion;
    }
    Ok(sums)
}

/// The traffic of only some leaders would pass for that of the topic.
fn rates(activity: &TopicActivity, is_measured: bool) -> [String; 2] {
    let traffic = activity.traffic.filter(|_| is_measured);
    traffic.map_or([None, None], |both| both.map(format::rate).map(Some)).map(format::or_dash)
}

/// A partition that is moving has more replicas for a while.
fn replicas(topic: &TopicDescription) -> usize {
    topic.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(0)
}

/// False if the size of a partition is unknown. The brokers must have been asked before.
fn is_measured(visit: &Visit, topic: &TopicDescription) -> bool {
    topic.partitions.iter().all(|it| it.leader >= 0 && !visit.missing.contains(it.leader))
}

fn trouble(topic: &TopicDescription, adding: &AddingReplicas) -> Markup {
    html! {
        @if topic.partitions.iter().any(|it| it.leader < 0) { " " (badge(Tone::Bad, "Offline")) }
        @else if adding.count_under_replicated(topic) > 0 {
            " " (badge(Tone::Warning, "Not in sync"))
        }
    }
}

impl Topic {
    async fn read(visit: &Visit, topic: &str) -> Result<Self> {
        let description = describe_topic(visit.admin(), topic).await?;
        Ok(Self {
            adding: AddingReplicas::read(visit.admin(), std::slice::from_ref(&description)).await,
            activity: activity(visit, Some(topic)).await?.remove(topic).unwrap_or_default(),
            tiers: Tiers::read(visit, &description).await?,
            description,
            managed: visit.managed_advice(ManagedKind::Topic, topic).await?,
        })
    }

    fn is_editable(&self) -> bool {
        self.managed.is_none() && !self.description.is_internal
    }

    fn takes_records(&self) -> bool {
        !(self.description.is_internal || self.activity.is_mirrored || self.activity.is_read_only)
    }

    /// The records of a topic that the operator manages may be deleted.
    fn refusal_to_empty(&self) -> Option<&'static str> {
        let causes = [
            (self.description.is_internal, INTERNAL),
            (self.activity.is_mirrored, "This is a mirror's copy. Empty the topic at its source."),
            (
                self.activity.refuses_deletion,
                "Only a topic with `delete` in its `cleanup.policy` can be emptied.",
            ),
        ];
        causes.into_iter().find_map(|(applies, refusal)| applies.then_some(refusal))
    }

    fn frame(&self, visit: &Visit, body: Markup) -> Page {
        let TopicDescription { name, partitions, .. } = &self.description;
        let path = |page: &str| format!("/topics/{name}{page}");
        let pages = [
            ("Records", ""),
            ("Traffic", "/traffic"),
            ("Partitions", "/partitions"),
            ("Settings", "/settings"),
        ];
        let [bytes_in, bytes_out] = rates(&self.activity, is_measured(visit, &self.description));
        let body = html! {
            p.summary {
                span { (count(partitions.len(), "partition")) }
                span { (count(replicas(&self.description), "replica")) }
                @if let Some(tiers) = &self.tiers {
                    @for size in tiers.sizes() { span { (format::capitalized(&size)) } }
                } @else if is_measured(visit, &self.description) {
                    span { (text::bytes(self.activity.bytes)) " on disk" }
                } @else {
                    span { "Size unknown" }
                }
                span { "In " (bytes_in) } span { "Out " (bytes_out) }
                (trouble(&self.description, &self.adding))
            }
            @if let Some(advice) = &self.managed { (notice(Tone::Neutral, advice)) }
            (tabs("Topic", &pages.map(|(title, page)| (title, path(page), path(page) == visit.path))))
            (body)
        };
        let actions = html! {
            @if self.takes_records() { (form::link(visit, "Produce", &path("/produce"))) }
            @if self.refusal_to_empty().is_none() { (form::link(visit, "Empty", &path("/empty"))) }
            @if self.is_editable() && !self.activity.is_mirrored {
                (form::link(visit, "Add partitions", &path("/grow")))
                (form::link(visit, "Delete", &path("/delete")))
            }
        };
        Page::new(name, body).under("Topics", "/topics").with_actions(actions)
    }
}

pub async fn records(visit: &Visit, name: &str) -> Result<Page> {
    let (topic, params) = (Topic::read(visit, name).await?, &visit.params);
    let field = |label, name, hint| form::input(label, name, params.text(name), hint);
    let none = match (params.text("from"), params.has("q")) {
        ("live", _) => {
            empty("No new records yet", "While the tail runs, records appear here as they are written.")
        }
        (_, true) => empty("No record matches", "Use `:` instead of `=` to match a part, in any case."),
        _ if params.has("until") => empty("No records in this period", "Choose another start or end."),
        ("offset" | "time", _) => empty("No records from there on", "Choose an earlier start."),
        _ => empty("No records here", "Send one with Produce, or with any Kafka client."),
    };
    let body = html! {
        @if let Some(tiers) = &topic.tiers { (tiers.search_notice()) }
        form.search role="search" {
            label.wide {
                "Search" input type="search" name="q" value=(params.text("q"))
                    placeholder="text   key=order-17   value.total>200   a OR b   NOT c"
                    aria-keyshortcuts="/" spellcheck="false" autocapitalize="none";
            }
            (form::select("From", "from", params.text("from"), STARTS))
            div data-when="from=offset" { (field("Offset", "offset", "0")) }
            div data-when="from=time" { (field("Time (UTC) or age", "time", "2026-11-22 20:15, or 30m")) }
            div { (field("Until (UTC) or age", "until", "The end")) }
            div.narrow { (field("Partition", "partition", "All")) }
            (form::select("Keys as", "key_as", params.text("key_as"), FORMATS))
            (form::select("Values as", "value_as", params.text("value_as"), FORMATS))
            (form::checkbox("Uncommitted", "uncommitted", params.is_on("uncommitted")))
            (form::hidden(params, &["limit"]))
            button.primary { "Search" }
        }
        (results(name, params, none))
    };
    Ok(topic.frame(visit, body))
}

pub async fn traffic(visit: &Visit, name: &str) -> Result<Page> {
    let (topic, period) = (Topic::read(visit, name).await?, graph::period(visit));
    let history = visit.activity(Query::Traffic { topic: Some(name.to_owned()), period }).await?;
    let readers = List::new(
        visit,
        &groups::COLUMNS,
        groups::find(visit, Some(name), visit.params.text("q")).await?.groups,
    );
    let none = visit
        .none_anywhere("No group reads this topic", "A group appears here when it has committed an offset.");
    let body = html! {
        (graph::section(visit, "Traffic", graph::traffic(&history, period)))
        (section("Groups", readers.table(none, groups::cells)))
    };
    Ok(topic.frame(visit, body).live())
}
