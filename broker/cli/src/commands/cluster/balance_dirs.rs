//! `ottla cluster balance-dirs` moves replicas between the log directories of each broker.

use super::execution::POLL_INTERVAL;
use crate::args::ConnectArgs;
use crate::output::{self, Table, note};
use anyhow::ensure;
use clap::Args;
use ottla_client::{Admin, LogDir, ReplicaSize};
use ottla_metadata::placement::{Directory, level_directories};
use ottla_types::TopicPartition;

/// A broker copies this many replicas at a time, which leaves its disks some capacity for clients.
const PARALLEL_MOVES: usize = 4;
/// No move takes the last part of a directory's volume; this is the divisor of its size.
const RESERVED_FRACTION: u64 = 10;

#[derive(Debug, Args)]
pub(super) struct BalanceDirsArgs {
    /// Balance only these brokers (comma-separated).
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    broker: Vec<i32>,
    /// Make the moves, one broker at a time, instead of only printing them.
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// A replica and the path of its new directory.
type Move = (TopicPartition, String);

pub(super) async fn run(args: BalanceDirsArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let brokers = if args.broker.is_empty() { admin.client().broker_ids().await? } else { args.broker };
    let mut table = Table::new(&["BROKER", "TOPIC", "PARTITION", "TO"]);
    let mut plans = Vec::new();
    for broker in brokers {
        let dirs = admin.describe_log_dirs(broker, None).await?;
        ensure!(
            !is_copying(&dirs),
            "broker {broker} is still moving replicas between its directories; try again later"
        );
        // Kafka's API also lists the directories that are offline, or reserved for the metadata log.
        let usable = admin.broker_report(broker).await?.directory_replicas;
        ensure!(!usable.is_empty(), "broker {broker} has no log directory online");
        let online: Vec<&LogDir> =
            dirs.iter().filter(|dir| usable.iter().any(|(path, _)| *path == dir.path)).collect();
        let moves = plan(&online);
        for (at, path) in &moves {
            table.row(vec![broker.to_string(), at.topic.clone(), at.partition.to_string(), path.clone()]);
        }
        plans.push((broker, moves));
    }
    plans.retain(|(_, moves)| !moves.is_empty());
    if plans.is_empty() {
        note!("no move would even out the directories");
        return Ok(());
    }
    table.print()?;
    if !args.execute {
        note!("dry run: nothing was changed; add --execute to apply this plan");
        return Ok(());
    }
    for (broker, moves) in plans {
        for batch in moves.chunks(PARALLEL_MOVES) {
            execute(&admin, broker, batch).await?;
        }
        note!("broker {broker}: moved {}", output::count(moves.len(), "replica"));
    }
    Ok(())
}

fn plan(online: &[&LogDir]) -> Vec<Move> {
    // An unknown size is negative, and gives a directory no room.
    let bytes = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
    let directories = online.iter().map(|dir| Directory {
        replicas: dir.replicas.iter().map(|replica| bytes(replica.bytes)).collect(),
        room_bytes: bytes(dir.usable_bytes).saturating_sub(bytes(dir.total_bytes) / RESERVED_FRACTION),
    });
    let moves = level_directories(&directories.collect::<Vec<_>>()).into_iter().map(|planned| {
        let replica = &online[planned.from].replicas[planned.replica];
        (TopicPartition::new(&replica.topic, replica.partition), online[planned.to].path.clone())
    });
    moves.collect()
}

fn is_copying(dirs: &[LogDir]) -> bool {
    dirs.iter().flat_map(|dir| &dir.replicas).any(|replica| replica.is_future)
}

async fn execute(admin: &Admin, broker: i32, moves: &[Move]) -> anyhow::Result<()> {
    admin.move_to_log_dirs(broker, moves).await?;
    let mut dirs = admin.describe_log_dirs(broker, None).await?;
    while is_copying(&dirs) {
        tokio::time::sleep(POLL_INTERVAL).await;
        dirs = admin.describe_log_dirs(broker, None).await?;
    }
    // The description is not atomic, so one that was taken as the last copy ended may show the old place.
    let dirs = admin.describe_log_dirs(broker, None).await?;
    for (at, path) in moves {
        let is_moved = |replica: &ReplicaSize| replica.topic == at.topic && replica.partition == at.partition;
        let has_arrived = dirs.iter().any(|dir| dir.path == *path && dir.replicas.iter().any(is_moved));
        ensure!(
            has_arrived,
            "{at} did not move to {path}; see the log of broker {broker}, and rerun the command"
        );
    }
    Ok(())
}
