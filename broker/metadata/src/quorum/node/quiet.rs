//! Lets a quorum in which nothing happens send fewer heartbeats, and its callers sleep through most ticks.
//!
//! No timeout changes. A leader is quiet only while every member has all entries and has answered the last
//! heartbeat, so a lost message or a new entry brings back the short interval.

use super::Quorum;
use crate::NodeId;
use raft::StateRole;

/// A quiet leader still sends this many heartbeats within an election timeout,
const HEARTBEATS_PER_TIMEOUT: usize = 4;
/// and one in this many ticks, because its followers may have a shorter timeout than its own.
const MAX_QUIET_INTERVAL_TICKS: usize = 8;

impl Quorum {
    /// The number of coming ticks that will have no effect. The caller may put them off until the tick after them
    /// is due, but must deliver all that it owes before it reports any other event.
    #[must_use]
    pub fn idle_ticks(&self) -> usize {
        let raft = &self.raft.raft;
        let interval = self.quiet_interval_ticks();
        if self.is_quiet_leader() {
            return (interval - 1).saturating_sub(self.ticks_since_heartbeat);
        }
        if raft.state == StateRole::Follower && raft.leader_id != raft::INVALID_ID {
            // Once a heartbeat is overdue, ticks count singly, so that a pause of this process causes no election.
            return (interval + interval / 2).saturating_sub(raft.election_elapsed);
        }
        0
    }

    /// Passes a tick to the library, unless it would only bring the heartbeat of a quiet leader forward.
    pub(super) fn tick_library(&mut self) {
        let skipped_ticks = self.quiet_interval_ticks() - self.config.heartbeat_ticks;
        self.ticks_since_heartbeat += 1;
        if self.ticks_since_heartbeat <= skipped_ticks && self.is_quiet_leader() {
            self.raft.raft.election_elapsed += 1;
            return;
        }
        self.raft.tick();
        if self.raft.raft.heartbeat_elapsed() == 0 {
            self.ticks_since_heartbeat = 0;
        }
    }

    fn quiet_interval_ticks(&self) -> usize {
        let interval = self.config.election_ticks.div_ceil(HEARTBEATS_PER_TIMEOUT);
        interval.min(MAX_QUIET_INTERVAL_TICKS).max(self.config.heartbeat_ticks)
    }

    fn is_quiet_leader(&self) -> bool {
        let raft = &self.raft.raft;
        if raft.state != StateRole::Leader || raft.lead_transferee.is_some() || raft.heartbeat_elapsed() > 0 {
            return false;
        }
        let last_index = raft.raft_log.last_index();
        raft.prs().iter().filter(|(node, _)| **node != self.node.0).all(|(node, progress)| {
            let silent_ticks = self.silent_ticks.get(&NodeId(*node));
            progress.committed_index == last_index
                && silent_ticks.is_some_and(|ticks| *ticks <= self.ticks_since_heartbeat)
        })
    }
}
