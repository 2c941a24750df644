//! The list of topics, with their size, traffic and lag.

use crate::error::Result;
use crate::pages::{groups, size};
use crate::view::format::or_dash;
use crate::view::layout::Page;
use crate::view::list::{Column, List};
use crate::view::{amount_cell, empty, form, managed_badge, number_cell, topic_link};
use crate::visit::Visit;
use maud::{Markup, html};
use ottla_access::gateway::Listing;
use ottla_admin::amount::Amount;
use ottla_admin::replication::AddingReplicas;
use ottla_admin::{lag, text};
use ottla_client::TopicDescription;
use ottla_client::activity::{ManagedKind, TopicActivity};

pub struct Row {
    pub topic: TopicDescription,
    pub activity: TopicActivity,
    pub is_measured: bool,
    /// The lag of the group that is furthest behind.
    lag: Option<Amount>,
}

const COLUMNS: [Column<Row>; 8] = [
    Column::Text("Topic", |row| &row.topic.name),
    Column::Number("Partitions", |row| Some(row.topic.partitions.len() as u64)),
    Column::Number("Replicas", |row| Some(super::replicas(&row.topic) as u64)),
    Column::Number("Offsets", |row| Some(row.activity.offsets)),
    Column::Number("On disk", |row| Some(row.activity.bytes)),
    Column::Number("In", |row| row.activity.traffic.map(|[bytes_in, _]| bytes_in)),
    Column::Number("Out", |row| row.activity.traffic.map(|[_, bytes_out]| bytes_out)),
    Column::Number("Lag", |row| row.lag?.lower_bound()),
];

impl Row {
    pub fn size_and_traffic(&self) -> Markup {
        html! {
            td.number { (or_dash(self.is_measured.then(|| text::bytes(self.activity.bytes)))) }
            @for rate in super::rates(&self.activity, self.is_measured) { td.number { (rate) } }
        }
    }
}

/// All topics that the user may describe, by name and without their lag.
pub async fn rows(visit: &Visit) -> Result<Vec<Row>> {
    size::require(visit, Listing::Topics)?;
    let (topics, mut activity) =
        tokio::try_join!(async { Ok(visit.admin().list_topics().await?) }, super::activity(visit, None),)?;
    Ok(topics
        .into_iter()
        .map(|topic| Row {
            activity: activity.remove(&topic.name).unwrap_or_default(),
            is_measured: super::is_measured(visit, &topic),
            topic,
            lag: None,
        })
        .collect())
}

pub fn none(visit: &Visit) -> Markup {
    let button = if visit.may_change() { "New topic, or with " } else { "" };
    empty("No topics yet", &visit.with_acl_hint(&format!("Create one with {button}`ottla topic create`.")))
}

pub async fn page(visit: &Visit) -> Result<Page> {
    let (groups::Listed { groups, .. }, mut rows) =
        tokio::try_join!(groups::find(visit, None, ""), rows(visit))?;
    let shows_internal = visit.params.is_on("internal");
    rows.retain(|row| shows_internal || !row.topic.is_internal);
    for (topic, lag) in groups.iter().flat_map(lag::by_topic) {
        let found = rows.binary_search_by(|row| row.topic.name.cmp(topic));
        if let Some(row) = found.ok().and_then(|at| rows.get_mut(at)) {
            row.lag = Some(row.lag.map_or(lag, |longest| longest.max(lag)));
        }
    }
    let list = List::new(visit, &COLUMNS, rows);
    let shown = Vec::from_iter(list.rows.iter().map(|row| row.topic.clone()));
    let adding = AddingReplicas::read(visit.admin(), &shown).await;
    let managed = visit
        .managed(ManagedKind::Topic, list.rows.iter().map(|row| row.topic.name.clone()).collect())
        .await?;
    let body = html! {
        (list.filter("Filter topics", form::checkbox("Internal topics", "internal", shows_internal)))
        (list.table(none(visit), |row| html! {
            td {
                (topic_link(&row.topic.name))
                (managed_badge(managed.get(&row.topic.name)))
                (super::trouble(&row.topic, &adding))
            }
            (number_cell(Some(row.topic.partitions.len())))
            (number_cell(Some(super::replicas(&row.topic))))
            (number_cell(row.is_measured.then_some(row.activity.offsets)))
            (row.size_and_traffic())
            (amount_cell(row.lag))
        }))
    };
    Ok(Page::new("Topics", body).with_actions(form::link(visit, "New topic", "/new-topic")).live())
}
