//! `ottla mirror offsets --to-source` lets groups that have moved continue at the source.

use super::config::{self, SourceArgs};
use super::target::{Selection, abbreviate, pattern_list, topic_names};
use crate::output::{self, count, note};
use anyhow::{bail, ensure};
use clap::Args;
use ottla_client::mirror::groups::{self, Group, Returned};
use ottla_client::mirror::queues::{self, Queue};
use ottla_client::mirror::{Patterns, Source};
use ottla_client::{Admin, ClientError};
use ottla_types::ErrorCode;
use serde_json::{Value, json};

const ALL_GROUPS: &str = ".*";

#[derive(Debug, Args)]
pub(super) struct OffsetsArgs {
    /// Commit the offsets at the source, where they are higher than its own.
    #[arg(long, required = true)]
    to_source: bool,
    /// Comma-separated ids of groups, or regular expressions that match a whole id.
    #[arg(long, default_value = ALL_GROUPS, value_name = "PATTERNS", value_parser = pattern_list)]
    groups: String,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn run(args: OffsetsArgs) -> anyhow::Result<()> {
    let admin = args.selection.target.admin().await?;
    let status = args.selection.status(&admin).await?;
    let source = args.source.connect(&status).await?;
    let filter = config::filters(&status)?.groups;
    let topics = topic_names(&status);
    let mut groups = groups::of_topics(&admin, &filter, &topics).await?;
    let mut queues = queues::of_topics(&admin, &filter, &topics).await?;
    let ids = groups.iter().map(|group| &group.id).chain(queues.iter().map(|queue| &queue.id));
    let patterns = select_groups(&args.groups, &ids.collect::<Vec<_>>())?;
    groups.retain(|group| patterns.matches(&group.id));
    let shared_ends = status.shared_ends();
    for group in &mut groups {
        group.offsets.retain(|at, _| shared_ends.contains_key(at));
        for (at, committed) in &mut group.offsets {
            let end = shared_ends[at];
            if end < committed.offset {
                note!(
                    "warning: group {}: {at} is lowered to offset {end}, where the shared records end",
                    group.id
                );
                committed.offset = end;
            }
        }
    }
    queues.retain(|queue| patterns.matches(&queue.id));
    for queue in &mut queues {
        queue.start_offsets.retain(|at, _| shared_ends.contains_key(at));
        for (at, start) in &mut queue.start_offsets {
            *start = shared_ends[at].min(*start);
        }
    }
    commit(&admin, &source, groups, queues, args.selection.target.output.is_json().then(|| json!({}))).await
}

/// An id may contain any character, so an entry that equals one is no expression. Each entry must select a group.
fn select_groups(list: &str, ids: &[&String]) -> anyhow::Result<Patterns> {
    let given = Patterns::split(list);
    let exact = |entry: &String| if ids.contains(&entry) { Patterns::literal(entry) } else { entry.clone() };
    let patterns = Patterns::new(&Vec::from_iter(given.iter().map(exact))).map_err(anyhow::Error::msg)?;
    if let Some(index) = patterns.unused(ids.iter().copied()).first().filter(|_| list != ALL_GROUPS) {
        bail!("no group with offsets in these topics matches {}", given[*index]);
    }
    Ok(patterns)
}

/// Continues after a group that fails. The results are added to `report`, or without one printed as text.
pub(super) async fn commit(
    admin: &Admin,
    source: &Source,
    mut groups: Vec<Group>,
    mut queues: Vec<Queue>,
    report: Option<Value>,
) -> anyhow::Result<()> {
    let (mut results, mut errors) = (Vec::new(), Vec::new());
    match source.raise_to_log_starts(admin, &mut groups, &mut queues).await {
        Ok(unread) => unread.iter().for_each(|records| note!("warning: {records}")),
        Err(error) => {
            errors.push(format!("cannot check that the source still has the groups' next records: {error}"));
        }
    }
    for group in &groups {
        if group.has_members {
            errors.push(format!("group {} has members here; stop them first", group.id));
            continue;
        }
        match source.advance_group(group).await {
            Ok(returned) if report.is_some() => results.push(to_json(&group.id, &returned)),
            Ok(returned) => output::line(&summary(&group.id, &returned))?,
            Err(error) => errors.push(format!("at the source: {error}")),
        }
    }
    for queue in &queues {
        if queue.has_members {
            note!(
                "warning: share group {} has members here, whose further jobs the source would repeat",
                queue.id
            );
        }
        match advance_queue(admin, source, queue).await {
            Ok(returned) if report.is_some() => results.push(to_json(&queue.id, &returned)),
            Ok(returned) => output::line(&summary(&queue.id, &returned))?,
            Err(error) if lacks_queues(&error) => {
                errors.push(format!(
                    "share group {} cannot return, because the source has no share groups",
                    queue.id
                ));
            }
            Err(error) => errors.push(format!("at the source: {error}")),
        }
    }
    if let Some(mut report) = report {
        report["groups"] = results.into();
        output::json(&report)?;
    } else if groups.is_empty() && queues.is_empty() {
        note!("no selected group has offsets in these topics");
    }
    ensure!(errors.is_empty(), errors.join("\n"));
    Ok(())
}

async fn advance_queue(admin: &Admin, source: &Source, queue: &Queue) -> Result<Returned, ClientError> {
    let (returned, with_older_jobs) = source.advance_queue(admin, queue).await?;
    for at in with_older_jobs {
        note!(
            "warning: share group {} keeps its position in {at} at the source, which has jobs that this cluster lacks",
            queue.id
        );
    }
    Ok(returned)
}

fn lacks_queues(error: &ClientError) -> bool {
    matches!(error, ClientError::Unsupported { .. }) || error.code() == Some(ErrorCode::UnsupportedVersion)
}

fn to_json(group: &str, Returned { advanced, kept }: &Returned) -> Value {
    let committed = advanced
        .iter()
        .map(|(at, offset)| json!({"topic": at.topic, "partition": at.partition, "offset": offset}));
    json!({"group": group, "committed": committed.collect::<Value>(), "ahead_at_source": kept})
}

fn summary(group: &str, Returned { advanced, kept }: &Returned) -> String {
    let committed = format!("group {group}: advanced {} at the source", count(advanced.len(), "offset"));
    let kept: Vec<_> = kept.iter().map(ToString::to_string).collect();
    if kept.is_empty() {
        committed
    } else {
        format!("{committed}, which is further ahead in {}", abbreviate(&kept))
    }
}
