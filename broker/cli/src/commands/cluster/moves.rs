//! `ottla cluster rebalance`, `drain`, `moves` and `elect-leaders`.
//!
//! The CLI computes the plan from the cluster's metadata with the same placement code as the controller.
//! Interrupting a command does not cancel reassignments that have started; `moves --cancel` does.

use super::throttle::{self, Throttle};
use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table};
use crate::progress::Progress;
use anyhow::{Context, bail};
use clap::Args;
use ottla_client::Admin;
use ottla_core::placement::{self, Availability, Broker, Move};
use ottla_types::{BrokerId, ErrorCode, TopicPartition};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time allowed for a change to appear in the brokers' metadata.
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);
/// Breaks ties between equally loaded brokers. A constant keeps the preview and the execution identical.
const SEED: u64 = 0;

#[derive(Debug, Args)]
pub(super) struct MoveArgs {
    /// Apply the plan instead of only printing it.
    #[arg(long)]
    execute: bool,
    /// Maximum number of concurrent partition reassignments.
    #[arg(long, default_value_t = 50, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    parallel: u32,
    /// Limit each broker's reassignment traffic to this many bytes per second. The throttle is removed on
    /// completion. After an interruption, rerun the command or use `ottla cluster moves --cancel`.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    throttle: Option<u64>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The current replica placement. `partitions` and `replicas` are parallel lists.
struct Placement {
    brokers: Vec<Broker>,
    partitions: Vec<TopicPartition>,
    replicas: Vec<Vec<BrokerId>>,
}

impl Placement {
    async fn of(admin: &Admin, topics: &[String]) -> anyhow::Result<Self> {
        let status = admin.cluster_status().await?;
        let brokers = status.brokers.into_iter().map(|broker| Broker {
            availability: match (broker.cordoned, broker.fenced || broker.stopping) {
                (true, _) => Availability::Cordoned,
                (false, true) => Availability::Inactive,
                (false, false) => Availability::Active,
            },
            ..Broker::new(BrokerId(broker.id), broker.rack)
        });
        let mut current = Self { brokers: brokers.collect(), partitions: Vec::new(), replicas: Vec::new() };
        let all = admin.list_topics().await?;
        if let Some(missing) = topics.iter().find(|name| all.iter().all(|topic| topic.name != **name)) {
            bail!("topic {missing:?} does not exist; see `ottla topic list`");
        }
        for topic in all.iter().filter(|topic| topics.is_empty() || topics.contains(&topic.name)) {
            for partition in &topic.partitions {
                current.partitions.push(TopicPartition::new(&topic.name, partition.index));
                current.replicas.push(partition.replicas.iter().copied().map(BrokerId).collect());
            }
        }
        Ok(current)
    }
}

pub(super) async fn rebalance(topics: Vec<String>, args: MoveArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let current = Placement::of(&admin, &topics).await?;
    let moves = placement::rebalance(&current.brokers, &current.replicas, SEED);
    run_plan(&admin, &current, moves, &args).await
}

pub(super) async fn drain(leaving: Vec<i32>, args: MoveArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let current = Placement::of(&admin, &[]).await?;
    let ids: Vec<BrokerId> = leaving.iter().copied().map(BrokerId).collect();
    if let Some(unknown) = ids.iter().find(|id| {
        current.brokers.iter().all(|broker| broker.id != **id)
            && current.replicas.iter().all(|replicas| !replicas.contains(id))
    }) {
        bail!("broker {unknown} does not exist; see `ottla cluster info`");
    }
    let moves = placement::drain(&current.brokers, &current.replicas, &ids, SEED)
        .context("cannot place the replicas on the remaining brokers")?;
    if args.execute {
        for id in ids.iter().filter(|id| current.brokers.iter().any(|broker| broker.id == **id)) {
            admin.cordon(id.0, true).await?;
        }
    }
    run_plan(&admin, &current, moves, &args).await?;
    if args.execute { verify_drained(&admin, &leaving).await } else { Ok(()) }
}

/// Verifies that the brokers host no replicas, and waits until they are no longer voters.
async fn verify_drained(admin: &Admin, leaving: &[i32]) -> anyhow::Result<()> {
    let deadline = Instant::now() + METADATA_TIMEOUT;
    loop {
        let status = admin.cluster_status().await?;
        if let Some(holder) = status.unregistered_holders.iter().find(|id| leaving.contains(id)) {
            bail!("broker {holder} is not registered and still has replicas; rerun the drain");
        }
        let used = status.brokers.iter().find(|broker| leaving.contains(&broker.id) && !broker.is_empty());
        match used {
            None => {
                let offset = status.metadata_offset;
                eprintln!(
                    "broker {} drained at metadata offset {offset}; stop it, then run `ottla cluster unregister`",
                    output::ids(leaving)
                );
                return Ok(());
            }
            Some(broker) if broker.replicas > 0 => {
                let held = output::count(broker.replicas, "replica");
                bail!("broker {} still has {held}; rerun the drain", broker.id);
            }
            Some(broker) if Instant::now() >= deadline => {
                bail!("broker {} is still a voter in the metadata quorum; rerun the drain", broker.id);
            }
            Some(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Changes a topic's replication factor and returns the number of reassigned partitions.
pub(crate) async fn change_replication_factor(
    admin: &Admin,
    topic: &str,
    replication_factor: i16,
) -> anyhow::Result<usize> {
    let current = Placement::of(admin, &[topic.to_owned()]).await?;
    let wanted = usize::try_from(replication_factor).unwrap_or(0);
    let moves = placement::change_replication_factor(&current.brokers, &current.replicas, wanted, SEED)?;
    let count = moves.len();
    execute(admin, &current, moves, 50).await?;
    Ok(count)
}

async fn run_plan(
    admin: &Admin,
    current: &Placement,
    moves: Vec<Move>,
    args: &MoveArgs,
) -> anyhow::Result<()> {
    show(current, &moves, args)?;
    if moves.is_empty() {
        eprintln!("no reassignments needed");
        return Ok(());
    }
    if !args.execute {
        eprintln!("dry run: nothing was changed; add --execute to apply this plan");
        return Ok(());
    }
    let topics: BTreeSet<String> =
        moves.iter().map(|to| current.partitions[to.partition].topic.clone()).collect();
    if let Some(rate) = args.throttle {
        let throttle = Throttle::of(&moves, &current.partitions, &current.replicas);
        throttle.set(admin, rate).await?;
    }
    execute(admin, current, moves, args.parallel as usize).await?;
    if args.throttle.is_some() { throttle::clear(admin, &topics).await } else { Ok(()) }
}

fn show(current: &Placement, moves: &[Move], args: &MoveArgs) -> anyhow::Result<()> {
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<i32>>();
    if args.output.is_json() {
        let list = moves.iter().map(|to| {
            let (at, from) = (&current.partitions[to.partition], &current.replicas[to.partition]);
            json!({"topic": at.topic, "partition": at.partition, "replicas_before": ids(from),
                "replicas": ids(&to.replicas), "executed": args.execute})
        });
        return Ok(output::json(&list.collect())?);
    }
    let mut copied = 0;
    let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO"]);
    for to in moves {
        let (at, from) = (&current.partitions[to.partition], &current.replicas[to.partition]);
        copied += to.replicas.iter().filter(|id| !from.contains(id)).count();
        let (from, to) = (output::ids(&ids(from)), output::ids(&ids(&to.replicas)));
        table.row(vec![at.topic.clone(), at.partition.to_string(), from, to]);
    }
    if !moves.is_empty() {
        table.print()?;
        eprintln!(
            "{} to reassign, {} to copy",
            output::count(moves.len(), "partition"),
            output::count(copied, "replica")
        );
    }
    Ok(())
}

/// Runs up to `parallel` reassignments at a time, then elects the preferred leaders.
async fn execute(
    admin: &Admin,
    current: &Placement,
    moves: Vec<Move>,
    parallel: usize,
) -> anyhow::Result<()> {
    let total = moves.len();
    let targets: BTreeMap<TopicPartition, Vec<BrokerId>> =
        moves.iter().map(|to| (current.partitions[to.partition].clone(), to.replicas.clone())).collect();
    let mut waiting = moves.into_iter();
    let mut progress = Progress::new(false);
    loop {
        let in_flight = admin.reassignments().await?;
        let ours = in_flight.iter().filter(|moving| targets.contains_key(&moving.partition)).count();
        let next: Vec<_> = waiting
            .by_ref()
            .take(parallel.saturating_sub(ours))
            .map(|to| {
                let ids = to.replicas.iter().map(|id| id.0).collect();
                (current.partitions[to.partition].clone(), Some(ids))
            })
            .collect();
        let started = next.len();
        if started + ours == 0 {
            break;
        }
        if started > 0 {
            for (at, result) in admin.reassign(&next).await? {
                result.map_err(|error| anyhow::anyhow!("{at}: {error}"))?;
            }
        }
        let done = total.saturating_sub(waiting.len() + ours + started);
        progress.show(|| format!("{done} of {total} partitions moved"));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    progress.clear();
    await_metadata(admin, &targets).await?;
    let moved: Vec<TopicPartition> = targets.into_keys().collect();
    elect(admin, Some(&moved), false).await?;
    Ok(())
}

/// Waits until the brokers' metadata shows the target replicas.
async fn await_metadata(
    admin: &Admin,
    targets: &BTreeMap<TopicPartition, Vec<BrokerId>>,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + METADATA_TIMEOUT;
    loop {
        let now = Placement::of(admin, &[]).await?;
        let actual = now.partitions.iter().zip(&now.replicas);
        let late =
            actual.filter(|(at, replicas)| targets.get(at).is_some_and(|target| target != *replicas)).count();
        if late == 0 {
            return Ok(());
        }
        if Instant::now() >= deadline {
            bail!(
                "{} did not move as planned; `ottla cluster moves` shows why",
                output::count(late, "partition")
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the partitions whose leader changed.
async fn elect(
    admin: &Admin,
    partitions: Option<&[TopicPartition]>,
    unclean: bool,
) -> anyhow::Result<Vec<TopicPartition>> {
    let (mut elected, mut failed) = (Vec::new(), Vec::new());
    for (at, result) in admin.elect_leaders(partitions, unclean).await? {
        match result {
            Ok(()) => elected.push(at),
            Err(error) if error.code == ErrorCode::ElectionNotNeeded => {}
            Err(error) => failed.push(format!("{at}: {error}")),
        }
    }
    if !failed.is_empty() {
        bail!("{}", failed.join("\n       "));
    }
    Ok(elected)
}

pub(super) async fn elect_leaders(
    topics: Vec<String>,
    unclean: bool,
    connect: ConnectArgs,
) -> anyhow::Result<()> {
    let admin = Admin::confirmed(connect.connect().await?).await?;
    let partitions =
        if topics.is_empty() { None } else { Some(Placement::of(&admin, &topics).await?.partitions) };
    if unclean && partitions.is_none() {
        bail!("an unclean election can lose records; select the topics with --topic");
    }
    let elected = elect(&admin, partitions.as_deref(), unclean).await?;
    elected.iter().try_for_each(|at| output::line(&at.to_string()))?;
    eprintln!("elected a new leader for {}", output::count(elected.len(), "partition"));
    Ok(())
}

pub(super) async fn moves(cancel: bool, output: OutputArgs, connect: ConnectArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(connect.connect().await?).await?;
    let moving = admin.reassignments().await?;
    if cancel {
        let cancelled: Vec<_> = moving.iter().map(|moving| (moving.partition.clone(), None)).collect();
        for (at, result) in admin.reassign(&cancelled).await? {
            result.map_err(|error| anyhow::anyhow!("{at}: {error}"))?;
        }
        throttle::clear(&admin, &moving.iter().map(|moving| moving.partition.topic.clone()).collect())
            .await?;
        return Ok(output::line(&format!("{} cancelled", output::count(moving.len(), "move")))?);
    }
    if output.is_json() {
        let list = moving.iter().map(|moving| {
            json!({"topic": moving.partition.topic, "partition": moving.partition.partition,
                "replicas": moving.replicas, "adding": moving.adding, "removing": moving.removing})
        });
        return Ok(output::json(&list.collect())?);
    }
    if moving.is_empty() {
        eprintln!("no reassignments in progress");
        return Ok(());
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "REPLICAS", "ADDING", "REMOVING"]);
    for moving in moving {
        let partition = moving.partition.partition.to_string();
        let (adding, removing) = (output::ids(&moving.adding), output::ids(&moving.removing));
        table.row(vec![moving.partition.topic, partition, output::ids(&moving.replicas), adding, removing]);
    }
    Ok(table.print()?)
}
