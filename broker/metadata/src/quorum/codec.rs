//! The on-disk encoding of the quorum's state.
//!
//! An entry is a kind byte followed by its data. The hard state and snapshots use Ottla's own protobuf
//! messages, so that the format does not depend on the Raft library.

use super::history::TermStart;
use crate::{Membership, NodeId};
use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb;

/// Quorum state or a Raft message that cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    #[error("entry {index} of the metadata log has the unknown type {kind:?}")]
    EntryKind { index: u64, kind: Option<u8> },
    #[error("the quorum's {what} is corrupt: {reason}")]
    Corrupt { what: &'static str, reason: String },
}

const DATA: u8 = 0;
const MEMBERSHIP_CHANGE: u8 = 1;

pub(super) fn corrupt(what: &'static str, error: impl ToString) -> CodecError {
    CodecError::Corrupt { what, reason: error.to_string() }
}

pub(super) fn entry_to_bytes(entry: &eraftpb::Entry) -> Bytes {
    let kind = match entry.get_entry_type() {
        eraftpb::EntryType::EntryNormal => DATA,
        eraftpb::EntryType::EntryConfChange | eraftpb::EntryType::EntryConfChangeV2 => MEMBERSHIP_CHANGE,
    };
    let mut bytes = Vec::with_capacity(1 + entry.data.len());
    bytes.push(kind);
    bytes.extend_from_slice(&entry.data);
    bytes.into()
}

pub(super) fn entry_from_bytes(index: u64, term: u64, bytes: &[u8]) -> Result<eraftpb::Entry, CodecError> {
    let entry_type = match bytes.first() {
        Some(&DATA) => eraftpb::EntryType::EntryNormal,
        Some(&MEMBERSHIP_CHANGE) => eraftpb::EntryType::EntryConfChangeV2,
        kind => return Err(CodecError::EntryKind { index, kind: kind.copied() }),
    };
    let data = Bytes::copy_from_slice(&bytes[1..]);
    let mut entry = eraftpb::Entry { index, term, data, ..Default::default() };
    entry.set_entry_type(entry_type);
    Ok(entry)
}

#[derive(Clone, PartialEq, prost::Message)]
struct StoredHardState {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(fixed64, tag = "2")]
    vote: u64,
    #[prost(uint64, tag = "3")]
    commit: u64,
    #[prost(fixed64, tag = "4")]
    node: u64,
}

pub(super) fn hard_state_to_bytes(node: NodeId, state: &eraftpb::HardState) -> Bytes {
    let stored = StoredHardState { term: state.term, vote: state.vote, commit: state.commit, node: node.0 };
    stored.encode_to_vec().into()
}

/// Returns the hard state and the node that wrote it.
pub(super) fn hard_state_from_bytes(bytes: Bytes) -> Result<(NodeId, eraftpb::HardState), CodecError> {
    let stored = StoredHardState::decode(bytes).map_err(|error| corrupt("hard state", error))?;
    let (term, vote, commit) = (stored.term, stored.vote, stored.commit);
    let state = eraftpb::HardState { term, vote, commit, ..Default::default() };
    Ok((NodeId(stored.node), state))
}

#[derive(Clone, PartialEq, prost::Message)]
struct StoredSnapshotBody {
    #[prost(fixed64, repeated, tag = "1")]
    voters: Vec<u64>,
    #[prost(fixed64, repeated, tag = "2")]
    learners: Vec<u64>,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
    #[prost(message, repeated, tag = "4")]
    terms: Vec<TermStart>,
}

pub(super) fn snapshot_to_bytes(membership: &Membership, data: Bytes, terms: &[TermStart]) -> Bytes {
    let body = StoredSnapshotBody {
        voters: membership.voters.iter().map(|node| node.0).collect(),
        learners: membership.learners.iter().map(|node| node.0).collect(),
        data,
        terms: terms.to_vec(),
    };
    body.encode_to_vec().into()
}

pub(super) fn snapshot_from_bytes(bytes: Bytes) -> Result<(Membership, Bytes, Vec<TermStart>), CodecError> {
    let body = StoredSnapshotBody::decode(bytes).map_err(|error| corrupt("snapshot", error))?;
    let membership = Membership {
        voters: body.voters.into_iter().map(NodeId).collect(),
        learners: body.learners.into_iter().map(NodeId).collect(),
    };
    Ok((membership, body.data, body.terms))
}

pub(super) fn conf_state(membership: &Membership) -> eraftpb::ConfState {
    eraftpb::ConfState {
        voters: membership.voters.iter().map(|node| node.0).collect(),
        learners: membership.learners.iter().map(|node| node.0).collect(),
        ..Default::default()
    }
}

/// Ignores joint configurations, which never occur because members change one at a time.
pub(super) fn membership(state: &eraftpb::ConfState) -> Membership {
    Membership {
        voters: state.voters.iter().copied().map(NodeId).collect(),
        learners: state.learners.iter().copied().map(NodeId).collect(),
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct StoredMemberChange {
    #[prost(int32, tag = "1")]
    change_type: i32,
    #[prost(uint64, tag = "2")]
    node_id: u64,
}

/// Mirrors `ConfChangeV2`, which the Raft library encodes into the entry's data.
#[derive(Clone, PartialEq, prost::Message)]
struct StoredMemberChanges {
    #[prost(int32, tag = "1")]
    transition: i32,
    #[prost(message, repeated, tag = "2")]
    changes: Vec<StoredMemberChange>,
}

/// Decodes a configuration change. The legacy `ConfChange` type is never proposed and is rejected.
pub(super) fn conf_change_from_entry(entry: &eraftpb::Entry) -> Result<eraftpb::ConfChangeV2, CodecError> {
    const WHAT: &str = "membership change";
    if entry.get_entry_type() != eraftpb::EntryType::EntryConfChangeV2 {
        return Err(corrupt(WHAT, format!("entry {} has an unexpected type", entry.index)));
    }
    let stored = StoredMemberChanges::decode(entry.data.clone()).map_err(|error| corrupt(WHAT, error))?;
    if stored.transition != 0 {
        return Err(corrupt(WHAT, "joint consensus is not supported"));
    }
    let mut change = eraftpb::ConfChangeV2::default();
    for stored in stored.changes {
        let mut single = eraftpb::ConfChangeSingle { node_id: stored.node_id, ..Default::default() };
        single.set_change_type(match stored.change_type {
            0 => eraftpb::ConfChangeType::AddNode,
            1 => eraftpb::ConfChangeType::RemoveNode,
            2 => eraftpb::ConfChangeType::AddLearnerNode,
            other => return Err(corrupt(WHAT, format!("unknown change type {other}"))),
        });
        change.mut_changes().push(single);
    }
    Ok(change)
}

/// The released builds ed53f8b and 4633718 write the bytes in these tests.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hard_state_keeps_its_bytes() {
        let stored = Bytes::from_static(b"\x08\x01\x11\x02\0\0\0\0\0\0\0\x18\x03\x21\x04\0\0\0\0\0\0\0");
        let state = eraftpb::HardState { term: 1, vote: 2, commit: 3, ..Default::default() };
        assert_eq!(hard_state_to_bytes(NodeId(4), &state), stored);
        assert_eq!(hard_state_from_bytes(stored), Ok((NodeId(4), state)));
    }

    #[test]
    fn a_snapshot_keeps_its_bytes() {
        let stored = Bytes::from_static(b"\x0a\x08\x01\0\0\0\0\0\0\0\x12\x08\x02\0\0\0\0\0\0\0\x1a\x05image");
        let members = Membership { voters: [NodeId(1)].into(), learners: [NodeId(2)].into() };
        assert_eq!(snapshot_to_bytes(&members, "image".into(), &[]), stored);
        assert_eq!(snapshot_from_bytes(stored), Ok((members, "image".into(), Vec::new())));
    }

    #[test]
    fn entries_keep_their_bytes() {
        use eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
        let data = entry_from_bytes(1, 1, b"\0records").unwrap();
        assert_eq!(
            (data.get_entry_type(), &data.data[..]),
            (eraftpb::EntryType::EntryNormal, &b"records"[..])
        );
        assert_eq!(entry_to_bytes(&data), b"\0records"[..]);
        let changes: [(&[u8], _); 3] = [
            (b"\x01\x12\x02\x10\x07", AddNode),
            (b"\x01\x12\x04\x08\x01\x10\x07", RemoveNode),
            (b"\x01\x12\x04\x08\x02\x10\x07", AddLearnerNode),
        ];
        for (stored, kind) in changes {
            let entry = entry_from_bytes(1, 1, stored).unwrap();
            let change = conf_change_from_entry(&entry).unwrap();
            let decoded: Vec<_> =
                change.changes.iter().map(|one| (one.get_change_type(), one.node_id)).collect();
            assert_eq!(decoded, [(kind, 7)]);
            assert_eq!(entry_to_bytes(&entry), stored);
        }
    }
}
