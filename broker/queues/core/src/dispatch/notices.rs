//! What the brokers of a group tell each other about its members. A member fetches from all of them.
//!
//! A *claim* reserves a member for one record: a last attempt, or any job if members take one at a time. The claims on
//! a member form a line by their logical time, as in Lamport's mutual exclusion. A broker has its *turn* when its claim
//! is the first, and all other brokers have seen it and have no records with the member. The claim then lasts while the
//! member holds the record, and serves for further records until another broker wants the member.
//!
//! A *summons* is for a client that fetches from one broker at a time, and waits there while this broker has jobs. The
//! other brokers then end its empty fetches at once.

use super::{Dispatcher, Worker};
use ottla_types::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A broker obeys a notice for this long, and its sender relies on that for half as long.
const NOTICE_MS: u64 = 3_000;
/// A claim ends if its member is free for this long, and does not come for the record.
const UNUSED_CLAIM_MS: u64 = 1_000;
/// A member without records is summoned once it has not fetched here for this long.
const ABSENCE_MS: u64 = 30;

pub type Members = BTreeSet<Arc<str>>;
/// The place of a claim in the line: its logical time, and its broker.
pub(super) type Rank = (u64, BrokerId);

/// Replaces the sender's previous notice.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Notice {
    /// Each member has the logical time of the claim.
    pub claimed: BTreeMap<Arc<str>, u64>,
    pub summoned: Members,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Claim {
    pub rank: Rank,
    /// Until this time, the member holds records elsewhere only under earlier claims. `None` before the first replies.
    pub confirmed_until_ms: Option<u64>,
    /// The last time at which the member was busy, or asked for the record.
    pub wanted_ms: u64,
    /// The member has received a record under this claim.
    pub is_used: bool,
}

/// The latest notice of each other broker, with the time at which it ends.
#[derive(Debug, Default)]
pub(super) struct Received(BTreeMap<BrokerId, (Notice, u64)>);

impl Received {
    pub fn in_force(&self, now_ms: u64) -> impl Iterator<Item = (BrokerId, &Notice)> {
        let current = self.0.iter().filter(move |(_, (_, until_ms))| now_ms < *until_ms);
        current.map(|(from, (notice, _))| (*from, notice))
    }

    pub fn first_claim(&self, member: &str, now_ms: u64) -> Option<Rank> {
        self.in_force(now_ms).filter_map(|(from, notice)| Some((*notice.claimed.get(member)?, from))).min()
    }
}

impl Worker {
    fn may_hold_records(&self) -> bool {
        self.attempts > 0 || self.holder.records() > 0
    }

    /// Whether a used claim has to end, because its record is done and a `rival` waits.
    pub(super) fn owes_turn(&self, rival: Option<Rank>) -> bool {
        rival.is_some() && !self.may_hold_records() && self.claim.is_some_and(|claim| claim.is_used)
    }

    pub(super) fn has_turn(&self, rival: Option<Rank>, now_ms: u64) -> bool {
        let Some(claim) = self.claim else { return false };
        Some(now_ms) < claim.confirmed_until_ms && rival.is_none_or(|rival| claim.rank < rival)
    }
}

/// The result of [`Dispatcher::handle_notice`].
#[derive(Debug, Default)]
pub struct Reaction {
    /// The reply: the claimed members that may hold records here, other than under an earlier claim.
    pub busy: Members,
    /// The members whose fetches should try again.
    pub affected: Members,
    /// This broker's own notice is due, to end a claim or to have one confirmed.
    pub is_notice_due: bool,
}

impl Dispatcher {
    /// The notice for all other brokers. `has_backlog` says that this broker has due jobs.
    pub fn notice(&mut self, has_backlog: bool, now_ms: u64) -> Notice {
        let mut notice = Notice::default();
        self.has_backlog = has_backlog;
        for (member, worker) in &mut self.workers {
            let rival = self.received.first_claim(member, now_ms);
            let is_behind = rival.is_some_and(|rival| worker.claim.is_none_or(|claim| rival < claim.rank));
            let is_busy = worker.may_hold_records() || is_behind;
            let is_absent = !is_busy && worker.fetches == 0 && now_ms >= worker.fetched_ms + ABSENCE_MS;
            let is_needless = !has_backlog && worker.fetches == 0 && !worker.may_hold_records();
            let has_ended = worker.owes_turn(rival) || is_needless;
            if let Some(claim) = worker.claim.as_mut().filter(|_| is_busy) {
                claim.wanted_ms = now_ms;
            }
            worker.claim.take_if(|claim| has_ended || now_ms >= claim.wanted_ms + UNUSED_CLAIM_MS);
            worker.is_summoned = has_backlog && (worker.is_summoned || is_absent);
            notice.summoned.extend((worker.is_summoned && !is_behind).then(|| member.clone()));
            notice.claimed.extend(worker.claim.map(|claim| (member.clone(), claim.rank.0)));
        }
        notice
    }

    /// Whether the notice is due after the member's acknowledgements.
    #[must_use]
    pub fn owes_turn(&self, member: &str, now_ms: u64) -> bool {
        self.workers
            .get(member)
            .is_some_and(|worker| worker.owes_turn(self.received.first_claim(member, now_ms)))
    }

    pub fn handle_notice(&mut self, from: BrokerId, notice: Notice, now_ms: u64) -> Reaction {
        let mut reaction = Reaction::default();
        self.received.0.retain(|_, (_, until_ms)| now_ms < *until_ms);
        let (previous, _) = self.received.0.remove(&from).unwrap_or_default();
        for (member, &time) in &notice.claimed {
            self.logical_time = self.logical_time.max(time);
            let Some(worker) = self.workers.get(member) else { continue };
            let is_ahead = worker.claim.is_some_and(|claim| claim.is_used && claim.rank < (time, from));
            if worker.may_hold_records() && !is_ahead {
                reaction.busy.insert(member.clone());
            }
            reaction.is_notice_due |= worker.owes_turn(Some((time, from)));
        }
        let ended =
            previous.claimed.into_iter().filter(|(member, time)| notice.claimed.get(member) != Some(time));
        reaction.affected.extend(ended.map(|(member, _)| member));
        let mut next_claims = reaction.affected.iter().filter_map(|member| self.workers.get(member)?.claim);
        reaction.is_notice_due |= next_claims.any(|claim| claim.confirmed_until_ms <= Some(now_ms));
        reaction
            .affected
            .extend(notice.summoned.difference(&previous.summoned).chain(&reaction.busy).cloned());
        self.received.0.insert(from, (notice, now_ms + NOTICE_MS));
        reaction
    }

    /// Takes the replies of all brokers to the notice that was sent at `sent_ms`. Returns the newly confirmed members.
    pub fn handle_replies(&mut self, notice: &Notice, busy: &Members, sent_ms: u64) -> Members {
        let mut confirmed = Members::new();
        for (member, time) in &notice.claimed {
            let claim = self.workers.get_mut(member).and_then(|worker| worker.claim.as_mut());
            let Some(claim) = claim.filter(|claim| claim.rank.0 == *time) else { continue };
            if busy.contains(member) {
                claim.confirmed_until_ms = Some(0);
                claim.wanted_ms = sent_ms;
            } else if claim.confirmed_until_ms.replace(sent_ms + NOTICE_MS / 2) <= Some(sent_ms) {
                confirmed.insert(member.clone());
            }
        }
        confirmed
    }
}
