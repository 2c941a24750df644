//! The transactional ids of one shard, and the changes to them that the log does not have yet.
//!
//! A change is visible to the next request at once, so that several decisions can share one append. If that
//! append fails, the changes are rolled back.
//!
//! Invariants:
//! - Replaying the log and then `unwritten` yields `entries`.
//! - `deadlines` has exactly the ongoing transactions, and `prepared` the prepared ones.

use super::memory::footprint;
use super::state::{State, Transaction};
use super::{Batch, EncodedRecord, Sequence, record};
use ottla_metadata::memory::{Charge, Ledger, Use};
use ottla_types::TransactionVersion;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

const MAX_CHECKED_ENTRIES: usize = 32;

#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub transaction: Transaction,
    /// The change that must be committed before this state is disclosed.
    pub sequence: Sequence,
    /// The monotonic time at which an ongoing transaction times out, or a prepared one counts as stalled.
    pub deadline_ms: u64,
}

#[derive(Debug)]
struct Change {
    id: Arc<str>,
    sequence: Sequence,
    record: EncodedRecord,
    undo: Undo,
}

#[derive(Debug)]
enum Undo {
    Restore(Option<Entry>),
    /// A completion follows from a committed record, so it stays valid and is appended later.
    Keep,
}

#[derive(Debug)]
pub(super) struct Store {
    entries: BTreeMap<Arc<str>, Entry>,
    deadlines: BTreeSet<(u64, Arc<str>)>,
    prepared: BTreeSet<Arc<str>>,
    unwritten: VecDeque<Change>,
    /// The latest change that was decided.
    latest: Sequence,
    /// The latest change that the log has.
    appended: Sequence,
    /// The finalized `transaction.version`, which selects the record format.
    pub level: TransactionVersion,
    pub ledger: Arc<Ledger>,
    charge: Charge,
}

impl Store {
    pub fn new(ledger: Arc<Ledger>) -> Self {
        Self {
            entries: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            prepared: BTreeSet::new(),
            unwritten: VecDeque::new(),
            latest: Sequence::LOADED,
            appended: Sequence::LOADED,
            level: TransactionVersion::V0,
            charge: ledger.charge(Use::Transactions, 0),
            ledger,
        }
    }

    pub fn get(&self, id: &str) -> Option<&Entry> {
        self.entries.get(id)
    }

    pub fn entries(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &Entry)> {
        self.entries.iter()
    }

    /// The ongoing transactions with their deadlines, earliest first.
    pub const fn deadlines(&self) -> &BTreeSet<(u64, Arc<str>)> {
        &self.deadlines
    }

    pub const fn prepared(&self) -> &BTreeSet<Arc<str>> {
        &self.prepared
    }

    /// Replaces the state of `id` without a record, and returns the former state.
    pub fn set(&mut self, id: &Arc<str>, entry: Option<Entry>) -> Option<Entry> {
        let added = entry.as_ref().map(|entry| (entry.transaction.state, entry.deadline_ms));
        let new_bytes = footprint(id, entry.as_ref().map(|entry| &entry.transaction));
        let old = match entry {
            Some(entry) => self.entries.insert(id.clone(), entry),
            None => self.entries.remove(id),
        };
        match old.as_ref().map(|old| (old.transaction.state, old.deadline_ms)) {
            Some((State::Ongoing, deadline_ms)) => _ = self.deadlines.remove(&(deadline_ms, id.clone())),
            Some((state, _)) if state.is_prepared() => _ = self.prepared.remove(id),
            _ => {}
        }
        match added {
            Some((State::Ongoing, deadline_ms)) => _ = self.deadlines.insert((deadline_ms, id.clone())),
            Some((state, _)) if state.is_prepared() => _ = self.prepared.insert(id.clone()),
            _ => {}
        }
        let old_bytes = footprint(id, old.as_ref().map(|old| &old.transaction));
        self.charge.set(self.charge.bytes() + new_bytes - old_bytes);
        old
    }

    /// Applies a decision, or the expiry of the id, and queues its record.
    pub fn write(&mut self, id: &Arc<str>, next: Option<Transaction>, deadline_ms: u64) -> Sequence {
        let sequence = self.latest.advance();
        let record = record::encode(id, next.as_ref(), self.level);
        let old = self.set(id, next.map(|transaction| Entry { transaction, sequence, deadline_ms }));
        self.unwritten.push_back(Change { id: id.clone(), sequence, record, undo: Undo::Restore(old) });
        sequence
    }

    /// Applies a completion and queues its record. No reply waits for that record, because a new coordinator
    /// would complete the transaction in the same way.
    pub fn write_completion(&mut self, id: &Arc<str>, completed: Entry) {
        let sequence = self.latest.advance();
        let record = record::encode(id, Some(&completed.transaction), self.level);
        self.set(id, Some(completed));
        self.unwritten.push_back(Change { id: id.clone(), sequence, record, undo: Undo::Keep });
    }

    pub fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty()
    }

    /// The oldest unwritten records. They remain queued until [`Self::appended`].
    pub fn next_batch(&self) -> Option<Batch> {
        Batch::of(self.unwritten.iter().map(|change| (change.sequence, &change.record)))
    }

    /// Panics if an invariant is violated. A large store is checked in constant time.
    pub fn check(&self) {
        assert!(self.appended <= self.latest, "the log has a change that was not decided");
        assert!(
            self.deadlines.len() + self.prepared.len() <= self.entries.len(),
            "an index has an unknown id"
        );
        if self.entries.len() > MAX_CHECKED_ENTRIES {
            return;
        }
        let ongoing = self.entries().filter(|(_, entry)| entry.transaction.state == State::Ongoing);
        assert_eq!(self.deadlines, ongoing.map(|(id, entry)| (entry.deadline_ms, id.clone())).collect());
        let prepared = self.entries().filter(|(_, entry)| entry.transaction.state.is_prepared());
        assert!(
            self.prepared.iter().eq(prepared.map(|(id, _)| id)),
            "the index of prepared transactions is wrong"
        );
        let bytes: usize = self.entries().map(|(id, entry)| footprint(id, Some(&entry.transaction))).sum();
        assert_eq!(self.charge.bytes(), bytes, "the ledger is not charged with the size of the entries");
    }

    pub fn appended(&mut self, sequence: Sequence) {
        self.appended = sequence;
        while self.unwritten.pop_front_if(|change| change.sequence <= sequence).is_some() {}
    }

    /// Reverts the unwritten decisions, and returns the latest change that the log has.
    pub fn roll_back(&mut self) -> Sequence {
        for change in std::mem::take(&mut self.unwritten).into_iter().rev() {
            match change.undo {
                Undo::Restore(entry) => _ = self.set(&change.id, entry),
                Undo::Keep => self.unwritten.push_front(change),
            }
        }
        self.appended
    }
}
