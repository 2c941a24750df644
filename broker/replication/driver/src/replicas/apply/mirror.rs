//! Applies the state of a mirror partition to its replica, before that leads or follows.

use super::ReplicaApplier;
use crate::replicas::partition::ReplicaState;
use crate::replicas::{Partition, Role, lock_log};
use ottla_metadata::Image;
use ottla_types::mirror::MirrorState;
use ottla_types::{BrokerId, ErrorCode, LeaderEpoch, Offset};

impl ReplicaApplier {
    /// Returns false if the log still has void records. The replica then has no role until a retry.
    pub(super) fn apply_mirror(
        &mut self,
        image: &Image,
        replica: &Partition,
        state: &mut ReplicaState,
    ) -> bool {
        let mirrored = image.mirrored(replica.id);
        let writable_epoch = mirrored.as_ref().and_then(|it| it.partition.writable_epoch).map(LeaderEpoch);
        let promoted = state.log().map_or(Ok(()), |mut log| log.set_writable_epoch(writable_epoch));
        if let Err(error) = promoted {
            // The log is offline now, so it accepts no batch in any role.
            tracing::error!(%replica, %error, "cannot forget the producers of the mirror's source");
        }
        state.copied_end_offset = mirrored.as_ref().map_or(0, |it| it.partition.copied_end_offset());
        state.is_compaction_held = mirrored.as_ref().is_some_and(|it| it.holds_compaction());
        state.mirrored = mirrored.filter(|it| it.state() != MirrorState::Stopped);
        state.confirmed_offset.take_if(|_| state.mirrored.is_none());
        let Some(offset) = pending_alignment(state) else { return true };
        state.confirmed_offset = None;
        self.fetchers.unfollow(&replica.id);
        let known = self.known_high_watermark(replica, state);
        let Ok(mut log) = lock_log(&state.log) else { return true };
        let (end, now) = (log.log_end_offset(), self.clock.wall_ms());
        let truncated = match offset <= log.log_start_offset() {
            true => log.truncate_fully_and_start_at(offset, now),
            false => log.truncate_to(offset, now),
        };
        let truncated = truncated.and_then(|()| log.limit_purged_offset());
        let high_watermark = known.clamp(log.local_start_offset(), log.log_end_offset());
        drop(log);
        state.role =
            Role::Follower { leader: BrokerId::NONE, leader_epoch: state.leader_epoch(), high_watermark };
        state.fail_waiters(ErrorCode::NotLeaderOrFollower);
        match &truncated {
            Ok(()) => tracing::warn!(%replica, offset, end, "truncated the log to match the mirror's source"),
            Err(error) => {
                tracing::error!(%replica, offset, %error, "cannot truncate the log to match the mirror's source");
                self.outdated.insert(replica.id);
            }
        }
        truncated.is_ok()
    }
}

fn pending_alignment(state: &ReplicaState) -> Option<Offset> {
    let (mirrored, log) = (state.mirrored.as_ref()?, state.log().ok()?);
    mirrored.partition.alignment_for(log.latest_epoch()?).filter(|offset| *offset < log.log_end_offset())
}
