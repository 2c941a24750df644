//! Compares a broker's metadata log with those that its peers describe in their handshakes.
//!
//! A sole voter needs no other node to lead, so Raft itself would never show that its log is outdated.

use super::Generation;
use crate::NodeId;
use ottla_types::BrokerId;

/// A metadata log as its broker describes it to others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LogSummary {
    pub node: NodeId,
    /// The highest offset known to be committed; 0 for an empty log.
    pub committed: u64,
    pub is_sole_voter: bool,
}

/// The log of another process of the same cluster.
#[derive(Debug, Clone, Copy)]
pub struct PeerLog {
    pub log: LogSummary,
    pub is_leader: bool,
}

/// The reason why a metadata log must not be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Another process runs on a copy of the same directory.
    Cloned,
    /// The cluster was recovered on another broker.
    Superseded(Generation),
    /// This sole voter would lead beside the quorum of that broker.
    SecondQuorum(BrokerId),
    /// This sole voter lacks entries that the broker knows to be committed.
    Behind(BrokerId),
}

/// Judges the log `own`, which ends at `last_index`. A quorum that has a leader is superseded only by a
/// later one that has a leader too.
#[must_use]
pub fn judge(own: LogSummary, last_index: u64, peers: &[PeerLog]) -> Option<Verdict> {
    if peers.iter().any(|peer| peer.log.node == own.node) {
        return Some(Verdict::Cloned);
    }
    let generation = Generation::of_offset(own.committed);
    let generation_of = |peer: &PeerLog| Generation::of_offset(peer.log.committed);
    let newest = peers.iter().map(generation_of).max()?;
    let newest_led = peers.iter().filter(|peer| peer.is_leader).map(generation_of).max();
    if newest > generation && newest_led.is_none_or(|led| led == newest) {
        return Some(Verdict::Superseded(newest));
    }
    peers.iter().filter(|_| own.is_sole_voter).find_map(|peer| {
        let broker = peer.log.node.broker();
        let is_rival =
            if generation_of(peer) == generation { peer.log.is_sole_voter } else { peer.is_leader };
        if is_rival {
            return Some(Verdict::SecondQuorum(broker));
        }
        (peer.log.committed > last_index).then_some(Verdict::Behind(broker))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_refused_only_for_what_its_peers_prove() {
        let log =
            |node, committed, is_sole_voter| LogSummary { node: NodeId(node), committed, is_sole_voter };
        let follows = |log| PeerLog { log, is_leader: false };
        let leads = |log| PeerLog { log, is_leader: true };
        let (new, other) = (Generation(1).first_offset(), BrokerId(2));
        for (own, peers, verdict) in [
            (log(1, 9, false), vec![leads(log(2, 50, false))], None),
            (log(1, 9, false), vec![follows(log(1, 9, false))], Some(Verdict::Cloned)),
            (log(1, 9, false), vec![leads(log(2, new, true))], Some(Verdict::Superseded(Generation(1)))),
            (log(1, 9, false), vec![follows(log(2, new, true)), leads(log(3, 9, false))], None),
            (
                log(1, 9, false),
                vec![leads(log(2, new, true)), leads(log(3, 9, false))],
                Some(Verdict::Superseded(Generation(1))),
            ),
            (log(1, new, true), vec![follows(log(2, 9, true))], None),
            (log(1, 9, true), vec![follows(log(2, 9, false))], None),
            (log(1, 9, true), vec![follows(log(2, 10, false))], Some(Verdict::Behind(other))),
            (log(1, new, true), vec![follows(log(2, 9, false))], None),
            (log(1, new, true), vec![leads(log(2, 9, false))], Some(Verdict::SecondQuorum(other))),
            (log(1, new, true), vec![follows(log(2, new, true))], Some(Verdict::SecondQuorum(other))),
        ] {
            assert_eq!(judge(own, own.committed, &peers), verdict, "{own:?} {peers:?}");
        }
    }
}
