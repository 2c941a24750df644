//! The mirrors, and how far each of their topics is copied.

use crate::error::Result;
use crate::params::url;
use crate::view::format::{capitalized, or_dash};
use crate::view::layout::Page;
use crate::view::list::{Column, List};
use crate::view::{Tone, amount_cell, badge, empty, name, notice, table, topic_link};
use crate::visit::Visit;
use maud::{Markup, html};
use ottla_admin::amount::Amount;
use ottla_admin::mirror::{notices, states, summary, topic_lag, total_lag};
use ottla_admin::time;
use ottla_client::mirror::{MirrorState, MirrorStatus, TopicStatus};

const SHOWN_NOTICES: usize = 10;

/// A topic with its lag.
type Row = (TopicStatus, Amount);

const COLUMNS: [Column<Row>; 5] = [
    Column::Text("Topic", |(topic, _)| &topic.name),
    Column::Text("State", |(topic, _)| topic.state().name()),
    Column::Plain("Offsets copied"),
    Column::Number("Lag", |(_, lag)| lag.lower_bound()),
    Column::Number("Behind by", |(topic, _)| topic.lag_ms()),
];

/// The estimate improves as the page refreshes.
fn progress(visit: &Visit, mirror: &MirrorStatus) -> String {
    let mut trends = visit.client.trends.borrow_mut();
    let trend = trends.entry(mirror.name.clone()).or_default();
    trend.observe(mirror);
    capitalized(&summary(mirror, trend))
}

fn source(mirror: &MirrorStatus) -> Markup {
    html! {
        (name(mirror.config.get("bootstrap.servers").and_then(Option::as_ref).unwrap_or(
            &mirror.source_cluster_id
        )))
        @if mirror.source_error.is_some() { " " (badge(Tone::Bad, "Unreachable")) }
    }
}

/// A copy is in order only while its lag is known.
fn tone(state: MirrorState, lag: Amount) -> Tone {
    match state {
        MirrorState::Failed => Tone::Bad,
        MirrorState::Mirroring if lag.gap().is_none() => Tone::Good,
        MirrorState::Stopped => Tone::Neutral,
        _ => Tone::Warning,
    }
}

pub async fn list(visit: &Visit) -> Result<Page> {
    let mirrors = visit.admin().mirrors().await?;
    let rows = html! { @for mirror in &mirrors { tr {
        td { a href=(url("/mirrors/show", &[("id", &mirror.name)])) { (name(&mirror.name)) } }
        td { (source(mirror)) }
        td {
            (badge(
                mirror.topics.iter().map(TopicStatus::state).min().map_or(
                    Tone::Neutral,
                    |state| tone(state, total_lag(mirror)),
                ),
                &states(mirror).to_lowercase(),
            ))
        }
        td.wrap { (progress(visit, mirror)) }
    } } };
    let none = empty(
        "No mirrors",
        "A mirror copies a running Kafka or Ottla cluster with the same offsets. See `ottla mirror --help`.",
    );
    Ok(Page::new(
        "Mirrors",
        if mirrors.is_empty() { none } else { table(&["Mirror", "Source", "Topics", "Progress"], rows) },
    )
    .live())
}

pub async fn page(visit: &Visit) -> Result<Page> {
    let mirror = visit.admin().mirror(visit.params.text("id")).await?;
    let rows = mirror.topics.iter().map(|topic| (topic.clone(), topic_lag(&mirror, topic)));
    let list = List::new(visit, &COLUMNS, rows.collect());
    let body = html! {
        p.summary { span { "From " (source(&mirror)) } span { (progress(visit, &mirror)) } }
        div.stack {
            @for text in notices(&mirror).iter().take(SHOWN_NOTICES) {
                (notice(Tone::Warning, &capitalized(text)))
            }
        }
        (list.filter("Filter topics", html! {}))
        (list.table(empty("No topics yet", "Choose them with `ottla mirror start`."), |(topic, lag)| {
            let copied: f64 = topic.partitions.iter().filter_map(
                |it| it.end_offset
            ).map(|end| end as f64).sum();
            html! {
                td { (topic_link(&topic.name)) }
                td {
                    (badge(
                        tone(topic.state(), *lag),
                        &capitalized(&topic.state().name().to_lowercase().replace('_', " ")),
                    ))
                }
                td {
                    @if let Some(lag) = lag.exact() {
                        progress value=((copied + 1.0) / (copied + 1.0 + lag as f64)) aria-label="Copied" {}
                    }
                }
                (amount_cell(Some(*lag)))
                td.number { (or_dash(topic.lag_ms().map(time::format_duration))) }
            }
        }))
    };
    Ok(Page::new(&mirror.name, body).under("Mirrors", "/mirrors").live())
}
