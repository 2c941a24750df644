//! The `ottla` binary: the broker and its command-line tools.
//!
//! Commands write results to stdout, and progress, hints and errors to stderr, so that results can be piped.

mod args;
mod commands;
mod exit;
mod output;
mod progress;

use args::{Cli, Command};
use clap::Parser;
use ottla_server::process::signals::StopSignals;
use std::process::ExitCode;

fn main() -> ExitCode {
    let cli = Cli::parse();
    let done = match cli.command {
        Command::Broker(args) => commands::broker::run(args),
        Command::Completions(args) => commands::completions::run(&args),
        Command::Log(args) => commands::log_dump::run(args),
        Command::Config(args) => client(commands::config::run(args)),
        Command::Topic(args) => client(commands::topic::run(args)),
        Command::Produce(args) => client(commands::produce::run(args)),
        Command::Consume(args) => client(commands::consume::run(args)),
        Command::Group(args) => client(commands::group::run(args)),
        Command::Soak(args) => block_on(commands::soak::run(args)),
        Command::Status(args) => client(commands::cluster::health::run(args)),
        Command::Cluster(args) => client(commands::cluster::run(args)),
    };
    exit::code_of(done)
}

/// Runs a client command. PID 1 of a container ignores signals by default, so it needs explicit handlers.
fn client(command: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    // Elsewhere the default action is better, because it also interrupts a prompt or a blocked write.
    if std::process::id() != 1 {
        return block_on(command);
    }
    block_on(async { exit::unless_stopped(&mut StopSignals::install()?, command).await? })
}

fn block_on(command: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let done = runtime.block_on(command);
    // A read from stdin or a name lookup must not keep the process alive.
    runtime.shutdown_background();
    done
}
