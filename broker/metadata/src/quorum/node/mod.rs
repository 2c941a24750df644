//! The state machine of a quorum node: its inputs and queries.

mod invariants;
mod quiet;
mod ready;
mod restored;

use super::config::{QuorumConfig, Recovered, StartError};
use super::effect::{Effect, Leadership};
use super::history::History;
use super::log::Log;
use super::{Content, message};
use super::{MembershipChange, ProposeError, StepError};
use crate::{Membership, NodeId};
use bytes::Bytes;
use ottla_types::random::mix;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, MessageType};
use raft::{ProgressState, RawNode, SnapshotStatus, StateRole};
use std::collections::BTreeMap;

/// Proposals are rejected while this many entries are uncommitted.
const MAX_UNCOMMITTED_ENTRIES: u64 = 4096;
/// A snapshot that is not acknowledged for so many ticks is sent again.
const SNAPSHOT_RETRY_TICKS: u32 = 150;

/// A node of the metadata quorum.
///
/// Feed it messages ([`step`](Self::step)), time ([`tick`](Self::tick)) and proposals, then execute the
/// effects from [`drain`](Self::drain).
pub struct Quorum {
    pub(super) raft: RawNode<Log>,
    pub(super) node: NodeId,
    /// Since its start this node has led, or has had a heartbeat that agrees with its log.
    pub(super) is_log_confirmed: bool,
    /// The ticks since the last response of each member that has responded within the election timeout.
    pub(super) silent_ticks: BTreeMap<NodeId, usize>,
    /// Includes the entries that the library has not handed over yet.
    history: History,
    /// A committed index that the log has lost. No log that ends before it gets this node's vote.
    required_index: u64,
    /// A commit index that another node has reported, and the ticks for which elections still wait for it.
    reported_commit: Option<(u64, u32)>,
    /// The term of the last hard state that was written or recovered.
    stored_term: u64,
    /// The pending write has failed and may take arbitrarily long.
    is_stalled: bool,
    config: QuorumConfig,
    /// Has a meaning only while this node leads.
    ticks_since_heartbeat: usize,
    campaigns: u64,
    last_role: StateRole,
    next_number: u64,
    persisting: Option<PendingWrite>,
    outbox: Vec<Effect>,
    leadership: Leadership,
    /// The last index that was emitted for the caller to apply.
    applied: u64,
    /// The age in ticks of each unacknowledged snapshot, by recipient.
    snapshots_sent: BTreeMap<u64, u32>,
}

/// Voters that have lost the connection to their leader campaign this far apart. Their ticks are not aligned, so
/// one tick would not separate them.
const STAGGER_TICKS: usize = 2;

/// A write in progress, and the effects that are deferred until it is durable.
struct PendingWrite {
    number: u64,
    ready: u64,
    deferred: Vec<Effect>,
}

impl std::fmt::Debug for Quorum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let raft = &self.raft.raft;
        write!(
            f,
            "Quorum({} {:?} term {} last {})",
            self.node,
            raft.state,
            raft.term,
            raft.raft_log.last_index()
        )
    }
}

impl Quorum {
    /// Starts a node from its durable state. A sole voter campaigns immediately; a node without state waits
    /// until a leader adds it.
    ///
    /// # Errors
    /// If the state is corrupt or belongs to another node.
    pub fn start(config: QuorumConfig, recovered: Recovered) -> Result<Self, StartError> {
        let node = config.node;
        let (mut log, mut history) = recovered.into_log(node)?;
        history.committed = config.applied_before.min(log.last());
        // Those entries may hold the credentials with which the leader will connect.
        log.hard_state.commit = log.hard_state.commit.max(history.committed);
        let stored_term = log.hard_state.term;
        log.snapshot_after_bytes = config.snapshot_after_bytes;
        let applied = log.snapshot_index();
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raft = RawNode::new(&config.raft_config(applied), log, &logger)
            .map_err(|error| StartError::Raft(error.to_string()))?;
        let mut quorum = Self {
            raft,
            node,
            silent_ticks: BTreeMap::new(),
            ticks_since_heartbeat: 0,
            history,
            required_index: 0,
            reported_commit: None,
            stored_term,
            is_stalled: false,
            config,
            campaigns: 0,
            is_log_confirmed: false,
            last_role: StateRole::Follower,
            next_number: 0,
            persisting: None,
            outbox: Vec::new(),
            leadership: Leadership { leader: None, term: 0, am_leader: false },
            applied,
            snapshots_sent: BTreeMap::new(),
        };
        quorum.set_election_timeout();
        if quorum.is_sole_voter() {
            // A sole voter need not wait for an election timeout.
            let _ = quorum.raft.campaign();
        }
        quorum.after_event();
        Ok(quorum)
    }

    #[must_use]
    pub const fn node(&self) -> NodeId {
        self.node
    }

    #[must_use]
    pub const fn leadership(&self) -> Leadership {
        self.leadership
    }

    /// The configuration as of the last applied change.
    #[must_use]
    pub fn membership(&self) -> Membership {
        self.raft.store().membership()
    }

    fn is_sole_voter(&self) -> bool {
        self.raft.store().conf_state().voters == [self.node.0]
    }

    /// True if this leader has proposed a configuration change and has not applied it yet.
    #[must_use]
    pub fn is_changing_membership(&self) -> bool {
        self.raft.raft.has_pending_conf()
    }

    /// True if this node leads and has applied its whole log. A controller that started earlier would decide
    /// on an image that lacks some of the log's records.
    #[must_use]
    pub fn can_activate_controller(&self) -> bool {
        self.is_established_leader() && self.applied == self.raft.raft.raft_log.last_index()
    }

    /// True if this node leads and has applied all entries of earlier terms.
    fn is_established_leader(&self) -> bool {
        let raft = &self.raft.raft;
        raft.state == StateRole::Leader
            && raft.raft_log.term(self.applied).is_ok_and(|term| term == raft.term)
    }

    /// True if [`propose`](Self::propose) would succeed. Check this before passing a request to the
    /// controller, whose records must then be proposed.
    #[must_use]
    pub fn can_propose(&self) -> bool {
        let raft = &self.raft.raft;
        let in_flight = raft.raft_log.last_index().saturating_sub(raft.raft_log.committed);
        self.is_established_leader() && raft.lead_transferee.is_none() && in_flight < MAX_UNCOMMITTED_ENTRIES
    }

    /// False for a leader without peers, which has no timeouts.
    #[must_use]
    pub fn needs_ticks(&self) -> bool {
        let tracker = self.raft.raft.prs();
        self.raft.raft.state != StateRole::Leader || tracker.iter().count() > 1
    }

    /// Advances the logical clock by [`QuorumConfig::tick_ms`].
    pub fn tick(&mut self) {
        if self.persisting.is_some() && self.raft.raft.state != StateRole::Leader {
            // A node must not campaign with a vote or entries that are not durable yet.
            return;
        }
        let timeout = self.config.election_ticks;
        self.silent_ticks.retain(|_, ticks| {
            *ticks += 1;
            *ticks <= timeout
        });
        self.reported_commit =
            self.reported_commit.and_then(|(index, ticks)| Some((index, ticks.checked_sub(1)?)));
        let is_incomplete =
            self.lacks_entries() || self.raft.raft.raft_log.last_index() < self.reported_index();
        if is_incomplete && self.raft.raft.state == StateRole::Follower {
            // The leader's lease expires as usual, but this node must not campaign.
            self.raft.raft.election_elapsed += 1;
            return;
        }
        self.tick_library();
        self.retry_snapshots();
        self.after_event();
    }

    /// Processes a message from another node.
    ///
    /// # Errors
    /// If the message is invalid or addressed to another node. It is then ignored.
    pub fn step(&mut self, bytes: &[u8]) -> Result<(), StepError> {
        self.step_checked(bytes, |_| true)
    }

    /// As [`step`](Self::step), and refuses entries and snapshots that the caller could not apply.
    ///
    /// # Errors
    /// The same as for [`step`](Self::step).
    pub fn step_checked(
        &mut self,
        bytes: &[u8],
        is_readable: impl Fn(Content) -> bool,
    ) -> Result<(), StepError> {
        let (mut message, history) = message::from_bytes(Bytes::copy_from_slice(bytes))?;
        if message.to != self.node.0 {
            return Err(StepError::NotForThisNode { to: NodeId(message.to), node: self.node });
        }
        if let Some(history) = &history {
            self.check_history(&message, history)?;
        }
        self.check_sender(&message)?;
        let (kind, from, term) = (message.get_msg_type(), NodeId(message.from), message.term);
        if self.is_stalled && matches!(kind, MessageType::MsgAppend | MessageType::MsgSnapshot) {
            return Err(StepError::Refused("the metadata log cannot be written".to_owned()));
        }
        if let Some(history) = &history {
            self.report_lost_entries(&mut message, history);
        }
        self.admit(&message, is_readable)?;
        self.forget_lost_progress(&message);
        let snapshot_index = message.get_snapshot().get_metadata().index;
        let result = self.raft.step(message).map_err(|error| StepError::Refused(error.to_string()));
        match kind {
            MessageType::MsgAppend => self.record_new_entries(),
            MessageType::MsgSnapshot => self.record_snapshot(snapshot_index, &history.unwrap_or_default()),
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse
                if result.is_ok() && term == self.raft.raft.term =>
            {
                _ = self.silent_ticks.insert(from, 0)
            }
            _ => {}
        }
        self.after_event();
        result
    }

    /// Reports a failed send. The leader only probes the node until it responds.
    pub fn unreachable(&mut self, node: NodeId) {
        self.silent_ticks.remove(&node);
        self.raft.report_unreachable(node.0);
        self.fail_snapshot(node.0);
        self.after_event();
    }

    /// Reports a lost connection. If `node` is the leader, this node campaigns early. A leader that is still
    /// alive reasserts itself with its next message.
    pub fn suspect(&mut self, node: NodeId) {
        let raft = &mut self.raft.raft;
        if raft.leader_id != node.0 || raft.state != StateRole::Follower {
            return;
        }
        let term = raft.term;
        raft.become_follower(term, 0);
        self.after_event();
        // Stagger the followers to avoid a split vote.
        let timeout = self.election_timeout();
        let ahead =
            self.membership().voters.iter().filter(|voter| **voter != node && **voter < self.node).count();
        let wait = 1 + ahead * STAGGER_TICKS;
        self.raft.raft.election_elapsed = timeout.saturating_sub(wait);
    }

    /// Appends a batch and returns its index. The batch is committed if [`Effect::Apply`] delivers that index
    /// with the current term, and lost otherwise.
    pub fn propose(&mut self, data: Bytes) -> Result<u64, ProposeError> {
        self.check_leader()?;
        let proposed = self.raft.propose(Vec::new(), data.into());
        self.after_event();
        proposed.map_err(|_| ProposeError::Busy)?;
        Ok(self.raft.raft.raft_log.last_index())
    }

    /// Proposes a configuration change, which takes effect when it is applied as
    /// [`super::Payload::Membership`].
    pub fn propose_membership(&mut self, change: MembershipChange) -> Result<u64, ProposeError> {
        self.check_leader()?;
        if self.is_changing_membership() {
            return Err(ProposeError::Busy);
        }
        let (change_type, node) = match change {
            MembershipChange::AddVoter(node) => (ConfChangeType::AddNode, node),
            MembershipChange::AddLearner(node) => (ConfChangeType::AddLearnerNode, node),
            MembershipChange::Remove(node) => (ConfChangeType::RemoveNode, node),
        };
        let mut single = ConfChangeSingle { node_id: node.0, ..Default::default() };
        single.set_change_type(change_type);
        let change = ConfChangeV2 { changes: vec![single].into(), ..Default::default() };
        let proposed = self.raft.propose_conf_change(Vec::new(), change);
        self.after_event();
        proposed.map_err(|_| ProposeError::Busy)?;
        Ok(self.raft.raft.raft_log.last_index())
    }

    fn check_leader(&self) -> Result<(), ProposeError> {
        let raft = &self.raft.raft;
        if raft.state != StateRole::Leader {
            return Err(ProposeError::NotLeader { leader: self.leadership.leader });
        }
        let in_flight = raft.raft_log.last_index().saturating_sub(raft.raft_log.committed);
        if raft.lead_transferee.is_some() || in_flight >= MAX_UNCOMMITTED_ENTRIES {
            return Err(ProposeError::Busy);
        }
        Ok(())
    }

    /// Transfers leadership to a voter once it has caught up. Has no effect unless this node leads.
    pub fn transfer_leader(&mut self, to: NodeId) {
        self.raft.transfer_leader(to.0);
        self.after_event();
    }

    /// True if the log has outgrown the last [`snapshot`](Self::snapshot), or a new member needs a newer one.
    #[must_use]
    pub fn is_snapshot_due(&self) -> bool {
        let newest = self.raft.store().snapshot_index();
        self.applied > newest && self.raft.store().is_snapshot_due()
    }

    /// Compacts the log, with `data` as the image at `index`.
    pub fn snapshot(&mut self, index: u64, data: Bytes) {
        assert!(index <= self.applied, "a snapshot at {index}, but only {} is applied", self.applied);
        if let Some((snapshot, compact_to)) =
            self.raft.mut_store().snapshot_at(index, data, self.history.up_to(index))
        {
            self.outbox.push(Effect::SaveSnapshot { snapshot, compact_to });
        }
        self.check();
    }

    /// Must run after every call into the library, which may have reset the election timer.
    fn after_event(&mut self) {
        let role = self.raft.raft.state;
        let campaigns = |role| matches!(role, StateRole::Candidate | StateRole::PreCandidate);
        if role != self.last_role && campaigns(role) {
            self.campaigns += 1;
        }
        if role != self.last_role {
            self.silent_ticks.clear();
        }
        let term = self.raft.raft.term;
        if role == StateRole::Leader && self.history.terms.last().is_none_or(|start| start.term != term) {
            self.identify_term();
        }
        if self.is_stalled {
            for dropped in std::mem::take(&mut self.raft.raft.msgs) {
                // Raft sends a follower nothing else until it knows the fate of a snapshot.
                if dropped.get_msg_type() == MessageType::MsgSnapshot {
                    self.raft.report_snapshot(dropped.to, SnapshotStatus::Failure);
                }
            }
        }
        self.history.committed = self.history.committed.max(self.raft.raft.raft_log.committed);
        self.last_role = role;
        self.is_log_confirmed |= role == StateRole::Leader;
        self.set_election_timeout();
        self.shorten_leaderless_timeout();
        self.check();
    }

    /// Shortens the election timeout while there is no leader; the full timeout only serves to tolerate a
    /// slow one.
    fn shorten_leaderless_timeout(&mut self) {
        let timeout = self.election_timeout();
        let ticks = self.config.campaign_ticks;
        let raft = &mut self.raft.raft;
        if raft.leader_id == 0 && raft.state != StateRole::Leader {
            let wait = ticks + (mix(timeout as u64 ^ self.node.0 ^ raft.term) % ticks as u64) as usize;
            raft.election_elapsed = raft.election_elapsed.max(timeout.saturating_sub(wait));
        }
    }

    /// Overrides the library's random timeout with a seeded one, to keep runs reproducible.
    fn set_election_timeout(&mut self) {
        let timeout = self.election_timeout();
        self.raft.raft.set_randomized_election_timeout(timeout);
    }

    fn election_timeout(&self) -> usize {
        let (from, to) = self.config.election_ticks();
        let term = self.raft.raft.term;
        let timeout = mix(self.config.seed ^ mix(self.node.0 ^ mix(term ^ mix(self.campaigns))));
        from + (timeout % (to - from) as u64) as usize
    }

    fn retry_snapshots(&mut self) {
        if self.snapshots_sent.is_empty() {
            return;
        }
        let mut failed = Vec::new();
        let tracker = self.raft.raft.prs();
        self.snapshots_sent.retain(|&node, ticks| {
            *ticks += 1;
            let waits = tracker.get(node).is_some_and(|progress| progress.state == ProgressState::Snapshot);
            if waits && *ticks > SNAPSHOT_RETRY_TICKS {
                failed.push(node);
            }
            waits && *ticks <= SNAPSHOT_RETRY_TICKS
        });
        for node in failed {
            self.raft.report_snapshot(node, SnapshotStatus::Failure);
        }
    }

    fn fail_snapshot(&mut self, node: u64) {
        if self.snapshots_sent.remove(&node).is_some() {
            self.raft.report_snapshot(node, SnapshotStatus::Failure);
        }
    }
}
