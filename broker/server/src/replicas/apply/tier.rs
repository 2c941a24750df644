//! Applies the tiering of a topic to its replica, before that leads or follows.
//!
//! When tiering ends, a log starts at its first segment. That is safe for the replicas in sync, which were compared
//! beforehand. Any other log may lack older records, which it would make all replicas delete once it leads. Such a
//! log is copied again.

use super::ReplicaApplier;
use crate::replicas::partition::ReplicaState;
use crate::replicas::{Partition, lock_log};
use ottla_core::metadata::{Image, PartitionImage};
use ottla_core::restore::must_resume;
use ottla_types::BrokerId;
use std::sync::Arc;

impl ReplicaApplier {
    /// Returns false if the log could not be emptied. The replica then has no role until a retry.
    pub(super) fn apply_tier(
        &mut self,
        image: &Image,
        replica: &Arc<Partition>,
        state: &mut ReplicaState,
        partition: &PartitionImage,
    ) -> bool {
        let topic_id = replica.id.topic_id;
        let is_elected =
            partition.leader == self.me && self.is_registered_in(image) && state.leader().is_err();
        state.tier.must_resume =
            is_elected && image.topic(topic_id).is_some_and(|topic| must_resume(image, topic, partition));
        if state.tier.must_resume {
            replica.wake_tier();
        }
        if state.tier.id != image.tier_id(topic_id) || state.leader_epoch() != partition.leader_epoch {
            state.tier.id = image.tier_id(topic_id);
            state.tier.rebuild = None;
        }
        let Ok(log) = state.log() else { return true };
        let has_ended = log.tier_id().is_some_and(|tier_id| image.has_tier_ended(topic_id, tier_id));
        let is_short = has_ended && log.has_remote_records();
        let is_offline = log.offline_reason().is_some();
        drop(log);
        if is_short && !has_committed_records(partition, self.me) {
            // In both cases the replica fetches nothing. Without a leader, its log may be the last copy.
            if partition.leader.is_none() || is_offline {
                return true;
            }
            if !self.empty_short_log(replica, state, partition) {
                return false;
            }
        }
        let Ok(mut log) = lock_log(&state.log) else { return true };
        let mut applied = if has_ended { log.detach_tier() } else { Ok(()) };
        // A log with a later start may have lost its record, and learns from the bucket what precedes it.
        if let Some(tier_id) =
            state.tier.id.filter(|_| log.tier_id().is_none() && log.log_start_offset() == 0)
        {
            applied = log.attach_tier(tier_id, 0);
        }
        if let Err(error) = applied
            && log.offline_reason().is_none()
        {
            tracing::debug!(%replica, %error, "cannot record the tiering of a log; retrying");
            self.outdated.insert(replica.id);
        }
        drop(log);
        if has_ended {
            replica.publish_log_start(state);
        }
        true
    }

    fn empty_short_log(
        &mut self,
        replica: &Partition,
        state: &mut ReplicaState,
        partition: &PartitionImage,
    ) -> bool {
        let may_be_sole_copy = state.may_be_sole_copy(partition);
        let emptied = self.cut_log(replica, state, |log, now| {
            if may_be_sole_copy && log.size_bytes() > 0 {
                let plan = log.set_aside_plan(log.local_start_offset())?;
                plan.run()?;
                tracing::warn!(%replica, path = %plan.path().display(), "records that the leader may lack were set aside as a stray log");
            }
            log.truncate_fully_and_start_at(log.log_start_offset(), now)
        });
        match &emptied {
            Ok(()) => {
                tracing::info!(%replica, "copying the log again, because its tiering has ended while it was not in sync")
            }
            Err(error) => tracing::error!(%replica, %error, "cannot empty a log whose tiering has ended"),
        }
        emptied.is_ok()
    }
}

/// True if the controller counts on the log of this replica.
fn has_committed_records(partition: &PartitionImage, broker: BrokerId) -> bool {
    [&partition.isr, &partition.elr, &partition.last_known_elr]
        .iter()
        .any(|members| members.contains(&broker))
}
