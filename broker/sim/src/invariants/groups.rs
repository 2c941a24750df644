//! Within a group each partition has one owner, and committed offsets are neither lost nor overwritten by an
//! earlier generation.

use crate::system::now_ms;
use ottla_types::Offset;
use std::collections::BTreeMap;

pub const SESSION_TIMEOUT_MS: u64 = 4_000;
/// A member's session lasts at least this long after it sent a successful heartbeat, on any broker's clock.
const EXCLUSIVE_MS: u64 = SESSION_TIMEOUT_MS * 8 / 10;

/// An OffsetCommit that the coordinator has not refused.
#[derive(Debug)]
struct Commit {
    epoch: i32,
    offset: Offset,
    sent_ms: u64,
    /// Without an acknowledgement, the commit may take effect at any time after it was sent.
    acked_ms: Option<u64>,
}

/// The history of one partition in one group.
#[derive(Debug, Default)]
pub struct GroupPartition {
    commits: BTreeMap<usize, Commit>,
    next_commit: usize,
    owners_by_epoch: BTreeMap<i32, String>,
    /// The members that believe they own the partition, with the time of their last successful heartbeat.
    holders: BTreeMap<String, u64>,
}

impl GroupPartition {
    /// Records that the response to a request sent at `sent_ms` assigned or confirmed the partition.
    pub fn hold(&mut self, member: &str, epoch: i32, sent_ms: u64) {
        let first = self.owners_by_epoch.entry(epoch).or_insert_with(|| member.to_owned());
        assert_eq!(first, member, "a partition has two owners in epoch {epoch}");
        if self.holders.insert(member.to_owned(), sent_ms).is_none() {
            for (other, heartbeat_ms) in self.holders.iter().filter(|(other, _)| *other != member) {
                assert!(
                    now_ms() >= heartbeat_ms + EXCLUSIVE_MS,
                    "{member} is assigned a partition that {other} owns"
                );
            }
        }
    }

    pub fn release(&mut self, member: &str) {
        self.holders.remove(member);
    }

    /// Returns the id by which the result of the commit is reported.
    pub fn begin_commit(&mut self, epoch: i32, offset: Offset) -> usize {
        self.next_commit += 1;
        self.commits.insert(self.next_commit, Commit { epoch, offset, sent_ms: now_ms(), acked_ms: None });
        self.next_commit
    }

    pub fn commit_refused(&mut self, id: usize) {
        self.commits.remove(&id);
    }

    pub fn commit_acked(&mut self, id: usize) {
        let commit = &self.commits[&id];
        let newer = self.acked_before(commit.sent_ms).find(|other| other.epoch > commit.epoch);
        assert!(newer.is_none(), "{commit:?} was accepted after {newer:?}");
        self.commits.entry(id).and_modify(|commit| commit.acked_ms = Some(now_ms()));
    }

    /// An OffsetFetch sent at `sent_ms` returns a commit that no acknowledged commit has certainly replaced.
    pub fn check_fetched(&self, offset: Offset, sent_ms: u64) {
        let latest = self.acked_before(sent_ms).max_by_key(|commit| commit.sent_ms);
        let is_replaced = |commit: &Commit| {
            commit.acked_ms.zip(latest).is_some_and(|(acked_ms, latest)| acked_ms < latest.sent_ms)
        };
        let is_current = self.commits.values().any(|commit| commit.offset == offset && !is_replaced(commit));
        assert!(
            is_current || offset < 0 && latest.is_none(),
            "OffsetFetch returned {offset} after {latest:?}"
        );
    }

    /// Whether the partition has exactly one owner and the group has committed `end_offset`.
    pub fn is_consumed_to(&self, end_offset: Offset) -> bool {
        self.holders.len() == 1 && self.acked_before(u64::MAX).any(|commit| commit.offset == end_offset)
    }

    fn acked_before(&self, time_ms: u64) -> impl Iterator<Item = &Commit> {
        self.commits.values().filter(move |commit| commit.acked_ms.is_some_and(|acked_ms| acked_ms < time_ms))
    }
}
