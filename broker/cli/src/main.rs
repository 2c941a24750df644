//! The `ottla` binary: the broker and its command-line tools.
//!
//! Commands write results to stdout, and progress, hints and errors to stderr, so that results can be piped.

mod args;
mod command_config;
mod commands;
mod connect;
mod exit;
mod input;
mod output;
mod profile;
mod progress;
mod schemas;

use clap::{CommandFactory, Parser, Subcommand};
use ottla_admin::{escape, time};
use ottla_node::process::signals::{StopSignals, remember_early_signals};
use std::process::ExitCode;

const EXAMPLES: &str = "\
Quick start:
  ottla broker                               listen on 127.0.0.1:9092, store data in ./ottla-data
  ottla topic create orders --partitions 3   then, in another terminal
  echo 'hello' | ottla produce orders
  ottla consume orders --from-beginning
  kcat -b 127.0.0.1:9092 -L                  any Kafka client works too

Exit codes: 0 success, 1 failed, refused or unhealthy, 2 usage error, 3 no broker reachable.";

/// Ottla: a Kafka-compatible broker and its command-line tools.
#[derive(Debug, Parser)]
#[command(name = "ottla", after_help = EXAMPLES, propagate_version = true, max_term_width = 110)]
#[command(version = ottla_observability::build_info::init(ottla_commit::commit!()))]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a broker in the foreground.
    Broker(commands::broker::BrokerArgs),
    /// Create, list, describe, alter and delete topics.
    #[command(visible_alias = "topics")]
    Topic(commands::topic::TopicArgs),
    /// Send records to a topic.
    Produce(commands::produce::ProduceArgs),
    /// Read records from topics.
    Consume(Box<commands::consume::ConsumeArgs>),
    /// Inspect consumer and share groups, reset or delete their offsets, and redrive dead letters.
    #[command(visible_alias = "groups")]
    Group(commands::group::GroupArgs),
    /// Create, inspect, pause and delete job queues.
    #[command(visible_alias = "queues")]
    Queue(commands::queue::QueueArgs),
    /// Inspect transactions, and find and abort hanging ones.
    #[command(visible_alias = "transactions")]
    Transaction(commands::transaction::TransactionArgs),
    /// View and change the settings of topics, brokers and groups.
    Config(commands::config::ConfigArgs),
    /// List, add, remove and check ACLs.
    #[command(visible_alias = "acls")]
    Acl(commands::acl::AclArgs),
    /// List, set and remove client quotas.
    #[command(visible_alias = "quotas")]
    Quota(commands::quota::QuotaArgs),
    /// Create, list and delete SCRAM users.
    #[command(visible_alias = "users")]
    User(commands::user::UserArgs),
    /// Save the addresses and logins of clusters under names.
    #[command(visible_alias = "profiles")]
    Profile(commands::profile::ProfileArgs),
    /// Inspect the log files in a data directory.
    Log(commands::log_dump::LogArgs),
    /// Inspect and administer the cluster.
    Cluster(commands::cluster::ClusterArgs),
    /// Copy topics from another cluster with their offsets, for a migration or a standby.
    #[command(visible_alias = "mirrors")]
    Mirror(commands::mirror::MirrorArgs),
    /// Bring a cluster or a log back from the data of a stopped broker. Only prints the plan unless --execute is set.
    Recover(commands::recover::RecoverArgs),
    /// Report cluster problems (same as `cluster health`).
    Status(commands::cluster::health::HealthArgs),
    /// Check that one broker serves and is in sync, without credentials. Exits with 1 if not, or if it is down.
    Ready(commands::ready::ReadyArgs),
    /// Produce at a steady rate, then verify that no acknowledged record was lost.
    Soak(commands::soak::SoakArgs),
    /// Convert the Kubernetes manifests of another operator.
    Import(commands::import::ImportArgs),
    /// Print a completion script for your shell.
    Completions(commands::completions::CompletionsArgs),
}

fn main() -> ExitCode {
    if let Some(code) = ottla_schemas::worker::serve_if_called() {
        return code;
    }
    #[cfg(feature = "operator")]
    if is_called_as_operator() {
        return ottla_operator::program::main(ottla_commit::commit!());
    }
    remember_early_signals();
    ottla_observability::abort_on_panic();
    ottla_observability::use_built_in_name_services();
    let cli = Cli::parse();
    let done = match cli.command {
        Command::Broker(args) => commands::broker::run(args),
        Command::Completions(args) => commands::completions::run(&args, Cli::command()),
        Command::Recover(args) => commands::recover::run(args),
        Command::Import(args) => commands::import::run(args),
        Command::Log(args) => commands::log_dump::run(args),
        Command::Config(args) => client(commands::config::run(args)),
        Command::Acl(args) => client(commands::acl::run(args)),
        Command::Quota(args) => client(commands::quota::run(args)),
        Command::Topic(args) => client(commands::topic::run(args)),
        Command::Produce(args) => client(commands::produce::run(args)),
        Command::Consume(args) if args.handles_signals() => block_on(commands::consume::run(args)),
        Command::Consume(args) => client(commands::consume::run(args)),
        Command::Group(args) => client(commands::group::run(args)),
        Command::Queue(args) => client(commands::queue::run(args)),
        Command::Transaction(args) => client(commands::transaction::run(args)),
        Command::User(args) => client(commands::user::run(args)),
        Command::Profile(args) => client(commands::profile::run(args)),
        Command::Soak(args) => block_on(commands::soak::run(args)),
        Command::Status(args) => client(commands::cluster::health::run(args)),
        Command::Ready(args) => client(commands::ready::run(args)),
        Command::Mirror(args) => client(commands::mirror::run(args)),
        Command::Cluster(args) => client(commands::cluster::run(args)),
    };
    exit::code_of(done)
}

#[cfg(feature = "operator")]
fn is_called_as_operator() -> bool {
    let called_as = std::path::PathBuf::from(std::env::args_os().next().unwrap_or_default());
    called_as.file_name().is_some_and(|name| name.to_string_lossy().starts_with("ottla-operator"))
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
