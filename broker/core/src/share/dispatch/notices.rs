//! What the brokers of a group tell each other about its members. A member fetches from all of them.
//!
//! A *claim* isolates a member for a record's last attempt. The other brokers give the member nothing, and reply
//! whether it still holds records. Of two claims, that of the lower broker id goes first.
//!
//! A *summons* is for a client that fetches from one broker at a time, and waits there while this broker has jobs. The
//! other brokers then end its empty fetches at once.

use super::Dispatcher;
use ottla_types::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A broker obeys a notice for this long, and its sender relies on that for half as long.
const NOTICE_MS: u64 = 3_000;
/// A claim ends if its member is free for this long, and does not come for the record.
const UNUSED_CLAIM_MS: u64 = 1_000;
/// A member without records is summoned once it has not fetched here for this long.
const ABSENCE_MS: u64 = 30;

pub type Members = BTreeSet<Arc<str>>;

/// Replaces the sender's previous notice.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Notice {
    pub claimed: Members,
    pub summoned: Members,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Claim {
    /// Until this time, the member holds nothing elsewhere.
    pub confirmed_until_ms: u64,
    /// The last time at which the member was busy, or asked for the record.
    pub used_ms: u64,
}

impl Dispatcher {
    /// The notice for all other brokers. `has_backlog` says that this broker has due jobs.
    pub fn notice(&mut self, has_backlog: bool, now_ms: u64) -> Notice {
        let mut notice = Notice::default();
        self.has_backlog = has_backlog;
        for (member, worker) in &mut self.workers {
            let has_records = worker.holder.records() > 0;
            let is_absent = !has_records && worker.fetches == 0 && now_ms >= worker.fetched_ms + ABSENCE_MS;
            worker.is_summoned = has_backlog && (worker.is_summoned || is_absent);
            worker.claim.take_if(|claim| !has_records && now_ms >= claim.used_ms + UNUSED_CLAIM_MS);
            notice.summoned.extend(worker.is_summoned.then(|| member.clone()));
            notice.claimed.extend(worker.claim.map(|_| member.clone()));
        }
        notice
    }

    /// Returns the claimed members that may hold records here.
    pub fn handle_notice(&mut self, from: BrokerId, notice: Notice, now_ms: u64) -> Members {
        let is_busy = |member: &&Arc<str>| {
            self.workers.get(*member).is_some_and(|worker| worker.attempts > 0 || worker.holder.records() > 0)
        };
        let busy = notice.claimed.iter().filter(is_busy).cloned().collect();
        self.notices.retain(|_, (_, until_ms)| now_ms < *until_ms);
        self.notices.insert(from, (notice, now_ms + NOTICE_MS));
        busy
    }

    /// Takes the replies of all brokers to the latest notice, which was sent at `sent_ms`.
    pub fn handle_replies(&mut self, notice: &Notice, busy: &Members, sent_ms: u64) {
        for member in &notice.claimed {
            let Some(claim) = self.workers.get_mut(member).and_then(|worker| worker.claim.as_mut()) else {
                continue;
            };
            if busy.contains(member) {
                *claim = Claim { confirmed_until_ms: 0, used_ms: sent_ms };
            } else {
                claim.confirmed_until_ms = sent_ms + NOTICE_MS / 2;
            }
        }
    }

    /// The notices in force, by ascending broker id.
    pub(super) fn notices(&self, now_ms: u64) -> impl Iterator<Item = (BrokerId, &Notice)> {
        let current = self.notices.iter().filter(move |(_, (_, until_ms))| now_ms < *until_ms);
        current.map(|(from, (notice, _))| (*from, notice))
    }

    pub(super) fn first_claimant(&self, member: &str, now_ms: u64) -> Option<BrokerId> {
        self.notices(now_ms).find(|(_, notice)| notice.claimed.contains(member)).map(|(from, _)| from)
    }
}
