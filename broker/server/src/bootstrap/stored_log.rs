//! Opens the metadata log, and checks it against the logs of the other brokers before Raft starts.

use super::discovery::BootstrapMode;
use super::error::StartError;
use super::quorum::NodeDependencies;
use super::seed_probes;
use ottla_metadata::quorum::Quorum;
use ottla_metadata::recovery::{Generation, LogSummary, Verdict, judge};
use ottla_metadata::{Image, NodeId};
use ottla_node::config::NodeRole;
use ottla_node::metadata::notes::{self, Notes};
use ottla_storage::{LogDir, MetadataLog, MetadataLogError, OpenError, RecoveredMetadata};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a broker with a damaged log looks for a recovered broker, which may be starting too.
const RECOVERY_WAIT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Fails if the log has lost committed state, unless a recovery on another broker has made it obsolete.
pub async fn open(
    parts: &NodeDependencies<'_>,
    (log_dir, trust_written): (&Arc<LogDir>, bool),
    node: NodeId,
) -> Result<(MetadataLog, RecoveredMetadata), StartError> {
    let damage = match MetadataLog::open(log_dir.clone(), trust_written, parts.clock.wall_ms()) {
        // A voter that has forgotten its vote could help to elect two leaders in one term.
        Ok((log, found))
            if found.hard_state.is_none() && log.applied_index() > 0 && parts.peers.is_some() =>
        {
            "quorum-state is missing or unreadable".to_owned()
        }
        Err(
            error @ (MetadataLogError::Damaged { .. }
            | MetadataLogError::Open(OpenError::Corrupt { .. } | OpenError::Truncated { .. })),
        ) => error.to_string(),
        opened => return Ok(opened?),
    };
    let committed = MetadataLog::inspect_applied_index(&**log_dir.disk(), log_dir.path())
        .map_err(MetadataLogError::from)?;
    let deadline = Instant::now() + RECOVERY_WAIT;
    while let Some(peers) = parts.peers.as_ref().filter(|_| Instant::now() < deadline) {
        let logs = seed_probes::probe(&parts.config.quorum, peers, Duration::ZERO, false).await.logs;
        if let Some(Verdict::Superseded(_)) =
            judge(LogSummary { node, committed, is_sole_voter: false }, committed, &logs)
        {
            return Ok((notes::start_over(log_dir, parts.clock.wall_ms())?, RecoveredMetadata::default()));
        }
        if logs.iter().any(|peer| peer.is_leader) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(StartError::MetadataLost(damage))
}

/// Describes the log to the other brokers and compares it with theirs. `stored` is the metadata at its end.
/// Returns the generation that supersedes it, if any.
pub async fn confirm(
    parts: &NodeDependencies<'_>,
    mode: &BootstrapMode,
    quorum: &mut Quorum,
    log_dir: &LogDir,
    stored: &Image,
) -> Result<Option<Generation>, StartError> {
    let (Some(peers), BootstrapMode::Rejoin(_)) = (&parts.peers, mode) else { return Ok(None) };
    let (seeds, own) = (&parts.config.quorum, quorum.summary());
    if own.is_sole_voter && parts.config.role() == NodeRole::Broker {
        return Err(StartError::CannotVote);
    }
    if seeds.reach_beyond(parts.config.node_id) && peers.has_moved_since(stored) {
        tracing::info!(
            "this broker has a new address: locating the others through the controller.quorum settings"
        );
        for plane in [&peers.control, &peers.data] {
            plane.addresses().ignore_registrations_up_to(stored.last_broker_epoch());
        }
    }
    // Of two sole voters that start together, at least one must see the other.
    peers.describe_log(own);
    let logs = seed_probes::probe(seeds, peers, Duration::ZERO, false).await.logs;
    logs.iter().for_each(|peer| quorum.expect_committed(peer.log.committed));
    match judge(own, stored.offset().max(own.committed), &logs) {
        None => Ok(None),
        Some(Verdict::Superseded(generation)) => Ok(Some(generation)),
        Some(Verdict::Cloned) => Err(StartError::Cloned(parts.config.node_id)),
        Some(Verdict::Behind(peer)) => Err(StartError::Behind(peer)),
        Some(Verdict::SecondQuorum(peer)) => {
            if stored.broker(parts.config.node_id).is_some() {
                Notes::mark_forked(log_dir);
            }
            Err(StartError::SecondQuorum(peer))
        }
    }
}
