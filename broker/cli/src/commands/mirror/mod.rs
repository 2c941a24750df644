//! `ottla mirror` copies topics from another cluster with their offsets, and makes them writable.

mod alter;
mod check;
mod config;
mod copy_back;
mod describe;
mod dry_run;
mod offsets;
mod promote;
mod stop;
mod target;
mod verify;
mod wait;
mod watch;

use clap::{Args, Subcommand};
use ottla_client::mirror::MirrorAction::{Create, Pause, Resume, Update};

const GUIDES: &str = "\
A migration runs check, create, start, describe, verify, promote and delete, in this order. The guides are \
docs/migrate/live-migration.md and docs/operate/standby.md.";

#[derive(Debug, Args)]
#[command(after_help = GUIDES)]
pub(crate) struct MirrorArgs {
    #[command(subcommand)]
    command: MirrorCommand,
}

#[derive(Debug, Subcommand)]
enum MirrorCommand {
    /// List what a mirror would copy, or try a handover of an existing one. Changes nothing, and exits with 1 at a blocker.
    Check(check::CheckArgs),
    /// Connect to a source and store the mirror. Nothing is copied until it is started.
    Create(alter::ConfigureArgs),
    /// Replace all settings of a mirror, including its credentials.
    Update(alter::ConfigureArgs),
    /// Copy topics, including those that the source creates later.
    Start(alter::StartArgs),
    /// List the mirrors with their states and lag.
    #[command(visible_alias = "ls")]
    List(describe::ListArgs),
    /// Show the states, lag, warnings and failures of a mirror.
    Describe(describe::DescribeArgs),
    /// Compare the records of both clusters. Exits with 1 if they differ or cannot be read, or the copy lacks something.
    Verify(verify::VerifyArgs),
    /// Suspend the copying of records. Without --topics, also that of new topics, settings, offsets and ACLs.
    Pause(target::Selection),
    /// Continue after a pause.
    Resume(target::Selection),
    /// Retry the partitions that have failed.
    Recover(alter::RecoverArgs),
    /// Make topics writable without loss, once they are complete and the source is quiet.
    Promote(promote::PromoteArgs),
    /// Make topics writable at once, for a failover or a drill, and print what may be lost.
    Stop(stop::StopArgs),
    /// Commit the offsets of groups that have moved at the source, so that they can return.
    Offsets(offsets::OffsetsArgs),
    /// Make promoted topics read-only, and copy their new records and group offsets to the source.
    CopyBack(copy_back::CopyBackArgs),
    /// Remove a mirror whose topics are all stopped or deleted. The topics remain.
    #[command(visible_alias = "rm")]
    Delete(target::Target),
}

pub(crate) async fn run(args: MirrorArgs) -> anyhow::Result<()> {
    match args.command {
        MirrorCommand::Check(args) => check::run(args).await,
        MirrorCommand::Create(args) => alter::configure(args, |config| Create { config }, "created").await,
        MirrorCommand::Update(args) => alter::configure(args, |config| Update { config }, "updated").await,
        MirrorCommand::Start(args) => alter::start(args).await,
        MirrorCommand::List(args) => describe::list(args).await,
        MirrorCommand::Describe(args) => describe::run(args).await,
        MirrorCommand::Verify(args) => verify::run(args).await,
        MirrorCommand::Pause(args) => {
            alter::run(&args.target, Pause { topics: args.given() }, "paused").await
        }
        MirrorCommand::Resume(args) => {
            alter::run(&args.target, Resume { topics: args.given() }, "resumed").await
        }
        MirrorCommand::Recover(args) => alter::recover(args).await,
        MirrorCommand::Promote(args) => promote::run(args).await,
        MirrorCommand::Stop(args) => stop::run(args).await,
        MirrorCommand::Offsets(args) => offsets::run(args).await,
        MirrorCommand::CopyBack(args) => copy_back::run(args).await,
        MirrorCommand::Delete(target) => alter::delete(&target).await,
    }
}
