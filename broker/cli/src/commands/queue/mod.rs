//! `ottla queue` manages job queues. A queue is a share group whose settings name its topics.

mod alter;
mod change;
mod create;
mod current;
mod delete;
mod jobs;
mod list;
mod options;
mod plan;
pub(super) mod redrive;

use super::group::describe;
use crate::args::ConnectArgs;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use ottla_types::jobs::{JobState, Verb};

const EXAMPLES: &str = "\
Examples:
  ottla queue create emails                        with the topics emails and dlq.emails
  ottla queue create invoices --order-by-key --lock 1h
  ottla queue alter emails --max-in-flight 10
  ottla queue pause emails
  ottla queue describe emails
  ottla queue jobs emails --state dead             with their last errors
  ottla queue retry emails emails/0/17             try one dead job again
  ottla queue redrive emails                       try all dead jobs again
  ottla queue cancel emails --key user-7           drop the delayed jobs of a key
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
    /// List the due, running, delayed and dead jobs, with their attempts, next times and last errors.
    Jobs(jobs::JobsArgs),
    /// Make chosen dead jobs due again, for this queue alone.
    Retry(change::ChangeArgs),
    /// Make all dead jobs due again, for this queue alone.
    Redrive(redrive::RedriveArgs),
    /// Give up chosen dead jobs for good.
    Discard(change::ChangeArgs),
    /// Make chosen delayed jobs due now.
    Run(change::ChangeArgs),
    /// Drop chosen delayed jobs without a dead letter.
    Cancel(change::ChangeArgs),
    /// Drop all due and delayed jobs without dead letters. Running and dead jobs stay.
    Purge(change::PurgeArgs),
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

pub(crate) async fn run(args: QueueArgs) -> anyhow::Result<()> {
    match args.command {
        QueueCommand::Create(args) => create::run(args).await,
        QueueCommand::List(args) => list::run(args).await,
        QueueCommand::Describe(args) => describe::run_for_queue(args).await,
        QueueCommand::Alter(args) => alter::run(args).await,
        QueueCommand::Pause(target) => alter::set_paused(target, true).await,
        QueueCommand::Resume(target) => alter::set_paused(target, false).await,
        QueueCommand::Jobs(args) => jobs::run(args).await,
        QueueCommand::Retry(args) => change::run(args, JobState::Dead, Verb::Retry).await,
        QueueCommand::Redrive(args) => redrive::run(args).await,
        QueueCommand::Discard(args) => change::run(args, JobState::Dead, Verb::Discard).await,
        QueueCommand::Run(args) => change::run(args, JobState::Delayed, Verb::Retry).await,
        QueueCommand::Cancel(args) => change::run(args, JobState::Delayed, Verb::Discard).await,
        QueueCommand::Purge(args) => change::purge(args).await,
        QueueCommand::Delete(target) => delete::run(target).await,
    }
}
