//! `ottla mirror verify` prints the comparison of each partition with its source.

use super::config::{self, SourceArgs};
use super::target::{Selection, abbreviate, partitions};
use crate::output::{self, count, note};
use anyhow::ensure;
use clap::Args;
use ottla_client::mirror::verify::{self, Comparison};
use ottla_client::mirror::{MirrorStatus, Patterns, Source, SourceTopic};
use ottla_client::{Admin, ClientError};
use ottla_types::{ErrorCode, TopicPartition, is_internal_topic};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const MAX_NAMED_GAPS: usize = 10;

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn run(VerifyArgs { source, selection }: VerifyArgs) -> anyhow::Result<()> {
    let (admin, is_json) = (selection.target.admin().await?, selection.target.output.is_json());
    let status = selection.status(&admin).await?;
    ensure!(!status.topics.is_empty(), "mirror {} has no topics", status.name);
    let source = source.connect(&status).await?;
    let not_mirrored = not_mirrored(&source, &status, &selection).await?;
    let absent = if not_mirrored.is_empty() {
        Vec::new()
    } else {
        absent(&admin, &source, &status, &selection).await?
    };
    let mut gaps = Vec::new();
    let (mut reports, mut different, mut unreadable, mut printed) = (Vec::new(), 0, 0, Ok(()));
    let mut partial = 0;
    let report = |at, result: Result<Comparison, _>| {
        different += usize::from(result.as_ref().is_ok_and(|comparison| comparison.difference.is_some()));
        partial += usize::from(result.as_ref().is_ok_and(|comparison| !comparison.not_compared.is_empty()));
        unreadable += usize::from(result.is_err());
        if let Ok(Comparison { missing, .. }) = &result
            && !missing.is_empty()
        {
            gaps.push(format!("{at}: {}", missing.join(", and ")));
        }
        if is_json {
            reports.push(to_json(&at, &result));
        } else if printed.is_ok() {
            printed = print(&at, &result);
        }
    };
    verify::compare(&admin, &source, &status, report).await;
    printed?;
    if is_json {
        output::json(&json!({"partitions": reports, "not_mirrored": not_mirrored, "missing": absent}))?;
    } else if !not_mirrored.is_empty() {
        output::line(&format!("not mirrored, and so not compared: {}", abbreviate(&not_mirrored)))?;
    }
    let all = count(partitions(&status).count(), "partition");
    let incomplete = gaps.len();
    gaps.truncate(MAX_NAMED_GAPS);
    if !absent.is_empty() {
        gaps.push(format!("only the source has {}", abbreviate(&absent)));
    }
    ensure!(
        different + unreadable == 0 && gaps.is_empty(),
        "{all}: {different} different, {unreadable} unreadable, {incomplete} incomplete{}",
        gaps.iter().flat_map(|gap| ["\n  ", gap]).collect::<String>()
    );
    match partial {
        0 => note!("no difference in {all}"),
        _ => note!("no difference in {all}, but in {partial} of them some offsets were not compared"),
    }
    Ok(())
}

/// The selected topics and partitions that only the source has.
async fn not_mirrored(
    source: &Source,
    status: &MirrorStatus,
    selection: &Selection,
) -> anyhow::Result<Vec<String>> {
    let patterns = Patterns::new(&selection.patterns()).map_err(anyhow::Error::msg)?;
    let topics = source.metadata(None).await?.topics;
    Ok(only_at_source(&topics, status, |name| patterns.matches(name) && !is_internal_topic(name)))
}

/// Like [`not_mirrored`], without the topics that the mirror was never asked to copy.
async fn absent(
    admin: &Admin,
    source: &Source,
    status: &MirrorStatus,
    selection: &Selection,
) -> anyhow::Result<Vec<String>> {
    let selected = Patterns::new(&selection.patterns()).map_err(anyhow::Error::msg)?;
    let started = Patterns::new(&status.started).map_err(anyhow::Error::msg)?;
    let filters = config::filters(status)?;
    let cluster_id = admin.describe_cluster().await?.cluster_id;
    let mut copied_back = source.origins().await?;
    copied_back.retain(|origin| origin.source_cluster_id == cluster_id && origin.stops.is_none());
    let is_wanted = |name: &str| {
        selected.matches(name)
            && started.matches(name)
            && filters.selects_topic(name)
            && copied_back.iter().all(|origin| origin.name != name)
    };
    Ok(only_at_source(&source.metadata(None).await?.topics, status, is_wanted))
}

fn only_at_source(
    topics: &BTreeMap<String, Result<SourceTopic, ErrorCode>>,
    status: &MirrorStatus,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<String> {
    let mirrored: BTreeMap<_, _> =
        status.topics.iter().map(|topic| (&topic.name, topic.partitions.len())).collect();
    let mut names = Vec::new();
    for (name, topic) in topics {
        let at_source = topic.as_ref().map_or(0, |topic| topic.leaders.len());
        match mirrored.get(name) {
            Some(&here) => names.extend((here..at_source).map(|index| format!("{name}-{index}"))),
            None if is_wanted(name) => names.push(name.clone()),
            None => {}
        }
    }
    names
}

fn to_json(at: &TopicPartition, result: &Result<Comparison, ClientError>) -> Value {
    match result {
        Ok(Comparison { offsets, is_by_key, records, difference, not_compared, missing, .. }) => {
            json!({"topic": at.topic, "partition": at.partition, "start_offset": offsets.start,
                "end_offset": offsets.end, "by_key": is_by_key, "records": records, "difference": difference,
                "not_compared": not_compared, "missing": missing})
        }
        Err(error) => json!({"topic": at.topic, "partition": at.partition, "error": error.to_string()}),
    }
}

fn print(at: &TopicPartition, result: &Result<Comparison, ClientError>) -> std::io::Result<()> {
    let verdict = match result {
        Err(error) => format!("UNREADABLE: {error}"),
        Ok(Comparison { difference: Some(difference), .. }) => format!("DIFFERENT: {difference}"),
        Ok(Comparison { offsets, .. }) if offsets.is_empty() => "no offsets to compare".to_owned(),
        Ok(Comparison { offsets, records, is_by_key, .. }) => {
            let (what, records) =
                (if *is_by_key { "last values" } else { "batches" }, count(*records as usize, "record"));
            format!("equal {what} at offsets {} to {} ({records})", offsets.start, offsets.end - 1)
        }
    };
    output::line(&format!("{at}: {verdict}"))?;
    let mut omitted = result.iter().flat_map(|comparison| &comparison.not_compared);
    omitted.try_for_each(|part| output::line(&format!("  not compared: {part}")))
}
