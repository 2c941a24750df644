//! `ottla transaction` inspects transactions, and ends those that block `read_committed` consumers.

mod hanging;
mod producers;

use super::coordinators;
use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use crate::time;
use clap::{Args, Subcommand};
use ottla_admin::transactions::{self, is_open};
use ottla_client::{Admin, TransactionFilter};
use ottla_types::TRANSACTIONS_TOPIC;
use serde_json::json;

const EXAMPLES: &str = "\
Examples:
  ottla transaction list --state Ongoing --open-for 1m
  ottla transaction describe payments-0
  ottla transaction terminate payments-0              abort its transaction and fence its producer
  ottla transaction describe-producers --topic orders
  ottla transaction find-hanging                      transactions that no coordinator will end
  ottla transaction abort --topic orders --partition 0 --start-offset 1200";

const STATES: [&str; 6] =
    ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TransactionArgs {
    #[command(subcommand)]
    command: TransactionCommand,
}

#[derive(Debug, Subcommand)]
enum TransactionCommand {
    /// List transactional IDs with the state of their last transaction.
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the producer and the transaction of a transactional ID.
    Describe(DescribeArgs),
    /// Abort the open transaction of a transactional ID, and fence its producer.
    #[command(alias = "force-terminate")]
    Terminate(TerminateArgs),
    /// Show the producers that partitions know, and their open transactions.
    DescribeProducers(producers::DescribeProducersArgs),
    /// Find transactions that are open in a partition although no coordinator will end them.
    FindHanging(hanging::FindArgs),
    /// Abort a hanging transaction in one partition.
    Abort(hanging::AbortArgs),
}

#[derive(Debug, Args)]
struct ListArgs {
    /// Show only transactional IDs that contain this text.
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    /// Show only transactions in these states (comma-separated).
    #[arg(long, value_delimiter = ',', value_parser = STATES, ignore_case = true)]
    state: Vec<String>,
    /// Show only transactions that have been open for longer than this, such as 30s or 5m.
    #[arg(long, value_name = "DURATION", value_parser = time::parse_duration)]
    open_for: Option<i64>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct DescribeArgs {
    /// The transactional.id of the producer.
    transactional_id: String,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct TerminateArgs {
    /// The transactional.id of the producer.
    transactional_id: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) async fn run(args: TransactionArgs) -> anyhow::Result<()> {
    match args.command {
        TransactionCommand::List(args) => list(args).await,
        TransactionCommand::Describe(args) => describe(args).await,
        TransactionCommand::Terminate(args) => terminate(args).await,
        TransactionCommand::DescribeProducers(args) => producers::run(args).await,
        TransactionCommand::FindHanging(args) => hanging::find(args).await,
        TransactionCommand::Abort(args) => hanging::abort(args).await,
    }
}

async fn list(args: ListArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    print_list(&admin, &args).await?;
    coordinators::ensure_all_answered(&admin, TRANSACTIONS_TOPIC, "transactions").await
}

async fn print_list(admin: &Admin, args: &ListArgs) -> anyhow::Result<()> {
    // Brokers compare state names exactly, and measure the duration of finished transactions too.
    let is_selected = |state: &&str| args.state.iter().any(|name| name.eq_ignore_ascii_case(state));
    let states = STATES.into_iter().filter(is_selected).map(str::to_owned).collect();
    let filter = TransactionFilter { states, min_duration_ms: args.open_for, ..TransactionFilter::default() };
    let mut listings = admin.list_transactions(&filter).await?;
    listings.retain(|listed| {
        args.filter.as_ref().is_none_or(|text| listed.transactional_id.contains(text.as_str()))
            && (args.open_for.is_none() || is_open(&listed.state))
    });
    if args.output.is_json() {
        let list = listings.iter().map(|listed| {
            json!({"transactional_id": listed.transactional_id, "state": listed.state,
                "producer_id": listed.producer_id.0, "coordinator": listed.coordinator})
        });
        return Ok(output::json(&list.collect())?);
    }
    if listings.is_empty() {
        note!("no transactions");
        return Ok(());
    }
    let mut table = Table::new(&["TRANSACTIONAL ID", "STATE", "PRODUCER ID", "COORDINATOR"]);
    for listed in listings {
        // Any client can choose an id, including one with escape sequences for the terminal.
        let id = listed.transactional_id.escape_debug().to_string();
        table.row(vec![id, listed.state, listed.producer_id.0.to_string(), listed.coordinator.to_string()]);
    }
    Ok(table.print()?)
}

async fn describe(args: DescribeArgs) -> anyhow::Result<()> {
    let found = args.connect.admin().await?.describe_transaction(&args.transactional_id).await?;
    let open_ms =
        found.start_time_ms.filter(|_| is_open(&found.state)).map(|start| (time::now_ms() - start).max(0));
    let (producer_id, epoch) = (found.producer.id.0, found.producer.epoch.0);
    if args.output.is_json() {
        let partitions =
            found.partitions.iter().map(|at| json!({"topic": at.topic, "partition": at.partition}));
        return Ok(output::json(&json!({"transactional_id": found.transactional_id, "state": found.state,
            "coordinator": found.coordinator, "producer_id": producer_id, "producer_epoch": epoch,
            "timeout_ms": found.timeout_ms, "start_time_ms": found.start_time_ms, "open_ms": open_ms,
            "partitions": partitions.collect::<Vec<_>>()}))?);
    }
    let open_for = open_ms.map(|ms| format!(", open for {} s", ms / 1000)).unwrap_or_default();
    let partitions: Vec<_> = found.partitions.iter().map(ToString::to_string).collect();
    let partitions = Some(partitions.join(",")).filter(|list| !list.is_empty());
    output::line(&format!("Transactional ID  {}", found.transactional_id.escape_debug()))?;
    output::line(&format!("State             {}{open_for}", found.state))?;
    output::line(&format!("Coordinator       broker {}", found.coordinator))?;
    output::line(&format!("Producer          {producer_id}, epoch {epoch}"))?;
    output::line(&format!("Timeout           {} ms", found.timeout_ms))?;
    output::line(&format!("Started           {}", output::or_dash(found.start_time_ms.map(time::format))))?;
    Ok(output::line(&format!("Partitions        {}", output::or_dash(partitions)))?)
}

async fn terminate(args: TerminateArgs) -> anyhow::Result<()> {
    let (admin, id) = (Admin::confirmed(args.connect.connect().await?).await?, &args.transactional_id);
    transactions::terminate(&admin, id).await?;
    Ok(output::line(&format!("{}: its producer is fenced, and no transaction is open", id.escape_debug()))?)
}
