//! Every transition of a classic group.

mod join;
mod random;
mod static_members;
mod sync;
mod timeouts;

use super::State;
use crate::classic::JoinReply;
use crate::coordinator::tests::classic_group;
use crate::harness::{Harness, joiner};
use ottla_types::ErrorCode;

fn state(harness: &Harness) -> State {
    classic_group(&harness.shard, "g").state()
}

/// Creates a stable group of `count` dynamic members and returns them with the leader first.
fn stable_group(harness: &mut Harness, count: usize) -> Vec<JoinReply> {
    let mut ids: Vec<String> = Vec::new();
    let mut tokens = Vec::new();
    for _ in 0..count {
        tokens.push(harness.join(joiner("g", "")).0);
    }
    harness.advance(0);
    let mut replies: Vec<JoinReply> = tokens.iter().filter_map(|token| harness.joins.remove(token)).collect();
    assert_eq!(replies.len(), count, "all joined at once within the initial delay");
    replies.sort_by_key(|reply| reply.leader != reply.member_id);
    ids.extend(replies.iter().map(|reply| reply.member_id.to_string()));
    let assignments: Vec<(&str, &[u8])> = ids.iter().map(|id| (id.as_str(), id.as_bytes())).collect();
    for reply in replies.iter().rev() {
        let leads = reply.leader == reply.member_id;
        harness.sync("g", reply, if leads { &assignments } else { &[] });
    }
    assert_eq!(state(harness), State::Stable);
    replies
}

fn harness() -> Harness {
    Harness::new(|_| {})
}

pub(super) fn rejoin(harness: &mut Harness, member: &JoinReply) -> (crate::Token, Option<JoinReply>) {
    harness.join(joiner("g", &member.member_id))
}

fn ok(error: ErrorCode) {
    assert_eq!(error, ErrorCode::None);
}

#[test]
#[should_panic(expected = "protocol votes do not match")]
fn check_detects_votes_of_a_removed_member() {
    let mut harness = harness();
    let members = stable_group(&mut harness, 2);
    let mut group = classic_group(&harness.shard, "g").clone();
    group.members.remove(&members[1].member_id);
    group.check();
}
