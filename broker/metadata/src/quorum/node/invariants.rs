//! The invariants of a quorum node, which debug builds assert after every event.

use super::Quorum;
use raft::StateRole;

impl Quorum {
    /// Panics in debug builds if the node, the Raft library and the log disagree.
    pub(super) fn check(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (raft, log) = (&self.raft.raft, self.raft.store());
        log.check();
        let indexes =
            [log.snapshot_index(), self.applied, raft.raft_log.committed, raft.raft_log.last_index()];
        assert!(indexes.is_sorted(), "snapshot, applied, commit and last index out of order: {indexes:?}");
        assert!(raft.raft_log.last_term() <= raft.term, "log entry from a future term: {self:?}");
        assert!(self.leadership.term <= raft.term, "term decreased: {self:?}");
        if raft.state == StateRole::Leader {
            assert_eq!(raft.vote, self.node.0, "leader did not vote for itself");
            assert_eq!(raft.raft_log.last_term(), raft.term, "leader has no entry of its own term");
        }
        if let Some(write) = &self.persisting {
            assert_eq!(write.number, self.next_number, "more than one write in progress");
        }
    }
}
