//! The overview: how the cluster is and what to do, its traffic, and where that comes from.

use super::{groups, size, topics};
use crate::error::Result;
use crate::params::url;
use crate::view::format::{capitalized, number};
use crate::view::layout::Page;
use crate::view::{
    Tone, figures, form, format, graph, group_link, notice, prose, section, table, topic_link,
};
use crate::visit::Visit;
use maud::{Markup, html};
use ottla_access::gateway::Listing;
use ottla_admin::health::{self, Findings, Subject};
use ottla_admin::text;
use ottla_client::activity::{GroupActivity, Query};
use std::cmp::Reverse;

const TOP_ROWS: usize = 5;
const MAX_FINDINGS: usize = 20;

pub async fn page(visit: &Visit) -> Result<Page> {
    let period = graph::period(visit);
    let (health, read) = tokio::join!(check(visit), async {
        tokio::try_join!(
            visit.activity(Query::Traffic { topic: None, period }),
            topics::list::rows(visit),
            groups::find(visit, None, ""),
        )
    });
    let (history, mut topics, groups::Listed { mut groups, total: group_count }) = match read {
        Ok(read) => read,
        Err(error) => {
            return Ok(
                Page::new("Overview", html! { (health) (notice(Tone::Warning, &error.message)) }).live()
            );
        }
    };
    let internal: Vec<_> = topics.extract_if(.., |row| row.topic.is_internal).collect();
    topics.sort_by_key(|row| {
        Reverse((row.activity.traffic.map(|[a, b]| a.saturating_add(b)), row.activity.bytes))
    });
    groups.sort_by_key(|group| Reverse(groups::counted_lag(group)));
    let size: Option<u64> = topics.iter().map(|row| row.is_measured.then_some(row.activity.bytes)).sum();
    let body = html! {
        (health)
        (figures(&[
            ("Live brokers", number(history.len())),
            ("Topics", number(topics.len())),
            ("Partitions", count_partitions(&topics)),
            // The findings count these too.
            ("Internal partitions", count_partitions(&internal)),
            ("Groups", format::amount(group_count)),
            ("On disk", size.map_or_else(|| "Unknown".to_owned(), text::bytes)),
        ]))
        (graph::section(visit, "Traffic", html! {
            (graph::traffic(&history, period))
            @if history.iter().any(|it| !it.produce_p99_us.is_empty()) { (graph::latency(&history, period)) }
        }))
        div.pair {
            (section("Busiest topics", busiest(visit, &topics)))
            (section("Groups with the most lag", most_behind(visit, &groups)))
        }
    };
    let actions = html! {
        p.muted {
            "Clients connect to"
            @for address in visit.app.gateway.client_addresses() { " " code { (address) } }
        }
        @if topics.is_empty() { (form::link(visit, "New topic", "/new-topic")) }
    };
    Ok(Page::new("Overview", body).with_actions(actions).live())
}

fn count_partitions(topics: &[topics::list::Row]) -> String {
    number(topics.iter().map(|row| row.topic.partitions.len()).sum::<usize>())
}

async fn check(visit: &Visit) -> Markup {
    if !size::fits(visit, Listing::Topics) {
        return verdict(
            Tone::Neutral,
            "Run `ottla cluster health` to check a cluster of this size.",
            html! {},
        );
    }
    let checked = async { Result::Ok(health::check(visit.patient_admin().await?, None).await?) };
    let Findings { problems, notices, limits, lagging_groups, .. } = match checked.await {
        Ok(findings) => findings,
        Err(error) if error.is_denial() => {
            return verdict(
                Tone::Neutral,
                "You see your own topics and groups; the health of the cluster needs the permission \
                 Describe on it.",
                html! {},
            );
        }
        Err(error) => {
            return verdict(
                Tone::Bad,
                "The cluster does not respond; check the processes and logs of the brokers.",
                html! { p { (prose(&error.message)) } },
            );
        }
    };
    let list = html! {
        // The verdict has the summary of the first problem, and its first step.
        @if let Some(first) = problems.first() {
            div.finding {
                p { (prose(&first.detail)) " " (link_to(&first.subject)) }
                @if let Some((_, further)) = first.next.split_once("; ") {
                    p.muted { "Also: " (prose(further)) }
                }
            }
        }
        @for problem in problems.iter().skip(1).chain(&notices).chain(&limits).take(MAX_FINDINGS - 1) {
            div.finding {
                p {
                    b { (capitalized(&problem.summary)) } ": " (prose(&problem.detail))
                    " " (link_to(&problem.subject))
                }
                p.muted { "Next: " (prose(&problem.next)) }
            }
        }
        @if !lagging_groups.is_empty() {
            p.finding {
                "Lagging groups:"
                @for group in lagging_groups.iter().take(TOP_ROWS) { " " (group_link(group)) }
                @if lagging_groups.len() > TOP_ROWS {
                    " and " a href="/groups" { (lagging_groups.len() - TOP_ROWS) " more" }
                }
            }
        }
        @if problems.len() + notices.len() + limits.len() >= MAX_FINDINGS {
            p.finding { code { "ottla cluster health" } " lists all." }
        }
    };
    let advice = |next: &str| {
        format!(
            "{}{}",
            if next.starts_with('`') { "see " } else { "" },
            next.split("; ").next().unwrap_or(next)
        )
    };
    match (problems.first(), notices.first()) {
        (Some(first), _) => {
            verdict(Tone::Bad, &format!("{}: {}.", capitalized(&first.summary), advice(&first.next)), list)
        }
        (None, Some(first)) => {
            verdict(Tone::Warning, &format!("The cluster is healthy, but {}.", first.summary), list)
        }
        (None, None) if !limits.is_empty() => verdict(Tone::Good, "The cluster is healthy.", list),
        (None, None) => verdict(Tone::Good, "The cluster is healthy, and there is nothing to do.", list),
    }
}

fn link_to(subject: &Subject) -> Markup {
    let (noun, href) = match subject {
        Subject::Brokers => ("brokers", "/brokers".to_owned()),
        Subject::Broker(id) => ("broker", format!("/brokers/{id}")),
        Subject::Topics => ("topics", "/topics".to_owned()),
        Subject::Groups => ("groups", "/groups".to_owned()),
        Subject::Group(id) => ("group", url("/groups/show", &[("id", id)])),
        Subject::Mirror(id) => ("mirror", url("/mirrors/show", &[("id", id)])),
        Subject::Transactions => ("transactions", "/transactions".to_owned()),
    };
    html! { a.subject href=(href) { "Show the " (noun) } }
}

fn verdict(tone: Tone, sentence: &str, details: Markup) -> Markup {
    html! { div.health.(tone) { p #verdict role="status" { (prose(sentence)) } (details) } }
}

fn busiest(visit: &Visit, topics: &[topics::list::Row]) -> Markup {
    let rows = html! {
        @for row in topics.iter().take(TOP_ROWS) {
            tr { td { (topic_link(&row.topic.name)) } (row.size_and_traffic()) }
        }
    };
    if topics.is_empty() {
        topics::list::none(visit)
    } else {
        table(&["Topic", "#On disk", "#In", "#Out"], rows)
    }
}

fn most_behind(visit: &Visit, groups: &[GroupActivity]) -> Markup {
    if groups.is_empty() { groups::none(visit) } else { groups::short_table(groups.iter().take(TOP_ROWS)) }
}
