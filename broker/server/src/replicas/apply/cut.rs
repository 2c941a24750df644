//! Truncates a log because the metadata says so, and not its leader.

use super::ReplicaApplier;
use crate::replicas::partition::ReplicaState;
use crate::replicas::{Partition, Role, lock_log};
use ottla_storage::{Log, LogError};
use ottla_types::{BrokerId, ErrorCode, TimestampMs};

impl ReplicaApplier {
    /// Leaves the replica without a leader, so the caller must give it a role. After an error, a retry does that.
    pub(super) fn cut_log(
        &mut self,
        replica: &Partition,
        state: &mut ReplicaState,
        cut: impl FnOnce(&mut Log, TimestampMs) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.fetchers.unfollow(&replica.id);
        let known = self.known_high_watermark(replica, state);
        let Ok(mut log) = lock_log(&state.log) else { return Ok(()) };
        let truncated = cut(&mut log, self.clock.wall_ms()).and_then(|()| log.limit_purged_offset());
        let high_watermark = known.clamp(log.local_start_offset(), log.log_end_offset());
        drop(log);
        state.role =
            Role::Follower { leader: BrokerId::NONE, leader_epoch: state.leader_epoch(), high_watermark };
        state.fail_waiters(ErrorCode::NotLeaderOrFollower);
        if truncated.is_err() {
            self.outdated.insert(replica.id);
        }
        truncated
    }
}
