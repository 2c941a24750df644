//! The parts of `ottla group` that differ for share groups.

use super::DeleteOffsetsArgs;
use super::describe::HIDDEN_TOPICS_NOTE;
use crate::args::OutputArgs;
use crate::output::{self, Table, note};
use anyhow::ensure;
use ottla_admin::lag;
use ottla_client::{Admin, GroupDescription, Isolation, OffsetSpec, ShareOffset};
use ottla_types::TopicPartition;
use serde_json::{Value, json};

const OFFSET_RESET: &str = "share.auto.offset.reset";
const FIGURES: [&str; 6] = ["lag", "available", "in_flight", "delayed", "archiving", "dead"];

/// The values of [`FIGURES`], as far as the broker reports them.
type Figures = [Option<i64>; 6];

fn figures(offset: &ShareOffset) -> Figures {
    let counts =
        offset.counts.map(|it| [it.lag(), it.available, it.in_flight, it.delayed, it.archiving, it.dead]);
    counts.map_or([offset.lag, None, None, None, None, None], |counts| counts.map(Some))
}

fn with_figures(mut object: Value, figures: Figures) -> Value {
    for (name, figure) in FIGURES.into_iter().zip(figures) {
        object[name] = json!(figure);
    }
    object
}

pub(super) async fn describe(
    admin: &Admin,
    group: &GroupDescription,
    args: &OutputArgs,
) -> anyhow::Result<()> {
    let found = lag::of_queue(admin, group).await?;
    let total_lag = found.total();
    let offsets = found.offsets;
    let is_complete = total_lag.unknown_partitions == 0;
    let mut totals: Figures = std::array::from_fn(|column| {
        let known = offsets.values().flatten().filter_map(|offset| figures(offset)[column]);
        known.reduce(i64::saturating_add).filter(|sum| is_complete || *sum > 0)
    });
    totals[0] = total_lag.records;
    let mut table = Table::new(&[
        "TOPIC",
        "PARTITION",
        "START",
        "LAG",
        "AVAILABLE",
        "IN FLIGHT",
        "DELAYED",
        "ARCHIVING",
        "DEAD",
    ]);
    let (mut partitions, mut starts) = (Vec::new(), Vec::new());
    for (at, offset) in &offsets {
        let (start, figures) = offset.as_ref().map(|it| (it.start_offset, figures(it))).unwrap_or_default();
        let error = offset.as_ref().err().map(ToString::to_string);
        match &error {
            Some(error) => note!("warning: {at} is not counted: {error}"),
            None => starts.push((at, start)),
        }
        let cells = [Some(at.partition.into()), start].into_iter().chain(figures).map(output::or_dash);
        table.row(std::iter::once(at.topic.clone()).chain(cells).collect());
        let row =
            json!({"topic": at.topic, "partition": at.partition, "start_offset": start, "error": error});
        partitions.push(with_figures(row, figures));
    }
    if args.is_json() {
        let whole = json!({"group": group.id, "type": group.kind, "state": group.state,
            "assignor": group.assignor, "coordinator": group.coordinator, "members": group.members.len(),
            "partitions": partitions});
        return Ok(output::json(&with_figures(whole, totals))?);
    }
    super::describe::heading(group)?;
    let bound = if is_complete || totals[0].is_none() { "" } else { "at least " };
    output::lines(&format!("Lag          {bound}{}\n", output::or_dash(totals[0])))?;
    table.print()?;
    if found.has_hidden_topics {
        note!("{HIDDEN_TOPICS_NOTE}");
    }
    hint_about_skipped_records(admin, &group.id, &starts).await;
    Ok(())
}

/// A group that sets `latest` itself needs no hint.
async fn defaults_to_latest(admin: &Admin, group: &str) -> bool {
    let setting = admin.group_setting(group, OFFSET_RESET).await.ok().flatten();
    setting.is_some_and(|it| !it.is_set() && it.value.as_deref() == Some("latest"))
}

fn reset_advice(group: &str, topic: &str) -> String {
    let (group, topic) = (output::shell_word(group, "GROUP"), output::shell_word(topic, "TOPIC"));
    format!(
        "To deliver all of its records, stop the consumers and run \
        `ottla group reset-offsets {group} --topic {topic} --to-earliest --execute`."
    )
}

/// The broker does not record where a group started, so any record below a start offset may have been skipped.
async fn hint_about_skipped_records(admin: &Admin, group: &str, starts: &[(&TopicPartition, Option<i64>)]) {
    if !defaults_to_latest(admin, group).await {
        return;
    }
    let partitions: Vec<_> = starts.iter().map(|(at, _)| (*at).clone()).collect();
    let find = |spec| admin.offsets_of(&partitions, spec, Isolation::ReadUncommitted);
    let (firsts, ends) = tokio::join!(find(OffsetSpec::Earliest), find(OffsetSpec::Latest));
    for (at @ TopicPartition { topic, .. }, start) in starts {
        let start = start.or(ends[*at].ok());
        if firsts[*at].ok().zip(start).is_some_and(|(first, start)| first < start) {
            let advice = reset_advice(group, topic);
            return note!(
                "hint: with {OFFSET_RESET}=latest, a group skips any records that {topic:?} has before its \
                first fetch. {advice}"
            );
        }
    }
}

/// Prints nothing if the caller may not read the group's settings.
pub(crate) async fn hint_before_joining(admin: &Admin, group: &str, topics: &[String]) {
    if defaults_to_latest(admin, group).await
        && let Ok(started) = ottla_admin::reset::current(admin, group, true).await
    {
        for topic in topics.iter().filter(|topic| started.keys().all(|at| at.topic != **topic)) {
            let advice = reset_advice(group, topic);
            note!("hint: this group starts at the end of {topic:?} ({OFFSET_RESET}=latest). {advice}");
        }
    }
}

/// The columns of `ottla group list`, each unknown if its request fails.
pub(super) async fn members_and_lag(admin: &Admin, group: &str) -> (Option<i64>, Option<i64>) {
    let Ok(described) = admin.describe_group(group).await else { return (None, None) };
    let lag = lag::of_queue(admin, &described).await.ok().and_then(|found| found.total().records);
    (described.members.len().try_into().ok(), lag)
}

pub(super) async fn delete_offsets(admin: &Admin, args: &DeleteOffsetsArgs) -> anyhow::Result<()> {
    ensure!(
        args.topics.iter().all(|selection| selection.partitions.is_empty()),
        "the offsets of a share group can only be deleted for whole topics"
    );
    let topics: Vec<_> = args.topics.iter().map(|selection| selection.topic.clone()).collect();
    admin.delete_share_group_offsets(&args.group, &topics).await?;
    Ok(output::line(&format!("{}: offsets of {} deleted", args.group, output::count(topics.len(), "topic")))?)
}
