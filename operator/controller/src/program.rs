//! The program `ottla-operator`, which reconciles resources until it receives SIGTERM or SIGINT.

use crate::api_client;
use crate::args::{Cli, Command, LogFormat};
use crate::{release, run};
use clap::{CommandFactory, FromArgMatches};
use ottla_observability::build_info;
use std::process::{ExitCode, Termination};
use tracing_subscriber::EnvFilter;

/// Runs the command line of the process. `commit` is that of the binary.
pub fn main(commit: &'static str) -> ExitCode {
    run_arguments(commit).report()
}

fn run_arguments(commit: &'static str) -> anyhow::Result<()> {
    ottla_observability::abort_on_panic();
    ottla_observability::use_built_in_name_services();
    // One thread is enough for controllers that mostly wait, and it saves memory.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let stop = runtime.block_on(async { run::stop_signal() })?;
    let matches = Cli::command().version(build_info::init(commit)).get_matches();
    let Cli { command, args } = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let filter = EnvFilter::try_new(&args.log_level)?;
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    match args.log_format {
        LogFormat::Text => log.with_ansi(false).init(),
        LogFormat::Json => log.json().flatten_event(true).init(),
    }
    let result = runtime.block_on(async {
        let Some(command) = command else { return run::run(args, stop).await };
        tokio::select! {
            result = run_command(command) => result,
            () = stop => anyhow::bail!("interrupted by a signal"),
        }
    });
    // A name lookup that hangs must not keep the process alive.
    runtime.shutdown_background();
    result
}

async fn run_command(command: Command) -> anyhow::Result<()> {
    let client = async || api_client::connect().await.map(api_client::resilient);
    let result = match command {
        Command::Apply(hook) => release::apply(client().await?, &hook).await,
        Command::Remove(hook) => release::uninstall(client().await?, &hook).await,
        Command::RecoverVolume(task) => tokio::task::spawn_blocking(move || task.recover_volume()).await?,
        Command::FeatureLevels => crate::cluster::report_feature_levels(),
        Command::AwaitRecovery(task) => {
            task.await_recovery().await;
            Ok(())
        }
    };
    // The chain of causes repeats the API server's message as a debug dump.
    result.map_err(|error| anyhow::anyhow!("{error}"))
}
