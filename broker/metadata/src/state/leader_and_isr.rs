//! The controller's answer to a leader that has changed its ISR.

use ottla_types::{BrokerId, LeaderEpoch, PartitionEpoch};

/// The state of a partition after a successful change of its ISR.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LeaderAndIsr {
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    pub isr: Vec<BrokerId>,
    /// The leader has not recovered from an unclean election yet.
    pub recovering: bool,
    pub partition_epoch: PartitionEpoch,
}
