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
    by_kind: [AtomicI64; 3],
    /// Includes each [`Pin`].
    total: AtomicI64,
    /// The unexpired locks of all holders of the group.
    group_locks: Arc<AtomicI64>,
}

impl Holder {
    #[must_use]
    pub fn new(member: Arc<str>, group_locks: Arc<AtomicI64>) -> Arc<Self> {
        Arc::new(Self { member, by_kind: Default::default(), total: AtomicI64::new(0), group_locks })
    }

    /// The records that the member can still acknowledge.
    pub fn records(&self) -> i64 {
        self.total.load(SeqCst)
    }

    pub(super) fn has(&self, kind: LockKind) -> bool {
        self.by_kind[kind as usize].load(SeqCst) > 0
    }

    pub(super) fn add(&self, kind: LockKind, records: i64) {
        self.by_kind[kind as usize].fetch_add(records, SeqCst);
        self.total.fetch_add(records, SeqCst);
        if kind != LockKind::Overdue {
            self.group_locks.fetch_add(records, SeqCst);
        }
    }
}

/// Counts as a record while a lock is replaced, so that another thread does not find its member free.
pub(super) struct Pin(Arc<Holder>);

impl Pin {
    pub fn new(holder: &Arc<Holder>) -> Self {
        holder.total.fetch_add(1, SeqCst);
        Self(holder.clone())
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.0.total.fetch_sub(1, SeqCst);
    }
}

impl PartialEq for Holder {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Holder {}
