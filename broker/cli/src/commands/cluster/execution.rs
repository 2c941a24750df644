//! Executes the moves that a command has planned.
//!
//! The controller runs them as a move plan, which continues if the command is interrupted.

use super::placement::{Placement, replicas};
use super::plans;
use crate::output::note;
use anyhow::bail;
use ottla_client::{Admin, NewMovePlan};
use ottla_metadata::diagnostics::Examples;
use ottla_metadata::placement::Move;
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
    let known = admin.move_plans().await?;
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
