//! The replication progress of the quorum's members.

use super::node::Quorum;
use crate::NodeId;

/// One node's view of the quorum, for DescribeQuorum and for planning membership changes.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct QuorumStatus {
    pub leader: Option<NodeId>,
    pub term: u64,
    /// The last committed index.
    pub committed: u64,
    /// The last index in this node's log.
    pub last_index: u64,
    /// Only the leader knows the progress of other members.
    pub members: Vec<Member>,
}

/// A member of the quorum.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Member {
    pub node: NodeId,
    pub is_voter: bool,
    /// The highest index known to be replicated on the member; 0 if unknown.
    pub matched: u64,
    /// True if the member responded within the last election timeout.
    pub is_recently_active: bool,
}

impl Quorum {
    #[must_use]
    pub fn status(&self) -> QuorumStatus {
        let raft = &self.raft.raft;
        let leadership = self.leadership();
        let membership = self.membership();
        let last_index = raft.raft_log.last_index();
        let members = membership.nodes().map(|node| {
            let progress = raft.prs().get(node.0);
            let is_self = node == self.node;
            Member {
                node,
                is_voter: membership.voters.contains(&node),
                matched: if is_self { last_index } else { progress.map_or(0, |progress| progress.matched) },
                is_recently_active: is_self || self.silent_ticks.contains_key(&node),
            }
        });
        QuorumStatus {
            leader: leadership.leader,
            term: leadership.term,
            committed: raft.raft_log.committed,
            last_index,
            members: members.collect(),
        }
    }

    /// The best target for a leadership transfer: the active voter with the longest log.
    #[must_use]
    pub fn successor(&self) -> Option<NodeId> {
        let members = self.status().members.into_iter();
        let candidates =
            members.filter(|member| member.is_voter && member.is_recently_active && member.node != self.node);
        candidates
            .max_by_key(|member| (member.matched, std::cmp::Reverse(member.node)))
            .map(|member| member.node)
    }
}
