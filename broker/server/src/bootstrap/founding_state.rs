//! The state of an empty broker in the election of [`super::discovery`]: its vote, its candidacy, and the members of
//! an existing cluster that have called it.

use super::founding_vote::{Vote, VoteFile};
use ottla_node::rpc::wire::Handshake;
use ottla_types::{BrokerId, Uuid};
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// How long the handshake of a cluster's member keeps an empty node from founding a cluster.
const CALLER_MEMORY: Duration = Duration::from_secs(10);

/// This broker's side of the founding election, shared by discovery and the handshake handler.
#[derive(Debug, Default)]
pub struct FoundingState {
    pub(super) state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) vote_file: Option<VoteFile>,
    pub(super) candidate: Option<Uuid>,
    pub(super) is_member: bool,
    /// A broker that already belongs to a cluster, and takes this node for one of its controllers.
    polled_by: Option<BrokerId>,
    caller: Option<Caller>,
}

/// A broker that belongs to a cluster, and has sent a handshake to this empty node.
#[derive(Debug)]
pub(super) struct Caller {
    broker: BrokerId,
    at: Instant,
    pub(super) controller_address: Option<String>,
}

impl FoundingState {
    /// Returns whether the sender of `handshake` holds this broker's vote, and this broker's own candidacy.
    pub fn handle_handshake(&self, me: BrokerId, handshake: &Handshake) -> (bool, Option<Uuid>) {
        let mut state = self.state.lock();
        state.observe(handshake.from, handshake.cluster_id.is_some(), handshake.candidate);
        if handshake.cluster_id.is_some() && !state.is_member {
            state.remember_caller(handshake);
        }
        let granted = handshake.wants_grant
            && handshake.from != me
            && handshake.candidate.is_some_and(|token| state.cast_vote(Vote { to: handshake.from, token }));
        (granted, state.candidate)
    }

    /// Keeps this process from founding a cluster, because `broker` has one.
    pub fn handle_poll(&self, broker: BrokerId) {
        self.state.lock().polled_by = Some(broker);
    }

    /// Ends the election for this broker. Call it only once the initial metadata is durable.
    pub fn finish(&self) {
        let mut state = self.state.lock();
        state.is_member = true;
        state.candidate = None;
        if let Some(vote_file) = &mut state.vote_file {
            vote_file.delete();
        }
    }
}

impl State {
    /// A controller is not replaced by a caller that cannot be joined.
    fn remember_caller(&mut self, handshake: &Handshake) {
        let controller_address = handshake.controller_address.clone();
        let knows_controller = self.recent_caller().is_some_and(|caller| caller.controller_address.is_some());
        if controller_address.is_some() || !knows_controller {
            self.caller = Some(Caller { broker: handshake.from, at: Instant::now(), controller_address });
        }
    }

    pub(super) fn recent_caller(&self) -> Option<&Caller> {
        self.caller.as_ref().filter(|caller| caller.at.elapsed() < CALLER_MEMORY)
    }

    /// A broker whose cluster this node must not compete with.
    pub(super) fn known_member(&self) -> Option<BrokerId> {
        self.polled_by.or(self.recent_caller().map(|caller| caller.broker))
    }

    /// Withdraws the vote if it was cast for a candidacy that `from` has abandoned.
    pub(super) fn observe(&mut self, from: BrokerId, is_member: bool, candidate: Option<Uuid>) {
        let Some(vote_file) = &mut self.vote_file else { return };
        let is_abandoned = vote_file
            .vote()
            .is_some_and(|vote| vote.to == from && candidate != Some(vote.token) && !is_member);
        if is_abandoned && let Err(error) = vote_file.set_vote(None) {
            tracing::error!(%error, "cannot withdraw the founding vote; check the first log directory");
        }
    }

    pub(super) fn cast_vote(&mut self, vote: Vote) -> bool {
        let Some(vote_file) = self.vote_file.as_mut().filter(|_| !self.is_member) else { return false };
        match vote_file.vote() {
            Some(cast) => cast == vote,
            None => match vote_file.set_vote(Some(vote)) {
                Ok(()) => true,
                Err(error) => {
                    tracing::error!(%error, "cannot persist the founding vote; check the first log directory");
                    false
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;
    use std::sync::Arc;

    fn empty(dir: &Path) -> FoundingState {
        let state = State {
            vote_file: Some(VoteFile::open(Arc::new(ottla_storage::FsDisk), dir).unwrap()),
            ..State::default()
        };
        FoundingState { state: Mutex::new(state) }
    }

    fn handshake(from: i32, token: u128, wants_grant: bool) -> Handshake {
        let candidate = (token != 0).then_some(Uuid::from_u128(token));
        Handshake { candidate, wants_grant, ..Handshake::new(BrokerId(from), None) }
    }

    #[test]
    fn a_broker_votes_once_until_the_candidacy_ends() {
        let dir = tempfile::tempdir().unwrap();
        let founding_state = empty(dir.path());
        let me = BrokerId(9);
        assert!(founding_state.handle_handshake(me, &handshake(1, 5, true)).0);
        assert!(
            founding_state.handle_handshake(me, &handshake(1, 5, true)).0,
            "the same candidacy keeps the vote"
        );
        assert!(!founding_state.handle_handshake(me, &handshake(2, 6, true)).0);
        // Broker 1 restarted with an empty disk, so it can no longer count the vote.
        assert!(!founding_state.handle_handshake(me, &handshake(1, 0, false)).0);
        assert!(founding_state.handle_handshake(me, &handshake(2, 6, true)).0);
    }

    #[test]
    fn a_calling_controller_is_remembered_in_spite_of_other_members() {
        let dir = tempfile::tempdir().unwrap();
        let founding_state = empty(dir.path());
        let member = |id| Handshake::new(BrokerId(id), Some("cluster"));
        let controller = Handshake { controller_address: Some("four:9092".to_owned()), ..member(4) };
        for (handshake, known) in [
            (handshake(1, 0, false), None),
            (member(5), Some(5)),
            (controller, Some(4)),
            (member(6), Some(4)),
        ] {
            founding_state.handle_handshake(BrokerId(9), &handshake);
            assert_eq!(founding_state.state.lock().known_member(), known.map(BrokerId));
        }
    }

    #[test]
    fn a_vote_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        assert!(empty(dir.path()).handle_handshake(BrokerId(9), &handshake(1, 5, true)).0);
        assert!(!empty(dir.path()).handle_handshake(BrokerId(9), &handshake(2, 6, true)).0);
    }
}
