//! `ottla mirror stop` begins a failover or a drill, and reports the loss as far as the brokers know it.

use super::target::{Selection, partitions, required};
use super::{alter, wait};
use crate::output::{self, Table, count, or_dash};
use crate::time::format_duration;
use clap::Args;
use ottla_admin::handover::unknown_loss;
use ottla_admin::mirror::aborted;
use ottla_client::mirror::{Altered, MirrorStatus};
use ottla_types::mirror::{Handover, HandoverMode, HandoverRequest, Intent};
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Debug, Args)]
#[command(mut_arg("topics", required))]
pub(super) struct StopArgs {
    /// This cluster replaces the source. This is the default if the source does not answer.
    #[arg(long)]
    failover: bool,
    /// The source stays in use, and `start --truncate` will discard what is written here.
    #[arg(long, conflicts_with = "failover")]
    drill: bool,
    /// Return before the topics are writable. Running the command again prints the loss.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn run(StopArgs { failover, drill, no_wait, selection }: StopArgs) -> anyhow::Result<()> {
    let target = &selection.target;
    let admin = target.admin().await?;
    let before = selection.status(&admin).await?;
    let request = HandoverRequest {
        mode: HandoverMode::Run,
        intent: failover.then_some(Intent::Failover).or(drill.then_some(Intent::Drill)),
        topics: selection.patterns(),
        ..HandoverRequest::default()
    };
    let mut altered = Altered::default();
    let handover = target.hand_over(&admin, &request, &mut altered).await?.handover;
    if no_wait {
        return alter::print(target, &altered, "stopping");
    }
    let mut status = wait::until_stopped(&admin, &target.name, &altered.topics).await?;
    keep_source_ends(&mut status, &before);
    if target.output.is_json() {
        let mut report = json!(status);
        report["unknown_loss"] = json!(handover.unknown_loss);
        return Ok(output::json(&report)?);
    }
    alter::print(target, &altered, "stopped")?;
    Ok(loss(&status, &handover).iter().try_for_each(|line| output::line(line))?)
}

/// Only a leader's memory holds the source's end offset, and the leader may change during the stop.
fn keep_source_ends(status: &mut MirrorStatus, before: &MirrorStatus) {
    let before: BTreeMap<_, _> = before.topics.iter().map(|topic| (&topic.name, &topic.partitions)).collect();
    for topic in &mut status.topics {
        let Some(earlier) = before.get(&topic.name) else { continue };
        for (now, earlier) in topic.partitions.iter_mut().zip(*earlier) {
            if now.source_end_offset.is_none() {
                (now.source_end_offset, now.source_age_ms) =
                    (earlier.source_end_offset, earlier.source_age_ms);
            }
        }
    }
}

pub(super) fn loss(status: &MirrorStatus, handover: &Handover) -> Vec<String> {
    let is_measured = |topic: &str| !handover.unknown_loss.contains_key(topic);
    let mut table = Table::new(&["TOPIC", "PARTITION", "STOP", "SOURCE-END", "LOST", "SOURCE-SEEN"]);
    for (topic, partition) in partitions(status) {
        table.row(vec![
            topic.to_owned(),
            partition.partition.to_string(),
            or_dash(partition.stop_offset),
            or_dash(partition.source_end_offset),
            or_dash(partition.lag().filter(|_| is_measured(topic))),
            or_dash(partition.source_age_ms.map(|ms| format!("{} ago", format_duration(ms)))),
        ]);
    }
    let mut lines = table.lines();
    lines.extend(unknown_loss(handover));
    let scope = if handover.unknown_loss.is_empty() { "" } else { " in the other topics" };
    let all = || partitions(status).filter(|(topic, _)| is_measured(topic)).map(|(_, partition)| partition);
    if let Some(lost) = all().filter_map(|partition| partition.lag()).reduce(u64::saturating_add) {
        let age = all().filter_map(|partition| partition.source_age_ms).max();
        let since = age
            .map_or("since it was last seen".to_owned(), |ms| format!("in the last {}", format_duration(ms)));
        lines.push(format!(
            "known loss: {}{scope}, plus anything that the source accepted {since}",
            count(lost as usize, "offset")
        ));
    }
    if let unknown @ 1.. = all().filter(|partition| partition.lag().is_none()).count() {
        lines.push(format!(
            "unknown loss: no running leader has seen the source of {}",
            count(unknown, "partition")
        ));
    }
    lines.extend(aborted(status));
    lines
}
