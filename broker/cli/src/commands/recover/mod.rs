//! `ottla recover` brings a cluster or a log back from the directories of a stopped broker.

mod owner;

use super::broker::BrokerArgs;
use crate::args::OutputArgs;
use crate::input::read_bytes;
use crate::output::{self, note};
use anyhow::Context;
use clap::Args;
use ottla_node::process::Host;
use ottla_server::recovery::{self, Mode, Options, Outcome, Report, SaveExport};
use ottla_types::{TopicPartition, limits};
use owner::Owner;
use serde_json::json;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Examples:
  ottla recover --config server.properties            show what this broker holds, and the plan
  ottla recover --config server.properties --execute  make it the only voter; stop all brokers first
  ottla recover --from-backup metadata.bak --execute  the same, with the metadata of a backup
  ottla recover --keep-intact-prefix orders-0         plan to cut a damaged log without a replica

Nothing is deleted. See docs/troubleshoot/recovery.md for the procedures.";

const MAX_TOKEN_CHARS: usize = 128;
/// The text output names this many items of a list.
const NAMED_ITEMS: usize = 20;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct RecoverArgs {
    /// Carry out the plan.
    #[arg(long)]
    execute: bool,
    /// Take the metadata from a file of `ottla cluster backup`.
    #[arg(long, value_name = "FILE", group = "metadata")]
    from_backup: Option<PathBuf>,
    /// Set this broker's metadata log aside, so that it copies that of the running cluster.
    #[arg(long, group = "metadata")]
    rejoin: bool,
    /// Save this broker's metadata for --from-backup, if all controllers are lost.
    #[arg(long, value_name = "FILE", group = "metadata", conflicts_with_all = ["adopt_stray", "keep_intact_prefix", "once"])]
    export_metadata: Option<PathBuf>,
    /// Serve a stray log again, and leave the quorum as it is. Can be repeated.
    #[arg(long, value_name = "DIR", conflicts_with = "rejoin")]
    adopt_stray: Vec<PathBuf>,
    /// Cut a log before its first damage, and leave the quorum as it is. Can be repeated.
    #[arg(long, value_name = "TOPIC-PARTITION", value_parser = partition, conflicts_with = "rejoin")]
    keep_intact_prefix: Vec<TopicPartition>,
    /// Do nothing if a run with this token has completed.
    #[arg(long, value_name = "TOKEN", value_parser = token)]
    once: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten, next_help_heading = "Broker configuration")]
    broker: BrokerArgs,
}

fn partition(text: &str) -> Result<TopicPartition, String> {
    ottla_storage::names::parse_partition_dir(text)
        .filter(|partition| ottla_controller::is_valid_topic_name(&partition.topic))
        .ok_or_else(|| "must be a topic and a partition, such as orders-0".to_owned())
}

fn token(text: &str) -> Result<String, String> {
    let is_valid =
        (1..=MAX_TOKEN_CHARS).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| format!("must be 1 to {MAX_TOKEN_CHARS} printable ASCII characters without spaces"))
}

pub(crate) fn run(args: RecoverArgs) -> anyhow::Result<()> {
    ottla_node::file_modes::close_new_files();
    let is_json = args.output.is_json();
    let report = recover(args)?;
    Ok(if is_json { output::json(&json!(report)) } else { print(&report) }?)
}

fn recover(args: RecoverArgs) -> anyhow::Result<Report> {
    let repairs = !args.adopt_stray.is_empty() || !args.keep_intact_prefix.is_empty();
    // A backup arrives in one response, so a longer file is none.
    let read = |path: &PathBuf| read_bytes(path, limits::RESPONSE_BYTES);
    let options = Options {
        mode: match args.from_backup {
            None if args.rejoin => Mode::Rejoin,
            None if args.export_metadata.is_some() => Mode::Export,
            None if repairs => Mode::Repair,
            _ => Mode::NewQuorum,
        },
        backup: args.from_backup.as_ref().map(read).transpose()?,
        strays: args.adopt_stray,
        intact_prefixes: args.keep_intact_prefix,
        token: args.once,
        execute: args.execute,
    };
    let config = args.broker.offline_config()?;
    let owner = Owner::to_act_as(&config.data_dirs())?;
    let save: SaveExport<'_> = &|backup| {
        let path = args.export_metadata.as_ref().expect("only --export-metadata selects an export");
        // The export is the administrator's file, and may go where only root can write.
        owner.iter().try_for_each(|_| owner::become_root())?;
        super::cluster::backup::save(path, backup)?;
        Ok(owner.iter().try_for_each(Owner::assume)?)
    };
    let run = || recovery::run(&config, &Host::local(), &options, save);
    let Some(owner) = &owner else { return Ok(run()?) };
    let user = owner.user();
    owner
        .assume()
        .with_context(|| format!("run this command as user {user}, who owns the broker's files"))?;
    run().with_context(|| format!("acting as user {user}, who owns the broker's files"))
}

fn print(report: &Report) -> std::io::Result<()> {
    let Report { node_id, generation, metadata_epoch, metadata_offset, .. } = report;
    let (cluster, logs) =
        (output::or_dash(report.cluster_id.as_ref()), output::count(report.logs, "partition log"));
    output::line(&format!("Broker {node_id} of cluster {cluster} holds {logs}."))?;
    output::line(&format!(
        "Metadata: generation {generation}, epoch {metadata_epoch}, offset {metadata_offset}"
    ))?;
    for (heading, items) in [
        ("No copy here; offline until a broker with a copy joins", &report.without_copy),
        ("Not in sync here; acknowledged records may be missing", &report.out_of_sync),
        ("Added to the metadata; a new topic gets unlimited retention", &report.adopted),
        ("Stray logs found; see --adopt-stray", &report.stray_logs),
        ("Plan", &report.steps),
    ] {
        if !items.is_empty() {
            output::lines(&format!("\n{heading}:"))?;
            items.iter().take(NAMED_ITEMS).try_for_each(|item| output::line(&format!("  {item}")))?;
        }
        if items.len() > NAMED_ITEMS {
            output::line(&format!("  and {} more, which -o json lists", items.len() - NAMED_ITEMS))?;
        }
    }
    for warning in &report.warnings {
        note!("warning: {warning}");
    }
    output::lines(match (report.outcome, report.mode) {
        (Outcome::Planned, Mode::NewQuorum) if report.steps.is_empty() => "\nNothing was changed.",
        (Outcome::Planned, Mode::NewQuorum) => {
            "\nNothing was changed. Stop all brokers, and add --execute on the one with the newest metadata only."
        }
        (Outcome::Planned, _) => "\nNothing was changed. Add --execute to carry out the plan.",
        (Outcome::Executed, Mode::NewQuorum) => {
            "\nDone. Start this broker first, and the others right after it."
        }
        (Outcome::Executed, Mode::Export) => {
            "\nDone. Repeat this on each broker, and recover a controller from the newest file."
        }
        (Outcome::Executed, _) => "\nDone. Start this broker.",
        (Outcome::AlreadyDone, _) => "\nNothing was changed: a run with this token has completed.",
        (Outcome::NothingToRecover, _) => "\nThere is nothing to recover on this broker.",
    })
}
