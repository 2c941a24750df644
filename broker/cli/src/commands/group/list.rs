//! `ottla group list` shows each group's state, members and lag, and names what it could not find out.

use crate::args::{ConnectArgs, OutputArgs};
use crate::commands::coordinators;
use crate::output::{self, Table, note};
use anyhow::ensure;
use clap::Args;
use ottla_admin::health::reports_of;
use ottla_admin::lag;
use ottla_admin::text::abbreviate;
use ottla_client::{Admin, BrokerReport, ClientError, GroupListing};
use ottla_types::{ErrorCode, OFFSETS_TOPIC};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Show only groups whose ID contains this text.
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    /// Show only groups in this state, such as Stable or Empty.
    #[arg(long)]
    state: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

struct Figures {
    members: usize,
    lag: Option<i64>,
    lag_ms: Option<i64>,
    /// The lag is unknown in a partition, so the values above are at most lower bounds.
    is_partial: bool,
}

/// The figures of the groups that were measured, and a sentence for each request that has failed.
#[derive(Default)]
struct Measured {
    figures: BTreeMap<String, Figures>,
    failures: Vec<String>,
}

pub(super) async fn run(args: ListArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let mut groups = admin.list_groups().await?;
    groups.retain(|group| {
        args.filter.as_ref().is_none_or(|text| group.id.contains(text.as_str()))
            && args.state.as_ref().is_none_or(|state| group.state.eq_ignore_ascii_case(state))
    });
    let Measured { figures, failures } = Measured::read(&admin, &groups).await;
    print(&groups, &figures, &args.output)?;
    let is_inexact = |group: &&GroupListing| figures.get(&group.id).is_none_or(|found| found.is_partial);
    let inexact: Vec<_> = groups.iter().filter(is_inexact).map(|group| group.id.clone()).collect();
    if !inexact.is_empty() {
        let names = abbreviate(&inexact);
        note!("note: the lag is unknown or only a lower bound for {names}; see `ottla group describe`");
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n       "));
    coordinators::ensure_all_answered(&admin, OFFSETS_TOPIC, "groups").await
}

impl Measured {
    async fn read(admin: &Admin, groups: &[GroupListing]) -> Self {
        let mut measured = Self::default();
        let is_queue = |group: &&GroupListing| group.kind.eq_ignore_ascii_case("share");
        let (queues, others): (Vec<_>, Vec<_>) = groups.iter().partition(is_queue);
        let coordinators: BTreeSet<i32> = others.iter().map(|group| group.coordinator).collect();
        for (broker, report) in reports_of(admin, coordinators).await {
            match admin.if_offered(async { report }).await {
                Ok(report) => measured.figures.extend(report.into_iter().flat_map(figures_in)),
                Err(error) => {
                    measured
                        .failures
                        .push(format!("the groups of broker {broker} are not measured: {error}"));
                }
            }
        }
        for GroupListing { id, .. } in queues {
            match figures_of_queue(admin, id).await {
                Ok(figures) => _ = measured.figures.insert(id.clone(), figures),
                // The queue was deleted meanwhile, or the user may list it but not describe it.
                Err(error) if is_withheld(&error) => {}
                Err(error) => measured.failures.push(format!("{id} is not measured: {error}")),
            }
        }
        measured
    }
}

fn is_withheld(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::GroupIdNotFound | ErrorCode::GroupAuthorizationFailed))
}

fn figures_in(report: BrokerReport) -> impl Iterator<Item = (String, Figures)> {
    let partial = BTreeSet::from_iter(report.groups_with_unknown_lag);
    report.groups.into_iter().map(move |one| {
        let is_partial = partial.contains(&one.group);
        (one.group, Figures { members: one.members, lag: one.lag, lag_ms: one.lag_ms, is_partial })
    })
}

async fn figures_of_queue(admin: &Admin, id: &str) -> Result<Figures, ClientError> {
    let group = admin.describe_group(id).await?;
    let total = lag::of_queue(admin, &group).await?.total();
    let is_partial = total.unknown_partitions > 0;
    Ok(Figures { members: group.members.len(), lag: total.records, lag_ms: total.age_ms, is_partial })
}

fn print(
    groups: &[GroupListing],
    figures: &BTreeMap<String, Figures>,
    format: &OutputArgs,
) -> std::io::Result<()> {
    let cells = |group: &GroupListing| {
        figures.get(&group.id).map_or([None; 3], |found| {
            [found.members.try_into().ok(), found.lag, found.lag_ms.map(|ms| ms / 1000)]
        })
    };
    if format.is_json() {
        let list = groups.iter().map(|group| {
            let [members, lag, lag_seconds] = cells(group);
            json!({"group": group.id, "type": group.kind, "state": group.state,
                "protocol_type": group.protocol_type, "coordinator": group.coordinator,
                "members": members, "lag": lag, "lag_seconds": lag_seconds})
        });
        return output::json(&list.collect());
    }
    if groups.is_empty() {
        note!("no groups");
        return Ok(());
    }
    let mut table =
        Table::new(&["GROUP", "TYPE", "STATE", "COORDINATOR", "MEMBERS", "LAG", "SECONDS BEHIND"]);
    for group in groups {
        let names =
            [group.id.clone(), group.kind.clone(), group.state.clone(), group.coordinator.to_string()];
        table.row(names.into_iter().chain(cells(group).map(output::or_dash)).collect());
    }
    table.print()
}
