//! Applies changes of the partition, the brokers and the settings to a leader.

use super::{FollowerProgress, FormerMembers, Leader, LeaderConfig};
use crate::partition_state::{Brokers, UpdateResult};
use ottla_metadata::PartitionImage;

impl Leader {
    /// Applies a partition's registration together with the settings of the same image. Applied one after the
    /// other, in either order, they could commit records under a `min.insync.replicas` that never held for
    /// that ISR.
    pub fn handle_metadata_change(
        &mut self,
        now_ms: u64,
        config: LeaderConfig,
        state: &PartitionImage,
        brokers: &impl Brokers,
    ) -> UpdateResult {
        self.config = config;
        self.handle_partition_change(now_ms, state, brokers)
    }

    /// Applies the partition's state from a metadata image. Follower progress is kept unless the leader epoch
    /// changes.
    ///
    /// After [`UpdateResult::NotLeader`], the caller must drop this machine and fail waiting requests with
    /// `NOT_LEADER_OR_FOLLOWER`.
    pub fn handle_partition_change(
        &mut self,
        now_ms: u64,
        state: &PartitionImage,
        brokers: &impl Brokers,
    ) -> UpdateResult {
        if state.partition_epoch < self.partition_epoch || state.leader_epoch < self.leader_epoch {
            return UpdateResult::Stale;
        }
        if state.partition_epoch == self.partition_epoch && state.leader_epoch == self.leader_epoch {
            return self.apply_known_epoch(now_ms, state, brokers);
        }
        if state.leader != self.local {
            return UpdateResult::NotLeader;
        }
        let new_epoch = state.leader_epoch > self.leader_epoch;
        self.pending = None;
        self.partition_epoch = state.partition_epoch;
        self.leader_epoch = state.leader_epoch;
        self.update_assignment(state, brokers);
        if new_epoch {
            self.epoch_start_offset = self.log_end_offset;
            for follower in &mut self.followers {
                follower.begin_epoch(now_ms, self.log_end_offset, state.isr.contains(&follower.broker));
            }
        }
        self.isr_changed(now_ms);
        UpdateResult::Applied
    }

    /// Handles metadata whose epoch is already known from an AlterPartition response. The response lacks the
    /// replicas, which change if a reassignment completed. A pending proposal is based on this epoch and
    /// remains valid.
    fn apply_known_epoch(
        &mut self,
        now_ms: u64,
        state: &PartitionImage,
        brokers: &impl Brokers,
    ) -> UpdateResult {
        if state.replicas == self.replicas {
            return UpdateResult::Stale;
        }
        self.update_assignment(state, brokers);
        self.isr_changed(now_ms);
        UpdateResult::Applied
    }

    pub(super) fn update_assignment(&mut self, state: &PartitionImage, brokers: &impl Brokers) {
        let mut known = std::mem::take(&mut self.followers);
        for &broker in state.replicas.iter().filter(|&&broker| broker != self.local) {
            let status = brokers.status(broker);
            let mut follower = match known.iter().position(|known| known.broker == broker) {
                Some(index) => known.swap_remove(index),
                None => FollowerProgress::new(broker, status),
            };
            follower.set_status(status);
            self.followers.push(follower);
        }
        self.replicas = state.replicas.to_vec();
        self.isr = state.isr.to_vec();
        self.former_members = FormerMembers::of(state);
    }

    /// Applies changed broker registrations, such as fencing and restarts.
    pub fn handle_brokers_change(&mut self, now_ms: u64, brokers: &impl Brokers) {
        for follower in &mut self.followers {
            follower.set_status(brokers.status(follower.broker));
        }
        if let Some(status) = brokers.status(self.local) {
            self.local_epoch = self.local_epoch.max(status.epoch);
        }
        self.isr_changed(now_ms);
    }

    pub fn handle_config_change(&mut self, now_ms: u64, config: LeaderConfig) {
        self.config = config;
        self.isr_changed(now_ms);
    }
}
