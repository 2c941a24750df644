//! The leader's invariants, which debug builds assert after every event.

use super::Leader;

impl Leader {
    /// Panics in debug builds if the state is inconsistent. No fetch, response or metadata can cause that.
    #[inline]
    pub(super) fn check(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (start, end) = (self.log_start_offset, self.log_end_offset);
        assert!((start..=end).contains(&self.high_watermark), "high watermark outside the log: {self:?}");
        assert!(self.low_watermark <= start, "low watermark above the log start: {self:?}");
        assert!(self.epoch_start_offset <= end, "leader epoch starts after the log end: {self:?}");
        assert!(self.since_epoch <= self.leader_epoch, "leader epoch decreased: {self:?}");

        let assigned = self.replicas.iter().filter(|&&broker| broker != self.local);
        let tracked = self.followers.iter().map(|follower| &follower.broker);
        assert!(tracked.eq(assigned), "followers differ from the assignment: {self:?}");
        for follower in &self.followers {
            assert!(follower.log_end_offset <= Some(end), "follower ahead of its leader: {self:?}");
        }
        if let Some(pending) = &self.pending {
            assert_eq!(
                (pending.request.leader_epoch, pending.request.partition_epoch),
                (self.leader_epoch, self.partition_epoch),
                "ISR proposal outlived the state that it is based on"
            );
        }
    }

    /// Asserts the commit rule when the high watermark has just advanced. It need not hold later, because a
    /// follower's position is discarded when it restarts.
    #[inline]
    pub(super) fn check_commit(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        for follower in &self.followers {
            let is_required = self.maximal_isr().any(|member| member == follower.broker);
            assert!(
                !is_required || follower.log_end_offset >= Some(self.high_watermark),
                "committed records that a member of the maximal ISR lacks: {self:?}"
            );
        }
        assert!(self.followers.is_empty() || !self.is_under_min_isr(), "committed under min ISR: {self:?}");
    }
}
