//! Applies the tiering of a topic to its replica, before that leads or follows.
//!
//! When tiering ends, a log starts at its first segment. That is safe for the replicas in sync, which were compared
//! beforehand. Any other log may lack older records, which it would make all replicas delete once it leads. Such a
//! log stays *short* until its leader has answered, and is then copied again.

use super::ReplicaApplier;
use crate::replicas::partition::ReplicaState;
use crate::replicas::remote::PendingMark;
use crate::replicas::{Partition, lock_log};
use ottla_controller::restore::must_resume;
use ottla_metadata::{Image, PartitionImage};
use ottla_types::{BrokerId, fail_point};
use std::sync::Arc;

impl ReplicaApplier {
    pub(super) fn apply_tier(
        &mut self,
        image: &Image,
        replica: &Arc<Partition>,
        state: &mut ReplicaState,
        partition: &PartitionImage,
    ) {
        let topic_id = replica.id.topic_id;
        let is_elected =
            partition.leader == self.me && self.is_registered_in(image) && state.leader().is_err();
        state.tier.must_resume =
            is_elected && image.topic(topic_id).is_some_and(|topic| must_resume(image, topic, partition));
        if state.tier.must_resume {
            replica.wake_tier();
        }
        let is_same_epoch = state.leader_epoch() == partition.leader_epoch;
        let earlier_tier_id = std::mem::replace(&mut state.tier.id, image.tier_id(topic_id));
        if state.tier.id != earlier_tier_id || !is_same_epoch {
            state.tier.rebuild = None;
            state.tier.mark = PendingMark::default();
        }
        let known_limit = state.tier.compaction_limit.filter(|_| state.tier.id == earlier_tier_id);
        state.tier.compaction_limit = image.is_backed_up(topic_id).then(|| known_limit.unwrap_or(0));
        let Ok(mut log) = lock_log(&state.log) else { return };
        let has_ended = log.tier_id().is_some_and(|tier_id| image.has_tier_ended(topic_id, tier_id));
        // The removal of a replica raises the leader epoch. Without one, this replica was part of the comparison. It
        // must then keep its log even outside the ISR, because its earlier fetches may be taking it back in.
        let was_compared = is_same_epoch && earlier_tier_id == log.tier_id();
        fail_point!("tier-keeps-short-log", let was_compared = true);
        if has_ended
            && log.has_remote_records()
            && !was_compared
            && !has_committed_records(partition, self.me)
        {
            return log.mark_tier_ended();
        }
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
    }
}

/// True if the controller counts on the log of this replica.
fn has_committed_records(partition: &PartitionImage, broker: BrokerId) -> bool {
    [&partition.isr, &partition.elr, &partition.last_known_elr]
        .iter()
        .any(|members| members.contains(&broker))
}
