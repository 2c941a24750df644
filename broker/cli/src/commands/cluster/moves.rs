//! `ottla cluster rebalance`, `drain`, `moves` and `elect-leaders`.
//!
//! The CLI computes the plan from the cluster's metadata with the same placement code as the controller.

use super::execution::{METADATA_TIMEOUT, POLL_INTERVAL, elect, execute};
use super::placement::{Placement, replicas};
use super::plans;
use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table, note};
use anyhow::{Context, bail};
use clap::Args;
use ottla_client::{Admin, MoveLimits, MovePlanAction, MovePlanStatus, NewMovePlan, Reassignment, murmur2};
use ottla_metadata::diagnostics::Examples;
use ottla_metadata::feature::METADATA_VERSION;
use ottla_metadata::placement::{self, Move};
use ottla_types::move_plan::DEFAULT_MAX_MOVES;
use ottla_types::{BrokerId, ErrorCode};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Instant;

/// Breaks ties between equally loaded brokers. A constant keeps the preview and the execution identical.
const SEED: u64 = 0;

#[derive(Debug, Args)]
pub(super) struct MoveArgs {
    /// Apply the plan instead of only printing it.
    #[arg(long)]
    pub execute: bool,
    /// Maximum number of concurrent partition reassignments.
    #[arg(long, default_value_t = DEFAULT_MAX_MOVES, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    parallel: u32,
    /// Limit each broker's copying to this many bytes per second. The default is 10 MiB/s.
    /// `ottla cluster plans` changes it while the plan runs.
    #[arg(long, value_name = "BYTES", value_parser = ottla_admin::input::rate)]
    throttle: Option<u64>,
    #[command(flatten)]
    pub output: OutputArgs,
    #[command(flatten)]
    pub connect: ConnectArgs,
}

impl MoveArgs {
    pub fn limits(&self) -> MoveLimits {
        MoveLimits { max_moves: Some(self.parallel), bytes_per_second: self.throttle }
    }
}

/// Returns a plan without moves. The same command gets the same name, so a rerun replaces its plan. The scope is
/// hashed because clients that may not describe a topic can list the plans.
fn new_plan(command: &str, scope: &[impl ToString], reason: String) -> NewMovePlan {
    let scope: BTreeSet<String> = scope.iter().map(ToString::to_string).collect();
    let name = if scope.is_empty() {
        format!("cli/{command}")
    } else {
        format!("cli/{command}/{:08x}", murmur2(Vec::from_iter(scope).join(",").as_bytes()))
    };
    NewMovePlan { name, reason, ..NewMovePlan::default() }
}

pub(super) async fn rebalance(topics: Vec<String>, args: MoveArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let current = Placement::of(&admin, &topics).await?;
    let moves = placement::rebalance(&current.brokers, &current.replicas, &current.allowed_racks(), SEED);
    let plan = new_plan("rebalance", &topics, "balance replicas and leaders".to_owned());
    run_plan(&admin, &current, moves, plan, &args).await
}

pub(super) async fn drain(leaving: Vec<i32>, args: MoveArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    let current = Placement::of(&admin, &[]).await?;
    let ids: Vec<BrokerId> = leaving.iter().copied().map(BrokerId).collect();
    let controllers = admin.cluster_status().await?.controllers;
    let is_registered = |id: BrokerId| {
        current.brokers.iter().any(|broker| broker.id == id) || controllers.iter().any(|node| node.id == id.0)
    };
    if let Some(unknown) = ids.iter().find(|id| {
        !is_registered(**id)
            && current.replicas.iter().chain(&current.removing).all(|replicas| !replicas.contains(id))
    }) {
        bail!("broker {unknown} does not exist; see `ottla cluster info`");
    }
    let mut moves =
        placement::drain(&current.brokers, &current.replicas, &current.allowed_racks(), &ids, SEED)
            .context("cannot place the replicas on the remaining brokers")?;
    if let Err(reason) = current.weigh(&admin, &leaving, &mut moves).await? {
        note!("warning: the plan ignores load and free space, because {reason}");
    }
    // The drain must also wait for the replicas that are already leaving.
    let planned: BTreeSet<usize> = moves.iter().map(|to| to.partition).collect();
    for (partition, removing) in current.removing.iter().enumerate() {
        if !planned.contains(&partition) && removing.iter().any(|id| ids.contains(id)) {
            moves.push(Move { partition, replicas: current.replicas[partition].clone() });
        }
    }
    if args.execute {
        for id in ids.iter().filter(|id| is_registered(**id)) {
            admin.cordon(id.0, true).await?;
        }
    }
    let brokers: Examples = leaving.iter().map(i32::to_string).collect();
    let plan = new_plan("drain", &leaving, format!("drain broker {brokers}"));
    run_plan(&admin, &current, moves, plan, &args).await?;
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
        let used = status
            .brokers
            .iter()
            .chain(&status.controllers)
            .find(|broker| leaving.contains(&broker.id) && !broker.is_empty());
        match used {
            None => {
                let offset = status.metadata_offset;
                note!(
                    "broker {} drained at metadata offset {offset}; stop it, then run `ottla cluster unregister`",
                    output::ids(leaving)
                );
                return Ok(());
            }
            Some(broker) if broker.replicas > 0 => {
                let held = output::count(broker.replicas, "replica");
                bail!(
                    "broker {} still has {held}; rerun the drain, as a principal that may describe all topics",
                    broker.id
                );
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
    let moves = placement::change_replication_factor(
        &current.brokers,
        &current.replicas,
        &current.allowed_racks(),
        wanted,
        SEED,
    )?;
    let count = moves.len();
    let plan = new_plan("topic", &[topic], format!("change a replication factor to {wanted}"));
    execute(admin, &current, moves, plan).await?;
    Ok(count)
}

async fn run_plan(
    admin: &Admin,
    current: &Placement,
    moves: Vec<Move>,
    plan: NewMovePlan,
    args: &MoveArgs,
) -> anyhow::Result<()> {
    show(current, &moves, args)?;
    if moves.is_empty() {
        note!("no reassignments needed");
    } else if !args.execute {
        note!("dry run: nothing was changed; add --execute to apply this plan");
    }
    let limits = args.limits();
    if args.execute { execute(admin, current, moves, NewMovePlan { limits, ..plan }).await } else { Ok(()) }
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
        note!(
            "{} to reassign, {} to copy",
            output::count(moves.len(), "partition"),
            output::count(copied, "replica")
        );
    }
    Ok(())
}

pub(super) async fn elect_leaders(
    topics: Vec<String>,
    unclean: bool,
    connect: ConnectArgs,
) -> anyhow::Result<()> {
    let admin = Admin::confirmed(connect.connect().await?).await?;
    let partitions = if topics.is_empty() {
        None
    } else {
        Some(Vec::from_iter(replicas(&admin, &topics).await?.into_keys()))
    };
    if unclean && partitions.is_none() {
        bail!("an unclean election can lose records; select the topics with --topic");
    }
    let elected = elect(&admin, partitions.as_deref(), unclean).await?;
    elected.iter().try_for_each(|at| output::line(&at.to_string()))?;
    note!("elected a new leader for {}", output::count(elected.len(), "partition"));
    Ok(())
}

async fn unfinished_plans(admin: &Admin) -> anyhow::Result<Vec<MovePlanStatus>> {
    // Apache Kafka lists and cancels reassignments too, but closes the connection on a ClusterAdmin request.
    if admin.describe_features().await?.iter().all(|feature| feature.name != METADATA_VERSION) {
        return Ok(Vec::new());
    }
    Ok(admin.move_plans().await?.into_iter().filter(|plan| !plan.state.is_finished()).collect())
}

async fn cancel_all(admin: &Admin, moving: &[Reassignment]) -> anyhow::Result<()> {
    let plans = unfinished_plans(admin).await?;
    for plan in &plans {
        note!("{}", plans::summary(&admin.alter_move_plan(&plan.name, MovePlanAction::Cancel).await?));
    }
    let cancelled: Vec<_> = moving.iter().map(|moving| (moving.partition.clone(), None)).collect();
    for (at, result) in admin.reassign(&cancelled).await? {
        if let Some(error) = result.err().filter(|error| error.code != ErrorCode::NoReassignmentInProgress) {
            bail!("{at}: {error}");
        }
    }
    Ok(output::line(&format!("{} cancelled", output::count(moving.len(), "move")))?)
}

pub(super) async fn moves(cancel: bool, output: OutputArgs, connect: ConnectArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(connect.connect().await?).await?;
    let moving = admin.reassignments().await?;
    if cancel {
        return cancel_all(&admin, &moving).await;
    }
    if output.is_json() {
        let list = moving.iter().map(|moving| {
            json!({"topic": moving.partition.topic, "partition": moving.partition.partition,
                "replicas": moving.replicas, "adding": moving.adding, "removing": moving.removing})
        });
        return Ok(output::json(&list.collect())?);
    }
    for plan in unfinished_plans(&admin).await? {
        note!("{}", plans::summary(&plan));
    }
    if moving.is_empty() {
        note!("no reassignments in progress");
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
