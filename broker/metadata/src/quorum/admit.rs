//! Refuses the messages that no correct member of the quorum can have sent.
//!
//! The Raft library trusts its peers and panics on impossible indexes. Brokers are not authenticated yet, so
//! these checks keep a stray or malformed message from stopping a node or corrupting its log. They cannot
//! stop a sender that imitates a member correctly.

use super::{NodeId, Quorum, StepError, codec, history};
use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{EntryType, Message, MessageType};

/// Terms are stored as leader epochs, and elections need room above any term that was accepted.
const MAX_TERM: u64 = 1 << 30;
const MAX_INDEX: u64 = 1 << 48;
/// With pre-vote, terms rise only through real elections: few can have been missed while the leader was
/// reachable.
const MISSED_TERMS_WITH_LEADER: u64 = 16;
const MISSED_TERMS: u64 = 1 << 20;

/// Application data in a message, for the caller of [`Quorum::step_checked`] to check.
#[derive(Debug)]
pub enum Content {
    /// The data passed to [`Quorum::propose`].
    Entry(Bytes),
    /// The data passed to [`Quorum::snapshot`].
    Snapshot(Bytes),
}

pub(super) fn require(condition: bool, otherwise: &str) -> Result<(), StepError> {
    if condition { Ok(()) } else { Err(StepError::Refused(otherwise.to_owned())) }
}

pub(super) fn claims_to_lead(message: &Message) -> bool {
    use MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot, MsgTimeoutNow};
    matches!(message.get_msg_type(), MsgAppend | MsgHeartbeat | MsgSnapshot | MsgTimeoutNow)
}

impl Quorum {
    /// True if this node leads, or has heard from its leader within the election timeout.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        let raft = &self.raft.raft;
        raft.state == StateRole::Leader
            || (raft.leader_id != 0 && raft.election_elapsed < raft.election_timeout())
    }

    pub(super) fn admit(
        &mut self,
        message: &Message,
        is_readable: impl Fn(Content) -> bool,
    ) -> Result<(), StepError> {
        let raft = &self.raft.raft;
        let last = raft.raft_log.last_index();
        require(
            message.index.max(message.commit).max(message.reject_hint) <= MAX_INDEX
                && message.request_snapshot == 0,
            "impossible index",
        )?;
        match message.get_msg_type() {
            MessageType::MsgAppend => check_entries(message, is_readable),
            MessageType::MsgSnapshot => check_snapshot(message, is_readable),
            MessageType::MsgAppendResponse => require(
                message.term != raft.term || message.index <= last,
                "acknowledges entries that were never sent",
            ),
            MessageType::MsgHeartbeat if message.term >= raft.term => {
                // A heartbeat commits only what this node has acknowledged, and entries can be lost only
                // while it is down.
                if message.commit > last && !self.is_log_confirmed {
                    return Err(StepError::EntriesLost { acknowledged: message.commit, last });
                }
                self.is_log_confirmed = true;
                require(message.commit <= last, "commits entries that this node never acknowledged")
            }
            MessageType::MsgHeartbeat
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgTimeoutNow => Ok(()),
            _ => require(false, "nodes do not send messages of this type"),
        }
    }

    pub(super) fn check_sender(&self, message: &Message) -> Result<(), StepError> {
        let raft = &self.raft.raft;
        let has_leader = self.has_leader();
        require(message.from != 0 && message.from != self.node.0, "impossible sender")?;
        // A node without a leader may have missed the change that added the present one.
        let is_known = message.from == raft.leader_id || self.membership().contains(NodeId(message.from));
        require(is_known || !has_leader, "the sender is not a member of the quorum")?;
        let missed = if has_leader { MISSED_TERMS_WITH_LEADER } else { MISSED_TERMS };
        require((1..=MAX_TERM.min(raft.term + missed)).contains(&message.term), "impossible term")?;
        require(
            !(claims_to_lead(message)
                && has_leader
                && message.term == raft.term
                && message.from != raft.leader_id),
            "the term has another leader",
        )
    }
}

fn check_entries(message: &Message, is_readable: impl Fn(Content) -> bool) -> Result<(), StepError> {
    let (mut index, mut term) = (message.index, message.log_term);
    // The library reports term 0 for any index beyond its log, which would then match.
    require((index == 0) == (term == 0) && term <= message.term, "impossible previous entry")?;
    for entry in message.get_entries() {
        require(
            entry.index == index + 1 && (term.max(1)..=message.term).contains(&entry.term),
            "the entries are not consecutive",
        )?;
        (index, term) = (entry.index, entry.term);
        let is_valid = match entry.get_entry_type() {
            EntryType::EntryNormal => {
                !history::has_data(entry) || is_readable(Content::Entry(entry.data.clone()))
            }
            _ => codec::conf_change_from_entry(entry).is_ok(),
        };
        if !is_valid {
            return Err(StepError::Unreadable);
        }
    }
    Ok(())
}

fn check_snapshot(message: &Message, is_readable: impl Fn(Content) -> bool) -> Result<(), StepError> {
    let snapshot = message.get_snapshot();
    let (metadata, listed) = (snapshot.get_metadata(), snapshot.get_metadata().get_conf_state());
    let distinct: std::collections::BTreeSet<_> =
        listed.voters.iter().chain(&listed.learners).filter(|id| **id != 0).collect();
    require(
        (1..=MAX_INDEX).contains(&metadata.index) && (1..=message.term).contains(&metadata.term),
        "impossible snapshot position",
    )?;
    require(
        !listed.voters.is_empty() && distinct.len() == listed.voters.len() + listed.learners.len(),
        "impossible membership",
    )?;
    if is_readable(Content::Snapshot(snapshot.data.clone())) { Ok(()) } else { Err(StepError::Unreadable) }
}
