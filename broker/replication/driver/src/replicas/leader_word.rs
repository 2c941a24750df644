//! Tracks whether a tiered replica would have heard of any loss in the bucket that the present leader knows of.

use ottla_types::LeaderEpoch;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The time until which a follower's stream counts as having brought all of its leader's reports.
pub type InformedUntil = Arc<AtomicU64>;

#[derive(Debug, Default)]
pub struct LeaderWord {
    /// The latest leader that is known to have read the manifest.
    confirmed_epoch: Option<LeaderEpoch>,
    /// A leader has `None`.
    stream: Option<InformedUntil>,
}

impl LeaderWord {
    /// The leader has found its uploads in the manifest, and reports each loss that it learns of.
    pub fn confirm(&mut self, leader_epoch: LeaderEpoch, stream: Option<InformedUntil>) {
        *self = Self { confirmed_epoch: Some(leader_epoch), stream };
    }

    /// True if the leader of this epoch has read the manifest, and its latest report is recent.
    pub fn is_current(&self, leader_epoch: LeaderEpoch, now_ms: u64) -> bool {
        let is_fresh = self.stream.as_ref().is_none_or(|until_ms| now_ms < until_ms.load(Ordering::Acquire));
        is_fresh && self.confirmed_epoch == Some(leader_epoch)
    }

    pub fn confirmed_epoch(&self) -> LeaderEpoch {
        self.confirmed_epoch.unwrap_or(LeaderEpoch::NONE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_ends_with_its_epoch_or_its_stream() {
        let mut word = LeaderWord::default();
        assert!(!word.is_current(LeaderEpoch::NONE, 0));
        word.confirm(LeaderEpoch(3), Some(Arc::new(AtomicU64::new(500))));
        assert!(word.is_current(LeaderEpoch(3), 499));
        assert!(!word.is_current(LeaderEpoch(3), 500));
        assert!(!word.is_current(LeaderEpoch(4), 499));
    }
}
