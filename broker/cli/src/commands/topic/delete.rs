//! `ottla topic delete` and `ottla topic trim`

use crate::args::ConnectArgs;
use crate::output::{self, note};
use crate::{escape, time};
use anyhow::{Context, bail};
use clap::Args;
use ottla_client::Admin;
use ottla_client::backup::DeletedTopic;
use ottla_types::{ErrorCode, TopicId};
use std::io::{IsTerminal, Write};

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// Names of the topics to delete.
    #[arg(required = true, value_name = "TOPIC")]
    names: Vec<String>,
    /// Skip the confirmation prompt.
    #[arg(short, long)]
    yes: bool,
    /// Do not fail if a topic does not exist.
    #[arg(long)]
    if_exists: bool,
    /// Also erase from the backup these topics, and all that were deleted earlier under their names.
    #[arg(long)]
    purge: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: DeleteArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    if !args.yes && !confirmed(&args.names)? {
        bail!("nothing was deleted");
    }
    if args.purge {
        admin.purge_topic(&TopicId::ZERO.to_string()).await.context("nothing was deleted")?;
    }
    let mut failed = Vec::new();
    let results = admin.delete_topics(&args.names).await?;
    // This list only adds a hint, unless the topics are to be purged. Kafka has none.
    let kept =
        admin.deleted_topics().await.or_else(|error| if args.purge { Err(error) } else { Ok(Vec::new()) })?;
    for (name, result) in results {
        let kept: Vec<&DeletedTopic> = kept.iter().filter(|topic| topic.name == name).collect();
        let is_absent = result.as_ref().is_err_and(|error| error.code == ErrorCode::UnknownTopicOrPartition);
        if args.purge && !kept.is_empty() && (result.is_ok() || is_absent) {
            for topic in kept {
                admin.purge_topic(&topic.id).await?;
            }
            output::line(&format!("{name}: deleted and purged"))?;
            continue;
        }
        match result {
            Ok(()) => {
                output::line(&format!("{name}: deleted"))?;
                if let Some(topic) = kept.last() {
                    note!(
                        "`ottla topic undelete {name}` brings it back until {}.",
                        time::format(topic.expires_at)
                    );
                }
            }
            Err(_) if is_absent && args.if_exists => output::line(&format!("{name}: does not exist"))?,
            Err(error) => failed.push(format!("{name}: {error}")),
        }
    }
    if !failed.is_empty() {
        bail!("{}", failed.join("\n       "));
    }
    Ok(())
}

fn confirmed(names: &[String]) -> anyhow::Result<bool> {
    if !std::io::stdin().is_terminal() {
        bail!(
            "deleting a topic without a backup cannot be undone; pass --yes to confirm in non-interactive use"
        );
    }
    let _ = write!(std::io::stderr(), "Delete {} with all records? [y/N] ", escape::line(&names.join(", ")));
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

const EXAMPLES: &str = "\
Examples:
  ottla topic trim orders --partition 0 --before 1000     delete offsets 0 to 999
  ottla topic trim orders --before end                    delete all records";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TrimArgs {
    /// Name of the topic to trim.
    #[arg(value_name = "TOPIC")]
    name: String,
    /// First offset to keep, or `end` to delete all records.
    #[arg(long, value_name = "OFFSET", value_parser = before)]
    before: i64,
    /// Trim only these partitions (comma-separated).
    #[arg(short, long, value_delimiter = ',')]
    partition: Vec<i32>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// In DeleteRecords, this offset stands for the high watermark.
const END: i64 = -1;

fn before(text: &str) -> Result<i64, String> {
    match (text, text.parse()) {
        ("end", _) => Ok(END),
        (_, Ok(offset @ 0..)) => Ok(offset),
        _ => Err("must be an offset or `end`".to_owned()),
    }
}

pub(super) async fn trim(args: TrimArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let mut partitions = args.partition;
    if partitions.is_empty() {
        for (name, described) in admin.describe_topics(std::slice::from_ref(&args.name)).await? {
            match described {
                Ok(topic) => partitions.extend(topic.partitions.iter().map(|partition| partition.index)),
                Err(error) => bail!("{name}: {error}"),
            }
        }
    }
    let mut first_error = None;
    let offsets = partitions.into_iter().map(|partition| (partition, args.before)).collect();
    for (partition, result) in admin.delete_records_of(&args.name, offsets).await {
        match result {
            Ok(first) => {
                output::line(&format!("{}-{partition}: log start offset is now {first}", args.name))?
            }
            Err(error) if first_error.is_some() => output::note!("error: {error}"),
            Err(error) => first_error = Some(error),
        }
    }
    first_error.map_or(Ok(()), |error| Err(error.into()))
}
