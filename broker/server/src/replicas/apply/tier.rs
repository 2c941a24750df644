//! Applies the tiering of a topic to its replica, before that leads or follows.

use super::ReplicaApplier;
use crate::replicas::partition::ReplicaState;
use crate::replicas::{Partition, lock_log};
use ottla_core::metadata::{Image, PartitionImage};
use ottla_core::restore::must_resume;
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
        if state.tier.id != image.tier_id(topic_id) || state.leader_epoch() != partition.leader_epoch {
            state.tier.id = image.tier_id(topic_id);
            state.tier.rebuild = None;
        }
        let Ok(mut log) = lock_log(&state.log) else { return };
        let has_ended = log.tier_id().is_some_and(|tier_id| image.has_tier_ended(topic_id, tier_id));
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
