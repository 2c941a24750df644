//! `ottla queue` manages job queues. A queue is a share group whose settings name its topics.

mod alter;
mod create;
mod current;
mod delete;
mod list;
mod options;
mod plan;

use super::group::{describe, redrive};
use crate::args::ConnectArgs;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

const EXAMPLES: &str = "\
Examples:
  ottla queue create emails                        with the topics emails and dlq.emails
  ottla queue create invoices --order-by-key --lock 1h
  ottla queue alter emails --max-in-flight 10
  ottla queue pause emails
  ottla queue describe emails
  ottla queue redrive emails                       try the dead jobs again
  ottla queue delete emails                        keep its topics";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct QueueArgs {
    #[command(subcommand)]
    command: QueueCommand,
}

#[derive(Debug, Subcommand)]
enum QueueCommand {
    /// Declare a queue with retries and dead letters, and create its topics. An existing queue keeps its settings.
    Create(create::CreateArgs),
    /// List the queues and other share groups with their jobs.
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    /// Show a queue's jobs and problems, or its workers.
    Describe(describe::DescribeArgs),
    /// Change the settings of a queue.
    Alter(alter::AlterArgs),
    /// Stop delivering jobs. Running jobs can finish, and producers can add more.
    Pause(Target),
    /// Deliver the jobs of a paused queue again.
    Resume(Target),
    /// Return a queue's dead letters to it.
    Redrive(RedriveArgs),
    /// Delete a queue that has no workers, with its settings and progress. Its topics stay.
    #[command(visible_alias = "rm")]
    Delete(Target),
}

#[derive(Debug, Args)]
struct Target {
    /// Name of the queue, which its workers use as their group ID.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
#[group(skip)]
#[command(
    after_help = "Consumer groups of the topics see the redriven records in any case. The consumer group \
    GROUP.redrive stores the progress, so the next redrive continues after them."
)]
struct RedriveArgs {
    /// Deliver the records to the other share groups of their topics too.
    #[arg(long)]
    all_groups: bool,
    #[command(flatten)]
    redrive: redrive::RedriveArgs,
}

pub(crate) async fn run(args: QueueArgs) -> anyhow::Result<()> {
    match args.command {
        QueueCommand::Create(args) => create::run(args).await,
        QueueCommand::List(args) => list::run(args).await,
        QueueCommand::Describe(args) => describe::run_for_queue(args).await,
        QueueCommand::Alter(args) => alter::run(args).await,
        QueueCommand::Pause(target) => alter::set_paused(target, true).await,
        QueueCommand::Resume(target) => alter::set_paused(target, false).await,
        QueueCommand::Redrive(args) => redrive::run(args.redrive, !args.all_groups).await,
        QueueCommand::Delete(target) => delete::run(target).await,
    }
}
