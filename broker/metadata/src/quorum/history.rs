//! Distinguishes metadata logs that Raft would take for copies of each other.
//!
//! Raft assumes that an index and a term identify an entry. Voters that are restored from older copies use terms
//! again, which breaks that assumption. Each leader therefore writes a random id into the first entry of its
//! term, and every message lists the sender's latest terms.
//!
//! Invariant: a list has every term of the log from its first element on.

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType};

const TERMS_RETAINED: usize = 1024;
const TERMS_SENT: usize = 32;
/// Precedes the id. Builds without term ids read the entry as an empty batch with the unknown field 15.
const ID_PREFIX: [u8; 2] = [1, 15 << 3 | 1];

/// The first entry of a term.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct TermStart {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// Zero if the leader wrote no id.
    #[prost(fixed64, tag = "3")]
    pub id: u64,
}

/// The latest terms of a log, in ascending order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct History {
    #[prost(message, repeated, tag = "1")]
    pub terms: Vec<TermStart>,
    /// The highest index that the node knows to be committed.
    #[prost(uint64, tag = "2")]
    pub committed: u64,
}

pub(super) fn encode_term_id(id: u64) -> Bytes {
    [&ID_PREFIX[..], &id.to_le_bytes()].concat().into()
}

fn term_id(entry: &Entry) -> Option<u64> {
    entry.data.strip_prefix(&ID_PREFIX)?.try_into().ok().map(u64::from_le_bytes)
}

/// True if the entry holds the data of a proposal.
pub(super) fn has_data(entry: &Entry) -> bool {
    entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() && term_id(entry).is_none()
}

impl History {
    /// Records entries that replace the log from their first index on, and follow an entry of `previous_term`.
    pub fn append(&mut self, mut previous_term: u64, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        self.terms.truncate(self.terms.partition_point(|start| start.index < first.index));
        for entry in entries {
            if std::mem::replace(&mut previous_term, entry.term) != entry.term {
                self.terms.push(TermStart {
                    term: entry.term,
                    index: entry.index,
                    id: term_id(entry).unwrap_or(0),
                });
            }
        }
        self.terms.drain(..self.terms.len().saturating_sub(TERMS_RETAINED));
    }

    /// The terms that start at or before `index`.
    pub fn up_to(&self, index: u64) -> &[TermStart] {
        &self.terms[..self.terms.partition_point(|start| start.index <= index)]
    }

    /// The part that accompanies a message.
    pub fn recent(&self) -> Self {
        Self { terms: self.terms[self.terms.len().saturating_sub(TERMS_SENT)..].to_vec(), ..*self }
    }

    pub fn is_well_formed(&self) -> bool {
        self.terms.len() <= TERMS_RETAINED
            && self.terms.is_sorted_by(|a, b| a.term < b.term && a.index < b.index)
    }

    /// True if the logs are known to have different entries at `index`.
    pub fn differs_at(&self, other: &Self, index: u64) -> bool {
        self.up_to(index).last().zip(other.up_to(index).last()).is_some_and(|(own, other)| own != other)
    }

    /// True if no single run of Raft can have produced both logs.
    pub fn contradicts(&self, other: &Self) -> bool {
        let is_reused = |start: &TermStart| {
            self.terms
                .binary_search_by_key(&start.term, |own| own.term)
                .is_ok_and(|at| self.terms[at] != *start)
        };
        other.terms.iter().any(is_reused) || self.differs_at(other, self.committed.min(other.committed))
    }
}
