//! The part of the restart permit that both the controller and the admin protocol need.

/// How a restart permit treats a partition whose only replica is on the stopping broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SingleReplicaPolicy {
    /// Grant the permit. The partition is offline while the broker is down.
    Allow,
    /// Refuse the permit unless it is forced.
    Refuse,
    /// Reassign the replica to another broker, and refuse the permit until that completes.
    MoveAway,
}
