//! The brokers with their disks and restart permits, and the replicas that are moving between them.

use super::size;
use super::topics::settings;
use super::{balance, tolerance};
use crate::error::{Error, Result};
use crate::view::format::{capitalized, count, number, or_dash};
use crate::view::layout::Page;
use crate::view::{
    Tone, badge, empty, format, graph, name, notice, number_cell, prose, section, table, topic_link,
};
use crate::visit::Visit;
use maud::{Markup, html};
use ottla_access::gateway::Listing;
use ottla_admin::balance::effort;
use ottla_admin::{text, time};
use ottla_client::activity::Query;
use ottla_client::balance::Status;
use ottla_client::{Admin, BrokerReport};
use ottla_client::{
    BrokerStatus, ClientError, ClusterStatus, ConfigResource, LogDir, PermitDecision, PermitRequest,
    ResourceKind,
};
use ottla_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

const SHOWN_MOVES: usize = 50;

type Disks = (Vec<LogDir>, BrokerReport);

pub async fn list(visit: &Visit) -> Result<Page> {
    let disks = visit.ask_brokers(async |id| disks_of(visit.admin(), id).await).await?;
    let admin = match visit.controller_admin().await {
        Ok(admin) => admin,
        Err(error) => return without_controller(visit, &disks, &error).await,
    };
    let status = admin.cluster_status().await?;
    let mut rows = Vec::new();
    for broker in status.brokers.iter().chain(&status.controllers) {
        rows.push(html! { tr {
            td { a href={ "/brokers/" (broker.id) } { "Broker " (broker.id) } small { (broker.address) } }
            td {
                @if !broker.fenced && visit.missing.contains(broker.id) { (silent()) }
                @else { (state(broker, &status)) }
            }
            td { (or_dash(broker.rack.as_ref())) }
            (number_cell(Some(broker.leaders)))
            td.number { (number(broker.in_sync)) " of " (number(broker.replicas)) }
            (disks_cell(disks.get(&broker.id)))
            td.wrap { (restart(visit, &admin, broker).await) }
        } });
    }
    let balancer = admin
        .balance_status()
        .await
        .unwrap_or_else(|error| Status { message: error.to_string(), ..Status::default() });
    let moves =
        moves(visit, &admin, &balancer).await.unwrap_or_else(|error| notice(Tone::Neutral, &error.message));
    let losses =
        tolerance::losses(&admin).await.unwrap_or_else(|error| notice(Tone::Neutral, &error.message));
    let body = html! {
        p.summary { span { "Cluster " code { (status.cluster_id) } } }
        (table(&["Broker", "State", "Rack", "#Leaders", "#In sync", "Disks", "Restart"], html! {
            @for row in rows { (row) }
        }))
        (section("What a loss would stop", losses))
        @if status.brokers.len() > 1 { (section("Balance", balance::overview(&balancer))) }
        (section("Moves", moves))
    };
    Ok(Page::new("Brokers", body).live())
}

/// Shows what the brokers themselves can tell.
async fn without_controller(visit: &Visit, disks: &BTreeMap<i32, Disks>, error: &Error) -> Result<Page> {
    let rows = html! { @for broker in visit.admin().registered_brokers().await? { tr {
        td { "Broker " (broker.id) small { (broker.host) ":" (broker.port) } }
        td {
            @if visit.missing.contains(broker.id) { (silent()) }
            @else if disks.contains_key(&broker.id) { (badge(Tone::Neutral, "Running")) }
            @else { (badge(Tone::Bad, "Fenced")) }
        }
        (disks_cell(disks.get(&broker.id)))
    } } };
    Ok(Page::new(
        "Brokers",
        html! { (notice(Tone::Bad, &error.message)) (table(&["Broker", "State", "Disks"], rows)) },
    )
    .live())
}

fn silent() -> Markup {
    badge(Tone::Bad, "Does not respond")
}

fn disks_cell(disks: Option<&Disks>) -> Markup {
    html! {
        td { @if let Some((dirs, report)) = disks { @for dir in dirs { (disk(dir, report)) } } @else { "–" } }
    }
}

async fn disks_of(admin: &Admin, id: i32) -> std::result::Result<Disks, ClientError> {
    Ok((admin.describe_log_dirs(id, Some(&[])).await?, admin.broker_report(id).await?))
}

/// Uses the words of the health check, by which a broker is fenced and a dedicated controller is down.
fn state(broker: &BrokerStatus, cluster: &ClusterStatus) -> Markup {
    html! {
        @if broker.fenced && cluster.controllers.contains(broker) { (badge(Tone::Bad, "Down")) }
        @else if broker.fenced { (badge(Tone::Bad, "Fenced")) }
        @else if broker.stopping { (badge(Tone::Warning, "Stopping")) }
        @else if broker.is_caught_up() { (badge(Tone::Good, "Ready")) }
        @else { (badge(Tone::Warning, "Catching up")) }
        @if broker.id == cluster.controller { " " (badge(Tone::Neutral, "Controller")) }
        @if broker.cordoned { " " (badge(Tone::Warning, "Cordoned")) }
    }
}

fn disk(dir: &LogDir, report: &BrokerReport) -> Markup {
    let [total, free] = [dir.total_bytes, dir.usable_bytes].map(|bytes| bytes.max(0).unsigned_abs());
    let is_full = report.full_directories.contains(&dir.path);
    let is_hung = report.offline_directories.iter().any(|(path, _)| *path == dir.path);
    html! { div title=(dir.path) {
        @if dir.error != ErrorCode::None { (badge(Tone::Bad, "Offline")) }
        @else if is_hung { (badge(Tone::Bad, "Hung")) }
        @else if dir.total_bytes < 0 || dir.usable_bytes < 0 { "The broker cannot measure its space" }
        @else {
            progress.warning[free < total / 10].bad[is_full]
                max=(total) value=(total.saturating_sub(free)) aria-label="Used space" {}
            @if is_full { " " (badge(Tone::Bad, "Full")) }
            small { (text::bytes(free)) " free of " (text::bytes(total)) }
        }
    } }
}

/// The permit that a broker holds, or whether it would get one.
async fn restart(visit: &Visit, admin: &Admin, broker: &BrokerStatus) -> Markup {
    if let Some(permit) = &broker.permit {
        let title = if permit.forced { "Holds a forced permit" } else { "Holds a permit" };
        return html! {
            (badge(Tone::Warning, title))
            small { (name(&permit.reason)) ", for " (time::format_duration(permit.expires_in_ms)) }
        };
    }
    let adds_no_outage = broker.fenced || visit.missing.ids() == [broker.id];
    let question = PermitRequest {
        broker: broker.id,
        broker_epoch: None,
        duration_ms: 1,
        force: false,
        dry_run: true,
        reason: String::new(),
        single_replica: None,
    };
    html! { @match admin.ask_permit(question).await {
        Ok(PermitDecision::Refused(reasons)) => {
            (badge(Tone::Warning, "Must wait"))
            @if let Some(first) = reasons.named.first() {
                small {
                    (first.message)
                    @if reasons.total > 1 { ", and " (count(reasons.total - 1, "more reason")) }
                }
            }
        },
        // The controller counts on a broker until it has missed its heartbeats.
        Ok(_) => @match visit.missing.named().filter(|_| !adds_no_outage) {
            Some(brokers) => {
                (badge(Tone::Warning, "Better wait")) small { (brokers) " did not respond" }
            },
            None => "Permitted",
        },
        Err(error) => { "Unknown" small { (Error::from(error).message) } },
    } }
}

async fn moves(visit: &Visit, admin: &Admin, balancer: &Status) -> Result<Markup> {
    let (mut plans, mut moving) = (admin.move_plans().await?, admin.reassignments().await?);
    plans.retain(|plan| !plan.state.is_finished());
    if !moving.is_empty() {
        size::require(visit, Listing::Topics)?;
        // Kafka's API names every topic to a client that may describe the cluster.
        let visible: BTreeSet<_> = admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
        moving.retain(|it| visible.contains(&it.partition.topic));
    }
    Ok(html! {
        @if plans.is_empty() && moving.is_empty() {
            (empty(
                "No replicas are moving",
                "`ottla cluster rebalance` shows whether moves would even out the brokers.",
            ))
        }
        @if !plans.is_empty() {
            (table(&["Plan", "State", "Progress", "#Rate limit", "#Left"], html! {
                @for plan in &plans { tr {
                    td { (name(&plan.name)) small { (prose(&plan.reason)) } }
                    td {
                        (badge(Tone::Neutral, &capitalized(plan.state.as_str())))
                        @if let Some(wait) = plan.wait { small { (wait) } }
                    }
                    td {
                        progress max=(plan.total) value=(plan.done + plan.skipped) aria-label="Progress" {}
                        small {
                            (plan.done) " of " (count(plan.total, "move")) " done, " (plan.moving) " running"
                        }
                    }
                    td.number { (format::rate(plan.bytes_per_second)) }
                    td.number { (or_dash(balancer.remaining.get(&plan.name).copied().map(effort))) }
                } }
            }))
        }
        @if !moving.is_empty() {
            (table(&["Topic", "#Partition", "From brokers", "To brokers"], html! {
                @for it in moving.iter().take(SHOWN_MOVES) { tr {
                    td { (topic_link(&it.partition.topic)) }
                    td.number { (it.partition.partition) }
                    td { (text::ids(&it.removing)) }
                    td { (text::ids(&it.adding)) }
                } }
            }))
        }
        @if moving.len() > SHOWN_MOVES {
            p.muted { "These are the first of " (count(moving.len(), "move")) "." }
        }
    })
}

pub async fn page(visit: &Visit, id: &str) -> Result<Page> {
    let (admin, period) = (visit.controller_admin().await?, graph::period(visit));
    let status = admin.cluster_status().await?;
    let broker = status.brokers.iter().chain(&status.controllers).find(|it| it.id.to_string() == id);
    let broker = broker.ok_or_else(|| Error::not_found("No broker with this id is registered."))?;
    let details = async {
        let (dirs, report) = disks_of(&admin, broker.id).await?;
        let graphs = match admin.activity(broker.id, Query::Traffic { topic: None, period }).await {
            Ok(activity) => {
                let history = [activity];
                html! { (graph::traffic(&history, period)) (graph::latency(&history, period)) }
            }
            Err(error) => graph::unavailable(error),
        };
        let entries = admin
            .describe_configs(&ConfigResource { kind: ResourceKind::Broker, name: id.to_owned() }, None, true)
            .await;
        Result::Ok(html! {
            (graph::section(visit, "Traffic", graphs))
            (section(
                "Disks",
                table(&["Directory", "Space"], html! {
                    @for dir in &dirs { tr { td { code { (dir.path) } } td { (disk(dir, &report)) } } }
                }),
            ))
            (section(
                "Settings",
                entries.map_or_else(
                    |error| notice(Tone::Neutral, &Error::from(error).message),
                    |all| settings::listing(visit, all, None),
                ),
            ))
        })
    };
    let body = html! {
        p.summary {
            (state(broker, &status))
            span { (broker.address) }
            @if let Some(rack) = &broker.rack { span { "Rack " (rack) } }
            span { "Version " (broker.version) }
        }
        @if broker.fenced {
            (empty(
                "This node takes no part in the cluster",
                &format!(
                    "Its last heartbeat was {} ago. Start it, or check its log.",
                    time::format_duration(broker.silent_ms),
                ),
            ))
        }
        @else if status.controllers.contains(broker) {
            (empty("This node is only a controller", "It holds no partitions and serves no clients."))
        }
        @else { (details.await?) }
    };
    Ok(Page::new(&format!("Broker {id}"), body).under("Brokers", "/brokers").live())
}
