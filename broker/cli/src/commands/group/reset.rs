//! `ottla group reset-offsets` supports the same modes as `kafka-consumer-groups.sh`.

use super::offsets_file;
use super::selection::{self, Selection};
use crate::args::{ConnectArgs, OutputArgs};
use crate::exit::failed_change;
use crate::output::{self, Table, note};
use crate::{input, time};
use anyhow::{Context, bail};
use clap::Args;
use ottla_admin::reset::{self, Target};
use ottla_client::Admin;
use ottla_types::TopicPartition;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Examples:
  ottla group reset-offsets app --all-topics --to-earliest             preview the new offsets
  ottla group reset-offsets app --topic orders:0,1 --to-latest --execute
  ottla group reset-offsets app --topic orders --by-duration 12h --execute
  ottla group reset-offsets app --topic orders --shift-by -100 --execute
  ottla group reset-offsets app --all-topics --to-current --export > offsets.csv
  ottla group reset-offsets app --from-file offsets.csv --execute      restore them

The group must have no members while its offsets are reset. A share group forgets what it has \
acknowledged in those partitions.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[group(id = "mode", required = true, multiple = false,
    args = ["to_earliest", "to_latest", "to_current", "to_offset", "to_datetime", "by_duration", "shift_by", "from_file"])]
pub(crate) struct ResetArgs {
    /// ID of the group.
    group: String,
    /// A topic, optionally with partitions, as in orders:0,1. Can be repeated.
    #[arg(short, long = "topic", value_name = "TOPIC[:PARTITIONS]", value_parser = selection::selection)]
    topics: Vec<Selection>,
    /// Reset all partitions of the topics in which the group has committed offsets.
    #[arg(long, conflicts_with = "topics")]
    all_topics: bool,
    /// Reset to the earliest available offset.
    #[arg(long, help_heading = "Target")]
    to_earliest: bool,
    /// Reset to the end of each partition.
    #[arg(long, help_heading = "Target")]
    to_latest: bool,
    /// Keep the current offsets (useful with --export).
    #[arg(long, help_heading = "Target")]
    to_current: bool,
    /// Reset to this offset, or to the nearest available one.
    #[arg(long, value_name = "OFFSET", help_heading = "Target")]
    to_offset: Option<i64>,
    /// Reset to the first record at or after this time, such as 2026-11-22T20:15:00Z.
    #[arg(long, value_name = "TIME", value_parser = time::parse_position, help_heading = "Target")]
    to_datetime: Option<i64>,
    /// Reset to this long before now, such as 12h, 7d or PT12H.
    #[arg(long, value_name = "DURATION", value_parser = time::parse_duration, help_heading = "Target")]
    by_duration: Option<i64>,
    /// Move forward by N offsets, or backward if N is negative.
    #[arg(long, value_name = "N", allow_negative_numbers = true, help_heading = "Target")]
    shift_by: Option<i64>,
    /// Reset to the offsets in a CSV file of topic,partition,offset, or on stdin if it is `-`.
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    from_file: Option<PathBuf>,
    /// Create a share group instead of a consumer group, if the group does not exist.
    #[arg(long)]
    queue: bool,
    /// Apply the plan instead of only printing it.
    #[arg(long)]
    execute: bool,
    /// Only print the plan (the default).
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Print the plan as CSV, for use with --from-file.
    #[arg(long)]
    export: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: ResetArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let is_share_group = args.queue || admin.is_share_group(&args.group).await?;
    let current = reset::current(&admin, &args.group, is_share_group).await?;
    let planned = reset::plan(&admin, wanted(&admin, &args, &current).await?, &current).await?;
    if args.execute {
        reset::apply(&admin, &args.group, is_share_group, &current, &planned).await.map_err(failed_change)?;
    }
    print(&args, &current, &planned)?;
    if !args.execute && !args.export {
        note!(
            "dry run: nothing was changed; add --execute to apply this plan while the group has no members"
        );
    }
    Ok(())
}

impl ResetArgs {
    fn target(&self) -> Target {
        if let Some(offset) = self.to_offset {
            Target::Offset(offset)
        } else if let Some(time) = self.to_datetime {
            Target::Time(time)
        } else if let Some(duration) = self.by_duration {
            Target::Time((time::now_ms() - duration).max(0))
        } else if let Some(records) = self.shift_by {
            Target::Shift(records)
        } else if self.to_earliest {
            Target::Earliest
        } else if self.to_latest {
            Target::Latest
        } else {
            Target::Current
        }
    }
}

async fn wanted(
    admin: &Admin,
    args: &ResetArgs,
    current: &BTreeMap<TopicPartition, i64>,
) -> anyhow::Result<Vec<(TopicPartition, Target)>> {
    if let Some(path) = &args.from_file {
        let mut offsets =
            offsets_file::parse(&input::read_lines(path)?).with_context(|| path.display().to_string())?;
        offsets
            .retain(|at, _| args.topics.is_empty() || args.topics.iter().any(|selection| selection.has(at)));
        if offsets.is_empty() {
            bail!("{} has none of the partitions of --topic", path.display());
        }
        if let Some(absent) = selection::first_absent(&args.topics, &offsets) {
            bail!("{} has no offset for {absent}", path.display());
        }
        return Ok(offsets.into_iter().map(|(at, offset)| (at, Target::Offset(offset))).collect());
    }
    let target = args.target();
    if let Target::Time(time_ms) = target {
        note!("the target is the first record at or after {}", time::format(time_ms));
    }
    if args.topics.is_empty() && !args.all_topics {
        bail!("select partitions with --topic TOPIC, --topic TOPIC:0,1 or --all-topics");
    }
    if args.all_topics {
        if current.is_empty() {
            bail!("group {:?} has no offsets; name topics with --topic", args.group);
        }
        let all = ottla_admin::reset::all_partitions(admin, &args.group, current, target).await?;
        return Ok(all.into_iter().map(|at| (at, target)).collect());
    }
    let mut wanted = Vec::new();
    let names: Vec<String> = args.topics.iter().map(|selection| selection.topic.clone()).collect();
    for (selection, (name, described)) in args.topics.iter().zip(admin.describe_topics(&names).await?) {
        let topic = described.map_err(|error| anyhow::anyhow!("{name}: {error}"))?;
        let all = topic.partitions.iter().map(|partition| TopicPartition::new(&name, partition.index));
        let chosen: Vec<_> = all.filter(|at| selection.has(at)).collect();
        if chosen.len() < selection.partitions.len() {
            bail!("topic {name:?} has only {}", output::count(topic.partitions.len(), "partition"));
        }
        wanted.extend(chosen.into_iter().map(|at| (at, target)));
    }
    Ok(wanted)
}

fn print(
    args: &ResetArgs,
    current: &BTreeMap<TopicPartition, i64>,
    planned: &BTreeMap<TopicPartition, i64>,
) -> anyhow::Result<()> {
    if args.export {
        return planned.iter().try_for_each(|(at, offset)| {
            Ok(output::line(&format!("{},{},{offset}", at.topic, at.partition))?)
        });
    }
    if args.output.is_json() {
        let rows = planned.iter().map(|(at, offset)| {
            json!({"topic": at.topic, "partition": at.partition, "offset_before": current.get(at),
                "offset": offset, "executed": args.execute})
        });
        return Ok(output::json(&rows.collect())?);
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "BEFORE", "AFTER"]);
    for (at, offset) in planned {
        let before = current.get(at).map_or("-".to_owned(), i64::to_string);
        table.row(vec![at.topic.clone(), at.partition.to_string(), before, offset.to_string()]);
    }
    Ok(table.print()?)
}
