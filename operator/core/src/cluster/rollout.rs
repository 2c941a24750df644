//! The fields of a Cluster that control restarts and reassignments.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Controls rolling restarts and partition reassignments.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// The operator restarts no broker while this is set; all other reconciliation continues.
    #[serde(default)]
    pub paused: bool,
    /// Policy for partitions with a single replica, which are offline while their broker restarts. `Allow`
    /// restarts the broker anyway, `Refuse` blocks the restart, and `MoveAway` reassigns them first.
    #[serde(default)]
    pub single_replica: SingleReplica,
    /// `Broker`, the default, restarts one broker at a time. `Zone` restarts the brokers of one rack together,
    /// as far as every partition and the quorum can spare them, and requires `rack`.
    #[serde(default, skip_serializing_if = "RestartUnit::is_default")]
    pub restart_by: RestartUnit,
    /// Forbids a scale-down after which the cluster would survive the loss of fewer zones or brokers, or for
    /// which that is unknown. Otherwise such a scale-down is only reported.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_zone_tolerance: bool,
    /// Restarts brokers without first asking the scheduler, through a small pod, whether they would get a node
    /// again. The operator asks only if the spec or a node has changed in a way that could prevent that.
    /// This also skips the checks of the image, the Secrets, admission and quotas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_scheduling_check: bool,
    /// Whether existing partitions are rebalanced onto new brokers after a scale-up.
    #[serde(default = "super::yes")]
    pub spread: bool,
    /// Maximum number of concurrent partition reassignments during scaling.
    #[serde(default = "default_max_moves")]
    #[schemars(range(min = 1, max = 1000))]
    pub max_moves: i32,
    /// Rate at which each broker sends and receives the replicas that are moved. The default is 10 MiB a
    /// second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000_000_i64))]
    pub move_bytes_per_second: Option<i64>,
    /// Seconds for which the last broker of a drained pool keeps running, so that idle clients learn of the other
    /// pools. The default is 330, which exceeds the clients' default `metadata.max.age.ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 86_400))]
    pub client_refresh_seconds: Option<i64>,
}

impl Default for Rollout {
    fn default() -> Self {
        Self {
            paused: false,
            single_replica: SingleReplica::default(),
            restart_by: RestartUnit::default(),
            keep_zone_tolerance: false,
            skip_scheduling_check: false,
            spread: true,
            max_moves: default_max_moves(),
            move_bytes_per_second: None,
            client_refresh_seconds: None,
        }
    }
}

const fn default_max_moves() -> i32 {
    20
}

/// Policy for restarting a broker that hosts the only replica of a partition.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SingleReplica {
    /// The broker restarts, and these partitions are offline for a few seconds.
    #[default]
    Allow,
    /// The restart waits until these partitions have more replicas or are deleted.
    Refuse,
    /// These partitions are first reassigned to other brokers.
    MoveAway,
}

/// The brokers that a rolling restart stops together.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestartUnit {
    /// One broker restarts at a time.
    #[default]
    Broker,
    /// The brokers of one rack restart together, as far as they get permits.
    Zone,
}

impl RestartUnit {
    #[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
