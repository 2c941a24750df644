//! `ottla mirror stop` fails over, and reports the loss as far as the brokers know it.

use super::target::{Selection, partitions, required};
use super::{alter, wait};
use crate::output::{self, Table, count, or_dash};
use crate::time::format_duration;
use clap::Args;
use ottla_client::mirror::{MirrorAction, MirrorStatus};
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Debug, Args)]
#[command(mut_arg("topics", required))]
pub(super) struct StopArgs {
    /// Return before the topics are writable. Running the command again prints the loss.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn run(StopArgs { no_wait, selection }: StopArgs) -> anyhow::Result<()> {
    let target = &selection.target;
    let admin = target.admin().await?;
    let before = selection.status(&admin).await?;
    let altered = target.alter(&admin, MirrorAction::Stop { topics: selection.patterns() }).await?;
    if no_wait {
        return alter::print(target, &altered, "stopping");
    }
    let mut status = wait::until_stopped(&admin, &target.name, &altered.topics).await?;
    keep_source_ends(&mut status, &before);
    if target.output.is_json() {
        return Ok(output::json(&json!(status))?);
    }
    alter::print(target, &altered, "stopped")?;
    Ok(loss(&status).iter().try_for_each(|line| output::line(line))?)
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

fn loss(status: &MirrorStatus) -> Vec<String> {
    let mut table = Table::new(&["TOPIC", "PARTITION", "STOP", "SOURCE-END", "LOST", "SOURCE-SEEN"]);
    for (topic, partition) in partitions(status) {
        table.row(vec![
            topic.to_owned(),
            partition.partition.to_string(),
            or_dash(partition.stop_offset),
            or_dash(partition.source_end_offset),
            or_dash(partition.lag()),
            or_dash(partition.source_age_ms.map(|ms| format!("{} ago", format_duration(ms)))),
        ]);
    }
    let mut lines = table.lines();
    let all = || partitions(status).map(|(_, partition)| partition);
    if let Some(lost) = all().filter_map(|partition| partition.lag()).reduce(u64::saturating_add) {
        let age = all().filter_map(|partition| partition.source_age_ms).max();
        let since = age
            .map_or("since it was last seen".to_owned(), |ms| format!("in the last {}", format_duration(ms)));
        lines.push(format!(
            "known loss: {}, plus anything that the source accepted {since}",
            count(lost as usize, "offset")
        ));
    }
    if let unknown @ 1.. = all().filter(|partition| partition.lag().is_none()).count() {
        lines.push(format!(
            "unknown loss: no running leader has seen the source of {}",
            count(unknown, "partition")
        ));
    }
    for (topic, partition) in partitions(status) {
        lines.extend(partition.aborted.iter().map(|aborted| {
            format!(
                "aborted: {topic}-{}: the transaction of producer {} from offset {}, which the source may have committed",
                partition.partition, aborted.producer_id, aborted.first_offset
            )
        }));
    }
    lines
}
