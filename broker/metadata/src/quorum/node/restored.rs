//! Protects Raft from logs that were restored from a copy.
//!
//! A log that is merely short is filled again. A log with another history exchanges no message with this one.

use super::Quorum;
use crate::NodeId;
use crate::quorum::StepError;
use crate::quorum::admit::{claims_to_lead, require};
use crate::quorum::history::{self, History};
use crate::recovery::{Generation, LogSummary};
use ottla_types::random::mix;
use raft::eraftpb::{Message, MessageType};

/// A reported commit index is unverified, and the node that has it may be unable to lead.
const REPORTED_COMMIT_TICKS: u32 = 100;

impl Quorum {
    /// Keeps a starting node from electing a log that ends before what another node has committed. This node may
    /// have acknowledged those entries before its disk was rolled back.
    pub fn expect_committed(&mut self, index: u64) {
        if Generation::of_offset(index) == self.generation() && index > self.reported_index() {
            self.reported_commit = Some((index, REPORTED_COMMIT_TICKS));
        }
    }

    pub(super) fn reported_index(&self) -> u64 {
        self.reported_commit.map_or(0, |(index, _)| index)
    }

    /// The number of recoveries that this node's log descends from.
    #[must_use]
    pub fn generation(&self) -> Generation {
        Generation::of_offset(self.history.committed.max(self.required_index))
    }

    #[must_use]
    pub fn summary(&self) -> LogSummary {
        LogSummary { node: self.node, committed: self.history.committed, is_sole_voter: self.is_sole_voter() }
    }

    /// True once this process has led, or has followed a leader that agrees with its log.
    #[must_use]
    pub fn is_log_confirmed(&self) -> bool {
        self.is_log_confirmed
    }

    /// True while the log lacks committed entries that this node may have acknowledged.
    #[must_use]
    pub fn lacks_entries(&self) -> bool {
        self.raft.raft.raft_log.committed < self.required_index
    }

    /// Returns an empty node that follows only leaders of `generation`.
    pub fn start_over(&self, generation: Generation) -> Result<Self, crate::quorum::StartError> {
        let mut empty = Self::start(self.config.clone(), Default::default())?;
        empty.required_index = generation.first_offset();
        Ok(empty)
    }

    pub(super) fn check_history(&self, message: &Message, theirs: &History) -> Result<(), StepError> {
        require(theirs.is_well_formed(), "impossible history")?;
        let (own, raft) = (&self.history, &self.raft.raft);
        let generation = Generation::of_offset(theirs.committed);
        if own.committed > 0 && generation > self.generation() {
            return Err(StepError::Superseded(generation));
        }
        require(theirs.committed == 0 || generation >= self.generation(), "the sender predates a recovery")?;
        let lacks_committed = own.differs_at(theirs, own.committed);
        let is_leader = claims_to_lead(message);
        // A deposed leader may lack entries that were committed after its term.
        if own.contradicts(theirs) || (is_leader && message.term >= raft.term && lacks_committed) {
            return Err(StepError::Forked { from: NodeId(message.from), is_leader });
        }
        let would_get_vote =
            matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
                && raft.raft_log.is_up_to_date(message.index, message.log_term);
        let is_complete = !lacks_committed
            && message.index >= own.committed.max(self.required_index).max(self.reported_index());
        require(!would_get_vote || is_complete, "the candidate lacks committed entries")
    }

    /// Answers a heartbeat that commits lost entries with a rejection, and makes it harmless to the library.
    pub(super) fn report_lost_entries(&mut self, message: &mut Message, theirs: &History) {
        let raft = &mut self.raft.raft;
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat && message.term >= raft.term;
        if !is_heartbeat
            || (message.commit <= raft.raft_log.last_index()
                && !self.history.differs_at(theirs, message.commit))
        {
            return;
        }
        self.required_index = self.required_index.max(message.commit);
        raft.msgs.push(Message {
            msg_type: MessageType::MsgAppendResponse,
            to: message.from,
            from: message.to,
            term: message.term,
            index: std::mem::take(&mut message.commit),
            reject: true,
            reject_hint: raft.raft_log.committed,
            ..Message::default()
        });
    }

    /// Forgets the progress of a follower that rejects what it has acknowledged. The library would ignore the
    /// rejection as delayed. If it was, the cost is one probe.
    pub(super) fn forget_lost_progress(&mut self, message: &Message) {
        if message.get_msg_type() == MessageType::MsgAppendResponse
            && message.reject
            && message.term == self.raft.raft.term
            && let Some(progress) = self.raft.raft.mut_prs().get_mut(message.from)
            && message.reject_hint < progress.matched
        {
            progress.become_probe();
            progress.matched = 0;
        }
    }

    /// Writes the term's id into the empty entry that the library has just appended for a new leader.
    pub(super) fn identify_term(&mut self) {
        let raft = &mut self.raft.raft;
        let Some(mut first) = raft.raft_log.unstable.entries.last().cloned() else { return };
        first.data = history::encode_term_id(mix(self.config.seed ^ mix(self.node.0 ^ mix(first.term))));
        for queued in raft.msgs.iter_mut().flat_map(|message| message.entries.iter_mut()) {
            if (queued.index, queued.term) == (first.index, first.term) {
                queued.data = first.data.clone();
            }
        }
        raft.raft_log.unstable.truncate_and_append(&[first]);
        self.record_new_entries();
    }

    pub(super) fn record_new_entries(&mut self) {
        let log = &self.raft.raft.raft_log;
        if let Some(first) = log.unstable.entries.first() {
            self.history.append(log.term(first.index - 1).unwrap_or(0), &log.unstable.entries);
        }
    }

    /// Takes over the sender's terms if the library has accepted its snapshot at `index`.
    pub(super) fn record_snapshot(&mut self, index: u64, theirs: &History) {
        if self.raft.snap().is_some_and(|pending| pending.get_metadata().index == index) {
            self.history.terms = theirs.up_to(index).to_vec();
            self.record_new_entries();
        }
    }
}
