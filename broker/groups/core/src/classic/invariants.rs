//! The invariants of a classic group. They hold for any client input and any replayed log.

use super::state::{Group, State};
use crate::MAX_CHECKED_ENTRIES;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Group {
    /// Panics if an invariant is violated.
    pub(crate) fn check(&self) {
        let Self { id, state, members, .. } = self;
        match &self.leader {
            Some(leader) => assert!(members.contains_key(leader), "{id}: leader {leader} is not a member"),
            None => assert!(members.is_empty(), "{id}: the group has members but no leader"),
        }
        if *state != State::PreparingRebalance {
            assert_eq!(*state == State::Empty, members.is_empty(), "{id}: wrong membership for {state:?}");
        }
        match state {
            State::Empty | State::PreparingRebalance => {
                assert!(self.pending_sync.is_empty(), "{id}: SyncGroup is expected in {state:?}");
            }
            State::CompletingRebalance => assert_eq!(self.joining, 0, "{id}: a JoinGroup was not answered"),
            State::Stable => {}
        }
        if members.len() <= MAX_CHECKED_ENTRIES {
            self.check_members();
        }
    }

    fn check_members(&self) {
        let Self { id, state, members, .. } = self;
        let mut votes = BTreeMap::new();
        for (member_id, member) in members {
            assert!(!self.pending_join.contains(member_id), "{id}: member {member_id} is also pending");
            assert!(
                member.awaiting_sync.is_none() || *state == State::CompletingRebalance,
                "{id}: the SyncGroup of {member_id} is still deferred in {state:?}"
            );
            for (protocol, _) in &member.protocols {
                *votes.entry(Arc::clone(protocol)).or_default() += 1;
            }
        }
        assert_eq!(self.votes, votes, "{id}: protocol votes do not match the members");
        let joining = members.values().filter(|member| member.awaiting_join.is_some()).count();
        assert_eq!(self.joining, joining, "{id}: wrong count of deferred JoinGroup requests");
        for member_id in &self.pending_sync {
            assert!(members.contains_key(member_id), "{id}: SyncGroup is expected from removed {member_id}");
        }
        for (instance_id, member_id) in &self.static_members {
            let actual = members.get(member_id).and_then(|member| member.instance_id.as_ref());
            assert_eq!(actual, Some(instance_id), "{id}: stale instance id of {member_id}");
        }
    }
}
