//! The configuration of a quorum node and the state that it recovers from disk.

use super::codec::{self, CodecError};
use super::effect::{StoredEntry, StoredSnapshot};
use super::history::{History, TermStart};
use super::log::Log;
use crate::{Membership, NodeId};
use bytes::Bytes;
use raft::Storage;
use raft::eraftpb::HardState;

/// The identity, timeouts and snapshot threshold of a node.
#[derive(Debug, Clone)]
pub struct QuorumConfig {
    pub node: NodeId,
    /// Seeds the randomized election timeouts and the ids of terms, so each process needs its own.
    pub seed: u64,
    /// The last index that an earlier process applied. The stored commit index may be lower.
    pub applied_before: u64,
    /// The interval at which the caller must call [`super::Quorum::tick`].
    pub tick_ms: u64,
    pub heartbeat_ticks: usize,
    /// The election timeout. A follower campaigns after one to two times this long without a message from its
    /// leader. A leader steps down after this long without contact to a majority.
    pub election_ticks: usize,
    /// The shorter election timeout that applies while no leader is known, randomized up to twice this value.
    pub campaign_ticks: usize,
    /// A snapshot is due when the entries since the last one exceed both this size and half of that
    /// snapshot's. An eighth of this size is retained for lagging followers.
    pub snapshot_after_bytes: usize,
}

/// The default of [`QuorumConfig::snapshot_after_bytes`].
pub const SNAPSHOT_AFTER_BYTES: usize = 4 << 20;

/// Caps the timeouts, at over an hour, to rule out overflow.
const MAX_TICKS: usize = 100_000;

impl QuorumConfig {
    /// Returns the defaults: heartbeats every 100 to 400 ms and an election timeout of 1.5 to 3 seconds. The timeout
    /// is long enough for a busy host; a crashed leader is detected sooner by its closed connection.
    #[must_use]
    pub const fn new(node: NodeId, seed: u64) -> Self {
        Self {
            node,
            seed,
            applied_before: 0,
            tick_ms: 50,
            heartbeat_ticks: 2,
            election_ticks: 30,
            campaign_ticks: 10,
            snapshot_after_bytes: SNAPSHOT_AFTER_BYTES,
        }
    }

    /// Overrides the election timeout (at least three heartbeats) and the campaign timeout (at least one).
    #[must_use]
    pub fn with_timeouts(self, election_ms: Option<u64>, campaign_ms: Option<u64>) -> Self {
        let ticks = |ms: u64, min: usize| {
            usize::try_from(ms.div_ceil(self.tick_ms)).unwrap_or(MAX_TICKS).clamp(min, MAX_TICKS)
        };
        let min = self.heartbeat_ticks;
        Self {
            election_ticks: election_ms.map_or(self.election_ticks, |ms| ticks(ms, 3 * min)),
            campaign_ticks: campaign_ms.map_or(self.campaign_ticks, |ms| ticks(ms, min)),
            ..self
        }
    }

    /// The range of election timeouts in ticks, its end exclusive.
    pub(super) const fn election_ticks(&self) -> (usize, usize) {
        (self.election_ticks, 2 * self.election_ticks)
    }

    pub(super) fn raft_config(&self, applied: u64) -> raft::Config {
        raft::Config {
            id: self.node.0,
            election_tick: self.election_ticks,
            heartbeat_tick: self.heartbeat_ticks,
            min_election_tick: self.election_ticks().0,
            max_election_tick: self.election_ticks().1,
            applied,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 64,
            check_quorum: true,
            pre_vote: true,
            ..raft::Config::default()
        }
    }
}

/// The durable state of a node, as read at startup.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Recovered {
    /// The last hard state that was persisted.
    pub hard_state: Option<Bytes>,
    /// The last snapshot that was persisted or saved.
    pub snapshot: Option<StoredSnapshot>,
    /// The entries in ascending order, possibly overlapping the snapshot.
    pub entries: Vec<StoredEntry>,
}

/// Why a node cannot start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error("the metadata log belongs to node {found}, this is node {expected}")]
    OtherNode { found: NodeId, expected: NodeId },
    #[error("the metadata log has entry {found} where {expected} should be")]
    Gap { expected: u64, found: u64 },
    #[error("cannot start Raft: {0}")]
    Raft(String),
}

impl Recovered {
    /// The initial state of a new cluster with `node` as its only voter and `data` as its image. The caller
    /// must persist it before use, and must ensure that only one node ever founds the cluster.
    #[must_use]
    pub fn founding(node: NodeId, data: Bytes) -> Self {
        Self::sole_voter(node, data, 1, 1, 0)
    }

    /// Like [`Self::founding`], for a log that starts at `index` and `term`. A random `id` distinguishes it from
    /// other such logs.
    #[must_use]
    pub fn sole_voter(node: NodeId, data: Bytes, index: u64, term: u64, id: u64) -> Self {
        let membership = Membership { voters: [node].into(), ..Membership::default() };
        let bytes = codec::snapshot_to_bytes(&membership, data, &[TermStart { term, index, id }]);
        let state = HardState { term, vote: 0, commit: index, ..HardState::default() };
        Self {
            hard_state: Some(codec::hard_state_to_bytes(node, &state)),
            snapshot: Some(StoredSnapshot { index, term, bytes }),
            entries: Vec::new(),
        }
    }

    /// True if the node has never been part of a cluster.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Decodes the snapshot into its index, membership and image, from which replay starts.
    pub fn image(&self) -> Result<Option<(u64, Membership, Bytes)>, CodecError> {
        let Some(snapshot) = &self.snapshot else { return Ok(None) };
        let (membership, data, _) = codec::snapshot_from_bytes(snapshot.bytes.clone())?;
        Ok(Some((snapshot.index, membership, data)))
    }

    pub(super) fn into_log(self, node: NodeId) -> Result<(Log, History), StartError> {
        let (mut log, mut history) = (Log::default(), History::default());
        if let Some(bytes) = self.hard_state {
            let (found, state) = codec::hard_state_from_bytes(bytes)?;
            if found != node {
                return Err(StartError::OtherNode { found, expected: node });
            }
            log.hard_state = state;
        }
        if let Some(snapshot) = self.snapshot {
            let (membership, data, terms) = codec::snapshot_from_bytes(snapshot.bytes)?;
            history.terms = terms;
            log.install(snapshot.index, snapshot.term, codec::conf_state(&membership), data);
        }
        let covered = log.last();
        for stored in self.entries.into_iter().filter(|entry| entry.index > covered) {
            if stored.index != log.last() + 1 {
                return Err(StartError::Gap { expected: log.last() + 1, found: stored.index });
            }
            let entry = [codec::entry_from_bytes(stored.index, stored.term, &stored.bytes)?];
            history.append(log.term(log.last()).unwrap_or(0), &entry);
            log.append(&entry);
            log.hard_state.term = log.hard_state.term.max(stored.term);
        }
        // A crash may keep a hard state without the entries that were written with it. Those were neither
        // acknowledged nor applied; the loss of applied entries is detected when the metadata log is opened.
        log.hard_state.commit = log.hard_state.commit.min(log.last());
        log.recover_memberships()?;
        Ok((log, history))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::{BrokerId, DirectoryId};

    #[test]
    fn timeouts_are_converted_to_ticks_and_clamped() {
        let node = NodeId::new(BrokerId(1), DirectoryId::ZERO);
        let ticks = |election_ms, campaign_ms| {
            let config = QuorumConfig::new(node, 7).with_timeouts(election_ms, campaign_ms);
            (config.election_ticks, config.campaign_ticks)
        };
        assert_eq!(ticks(None, None), (30, 10));
        assert_eq!(ticks(Some(2_000), Some(1_000)), (40, 20));
        assert_eq!(ticks(Some(0), Some(0)), (6, 2));
        assert_eq!(ticks(Some(u64::MAX), Some(1)), (MAX_TICKS, 2));
    }
}
