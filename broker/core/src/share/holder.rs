//! Counts the locks of a share session across the share-partitions of one broker.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LockKind {
    Ordinary,
    /// The member holds nothing else, so the end of its session can be blamed on this record.
    Isolated,
    /// The lock has expired, but its member may acknowledge the record until another member takes it.
    Overdue,
}

/// The owner of locks. A member that opens a new session gets a new holder, because its client may have dropped the
/// records of the old session.
#[derive(Debug)]
pub struct Holder {
    pub member: Arc<str>,
    /// The index is a [`LockKind`].
    records: [AtomicI64; 3],
    /// The unexpired locks of all holders of the group.
    group_locks: Arc<AtomicI64>,
}

impl Holder {
    #[must_use]
    pub fn new(member: Arc<str>, group_locks: Arc<AtomicI64>) -> Arc<Self> {
        Arc::new(Self { member, records: Default::default(), group_locks })
    }

    /// The records that the member can still acknowledge.
    pub fn records(&self) -> i64 {
        self.records.iter().map(|count| count.load(SeqCst)).sum()
    }

    pub(super) fn has(&self, kind: LockKind) -> bool {
        self.records[kind as usize].load(SeqCst) > 0
    }

    pub(super) fn add(&self, kind: LockKind, records: i64) {
        self.records[kind as usize].fetch_add(records, SeqCst);
        if kind != LockKind::Overdue {
            self.group_locks.fetch_add(records, SeqCst);
        }
    }
}

impl PartialEq for Holder {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Holder {}
