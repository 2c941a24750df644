//! Keeps a loss with each replica's log, because the bucket may refuse the manifest that would record it.
//!
//! After a start or an election, a replica takes its stored loss for a suspicion. The present leader thus hears of the
//! loss from any replica that has stored it, and only that leader's later reports lower it.

use super::remote_log::{RemoteLog, Status};
use ottla_node::network::LogLimit;
use ottla_replication::replicas::partition::ReplicaState;
use ottla_storage::Log;
use ottla_types::Offset;

/// The time for a follower's next fetch response to arrive. Without a recent one, the follower deletes nothing anyway.
pub(super) const HANDOVER_MS: u64 = 5_000;

/// What a replica has heard of the bucket's losses.
#[derive(Debug, Clone, Copy)]
struct Report {
    loss_end: Option<Offset>,
    /// The report is from the present leader, which has read the manifest.
    is_confirmed: bool,
}

impl RemoteLog {
    /// `state` and `local` must be those of this replica. Blocks if the loss has changed.
    pub fn store_loss(&self, state: &ReplicaState, local: &mut Log, now_ms: u64) {
        static LIMIT: LogLimit = LogLimit::new();
        let report = Report {
            loss_end: state.tier.lost_end_offset,
            is_confirmed: state.tier.word.confirmed_epoch() == self.stamp.leader_epoch,
        };
        let loss_end = self.status.lock().loss_to_store(local.stored_loss_end(), report, now_ms);
        if let Err(error) = local.store_loss_end(loss_end)
            && let Some(suppressed) = LIMIT.pass()
        {
            tracing::warn!(replica = %self.replica, %error, suppressed, "cannot store that the bucket has lost records; retrying");
        }
    }
}

impl Status {
    fn loss_to_store(&mut self, stored_end: Offset, report: Report, now_ms: u64) -> Offset {
        if !self.has_recalled_loss && stored_end > 0 {
            self.suspect_offset = self.suspect_offset.max(Some(stored_end - 1));
        }
        self.has_recalled_loss = true;
        // The highest offset only says that the leader has no usable manifest, which every leader finds out by itself.
        let is_specific = |end: &Offset| *end < Offset::MAX;
        let reported_end = report.loss_end.filter(is_specific);
        let suspect_end = self.suspect_offset.map(|offset| offset + 1).filter(is_specific);
        let loss_end = reported_end.max(suspect_end).unwrap_or(0);
        let replaces_stored =
            report.is_confirmed && reported_end.is_some() && now_ms >= self.handed_over_until_ms;
        if replaces_stored { loss_end } else { loss_end.max(stored_end) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn confirmed(loss_end: Offset) -> Report {
        Report { loss_end: Some(loss_end), is_confirmed: true }
    }

    #[test]
    fn a_stored_loss_stands_until_the_leader_has_had_time_to_report_it() {
        let mut status = Status::default();
        assert_eq!(status.loss_to_store(60, confirmed(0), 0), 60);
        assert_eq!(status.suspect_offset.take(), Some(59));
        status.handed_over_until_ms = 100;
        assert_eq!(status.loss_to_store(60, confirmed(0), 99), 60);
        assert_eq!(status.loss_to_store(60, confirmed(90), 99), 90);
        assert_eq!(status.loss_to_store(90, confirmed(30), 100), 30);
        assert_eq!(status.suspect_offset, None);
    }

    #[test]
    fn a_leader_without_a_usable_manifest_lowers_no_loss() {
        let mut status = Status { has_recalled_loss: true, ..Status::default() };
        let unconfirmed = |loss_end| Report { loss_end, is_confirmed: false };
        assert_eq!(status.loss_to_store(60, unconfirmed(None), 0), 60);
        assert_eq!(status.loss_to_store(60, unconfirmed(Some(30)), 0), 60);
        assert_eq!(status.loss_to_store(60, unconfirmed(Some(90)), 0), 90);
        assert_eq!(status.loss_to_store(60, confirmed(Offset::MAX), 0), 60);
    }
}
