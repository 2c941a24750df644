//! Executes the moves that a command has planned.
//!
//! The controller runs them as a move plan, which continues if the command is interrupted. Below metadata
//! version 4, the command starts the reassignments itself.

use super::placement::{Placement, replicas};
use super::plans;
use super::throttle::{self, Throttle};
use crate::output::note;
use crate::progress::Progress;
use anyhow::bail;
use ottla_client::{Admin, MoveLimits, NewMovePlan};
use ottla_metadata::diagnostics::Examples;
use ottla_metadata::placement::Move;
use ottla_types::move_plan::DEFAULT_MAX_MOVES;
use ottla_types::{BrokerId, ErrorCode, TopicPartition};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time allowed for a change to appear in the brokers' metadata.
pub(super) const METADATA_TIMEOUT: Duration = Duration::from_secs(30);

/// Executes `moves` under the name and the limits of `plan`, and waits for them.
pub(super) async fn execute(
    admin: &Admin,
    current: &Placement,
    moves: Vec<Move>,
    mut plan: NewMovePlan,
) -> anyhow::Result<()> {
    let Some(known) = admin.move_plans().await? else {
        return execute_directly(admin, current, moves, plan.limits).await;
    };
    if moves.is_empty() && known.iter().all(|known| known.name != plan.name || known.state.is_finished()) {
        return Ok(());
    }
    for other in known.iter().filter(|other| !other.state.is_finished()) {
        let effect = if other.name == plan.name {
            "is replaced, and runs again if it was paused"
        } else {
            "skips the partitions that this command moves"
        };
        note!("warning: the unfinished plan {} ({}) {effect}", other.name, other.reason);
    }
    let targets = targets(current, &moves);
    plan.moves.extend(moves.iter().map(|planned| current.named(planned)));
    plans::execute(admin, plan).await?;
    await_metadata(admin, &targets).await
}

fn targets(current: &Placement, moves: &[Move]) -> BTreeMap<TopicPartition, Vec<BrokerId>> {
    moves.iter().map(|to| (current.partitions[to.partition].clone(), to.replicas.clone())).collect()
}

/// Does the controller's work on a cluster without move plans.
async fn execute_directly(
    admin: &Admin,
    current: &Placement,
    moves: Vec<Move>,
    limits: MoveLimits,
) -> anyhow::Result<()> {
    // The moves of an interrupted command are awaited too, so that a rerun removes their throttles.
    let in_flight = (0..current.partitions.len()).filter(|index| !current.removing[*index].is_empty());
    let mut all: BTreeMap<usize, Move> = in_flight
        .map(|partition| (partition, Move { partition, replicas: current.replicas[partition].clone() }))
        .collect();
    all.extend(moves.into_iter().map(|to| (to.partition, to)));
    let moves: Vec<Move> = all.into_values().collect();
    if moves.is_empty() {
        return Ok(());
    }
    let topics = moves.iter().map(|to| current.partitions[to.partition].topic.clone()).collect();
    if let Some(rate) = limits.bytes_per_second {
        Throttle::of(&moves, &current.partitions, &current.replicas).set(admin, rate).await?;
    }
    reassign(admin, current, moves, limits.max_moves.unwrap_or(DEFAULT_MAX_MOVES) as usize).await?;
    if limits.bytes_per_second.is_some() { throttle::clear(admin, &topics).await } else { Ok(()) }
}

/// Runs up to `parallel` reassignments at a time, then elects the preferred leaders.
async fn reassign(
    admin: &Admin,
    current: &Placement,
    moves: Vec<Move>,
    parallel: usize,
) -> anyhow::Result<()> {
    let (total, targets) = (moves.len(), targets(current, &moves));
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
        let actual = replicas(admin, &[]).await?;
        let late: Vec<_> = actual
            .iter()
            .filter(|(at, replicas)| targets.get(at).is_some_and(|target| target != *replicas))
            .map(|(at, _)| at.to_string())
            .collect();
        if late.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let late: Examples = late.into_iter().collect();
            bail!(
                "{late} did not move as planned, because of another reassignment or a cordoned broker; rerun the command"
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the partitions whose leader changed.
pub(super) async fn elect(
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
