//! The parts of `ottla group` that differ for share groups.

use super::DeleteOffsetsArgs;
use super::share_summary::Summary;
use crate::args::OutputArgs;
use crate::output::{self, note};
use anyhow::{anyhow, ensure};
use ottla_admin::lag::QueueLag;
use ottla_client::{Admin, ClientError, GroupDescription, Isolation, OffsetSpec};
use ottla_types::ErrorCode;
use ottla_types::share::TOPICS;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

pub(crate) const OFFSET_RESET: &str = "share.auto.offset.reset";
/// A coordinator may apply a group's settings this much later than the controller.
pub(crate) use ottla_admin::queue::{POLL_INTERVAL, SETTINGS_DELAY};

pub(crate) fn require_share_group(group: &GroupDescription) -> anyhow::Result<()> {
    ensure!(group.kind == "share", "{:?} is a consumer group, so it cannot be a queue", group.id);
    Ok(())
}

pub(super) async fn describe(
    admin: &Admin,
    group: &GroupDescription,
    args: &OutputArgs,
) -> anyhow::Result<()> {
    let summary = Summary::read(admin, group.clone()).await?;
    if args.is_json() {
        output::json(&summary.as_json())?;
    } else {
        summary.print()?;
        hint_about_skipped_records(admin, &group.id, &summary.lag).await;
    }
    let uncounted: Vec<_> = summary.uncounted().collect();
    ensure!(uncounted.is_empty(), uncounted.join("\n       "));
    Ok(())
}

/// The brokers refuse an unusable topic only for a declared queue.
pub(crate) async fn warn_about_dead_letter_topic(admin: &Admin, group: &str, topic: &str) {
    if topic.is_empty() {
        return;
    }
    match dead_letter_problem(admin, group, topic).await {
        Ok(None) => {}
        Ok(Some(problem)) => note!("warning: dead letters cannot be written: {problem}"),
        Err(error) => note!("note: the dead-letter topic was not checked: {error}"),
    }
}

async fn dead_letter_problem(admin: &Admin, group: &str, topic: &str) -> anyhow::Result<Option<String>> {
    let deadline = Instant::now() + SETTINGS_DELAY;
    while let Some(status) = admin.queue_status(group).await? {
        if status.dead_letter_topic.as_deref() == Some(topic) {
            return Ok(status.dead_letter_problem);
        }
        ensure!(Instant::now() < deadline, "the group's coordinator does not report it yet");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(None)
}

/// Adds the remedy if a group or its offsets cannot be deleted because it is a declared queue.
pub(super) fn explain_deletion(group: &str, error: ClientError) -> anyhow::Error {
    if error.code() != Some(ErrorCode::GroupSubscribedToTopic) {
        return error.into();
    }
    anyhow!(
        "{error}; the group is a declared queue, so remove the topics from its setting {TOPICS} first, or run \
         `ottla queue delete {}`",
        output::shell_word(group, "NAME")
    )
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

/// A reset repeats finished jobs, so it is only suggested while a log has records below the group's first offset.
async fn hint_about_skipped_records(admin: &Admin, group: &str, lag: &QueueLag) {
    let initial_offsets: BTreeMap<_, _> = lag
        .offsets
        .iter()
        .filter_map(|(at, offset)| Some((at.clone(), offset.as_ref().ok()?.due.as_ref()?.initial_offset?)))
        .filter(|(_, initial_offset)| *initial_offset > 0)
        .collect();
    if initial_offsets.is_empty() || !defaults_to_latest(admin, group).await {
        return;
    }
    let partitions: Vec<_> = initial_offsets.keys().cloned().collect();
    let log_starts = admin.offsets_of(&partitions, OffsetSpec::Earliest, Isolation::ReadUncommitted).await;
    let skipped =
        partitions.iter().filter(|at| log_starts[*at].is_ok_and(|start| start < initial_offsets[*at]));
    for topic in skipped.map(|at| &at.topic).collect::<BTreeSet<_>>() {
        let advice = reset_advice(group, topic);
        note!(
            "hint: this group started after the first records of {topic:?} ({OFFSET_RESET}=latest). {advice}"
        );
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

pub(super) async fn delete_offsets(admin: &Admin, args: &DeleteOffsetsArgs) -> anyhow::Result<()> {
    ensure!(
        args.topics.iter().all(|selection| selection.partitions.is_empty()),
        "the offsets of a share group can only be deleted for whole topics"
    );
    let topics: Vec<_> = args.topics.iter().map(|selection| selection.topic.clone()).collect();
    ottla_admin::reset::delete_of_queue(admin, &args.group, &topics).await.map_err(|error| {
        let outcome = error.to_string();
        explain_deletion(&args.group, error.cause).context(outcome)
    })?;
    Ok(output::line(&format!("{}: offsets of {} deleted", args.group, output::count(topics.len(), "topic")))?)
}
