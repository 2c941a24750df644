//! The fields of a Cluster through which an administrator recovers it from lost or restored volumes.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to recover from the incident in `status.recovery`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// The value of `status.recovery.incident`. If the cluster has no quorum, the operator stops all brokers,
    /// inspects their volumes without changing them, and shows a plan. Any other value has no effect.
    #[schemars(regex(pattern = "^incident-[0-9a-f]{16}$"))]
    pub incident: String,
    /// The value of `status.recovery.plan.id`. This executes the plan and accepts the loss that it describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = "^plan-[0-9a-f]{16}$"))]
    pub accept_plan: Option<String>,
    /// Absolute path of a metadata backup to recover from, in a volume of `podTemplate.volumeMounts`. If not
    /// set, the newest metadata on the brokers' volumes is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 500), regex(pattern = "^/[-A-Za-z0-9_./:+]+$"))]
    pub metadata_backup: Option<String>,
    /// The value of `acceptPlan`. This resumes retention and compaction, which that recovery has paused because
    /// it may have restored older settings. Any other value has no effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = "^plan-[0-9a-f]{16}$"))]
    pub resume_cleanup: Option<String>,
}

/// An incident from which the brokers may not recover by themselves.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryStatus {
    /// The value for `spec.recovery.incident`. Every incident of every Cluster has another one.
    pub incident: String,
    /// Time at which the operator first observed the incident.
    pub since: Time,
    /// Progress of the recovery.
    pub phase: RecoveryPhase,
    /// Contents of the inspected volumes, ordered by broker id.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<VolumeReport>,
    /// The recovery that the operator proposes or executes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<RecoveryPlan>,
}

/// The stages of a recovery.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryPhase {
    /// The brokers may still form a quorum by themselves.
    Waiting,
    /// The brokers are stopped, and their volumes are read.
    Inspecting,
    /// The plan waits for `spec.recovery.acceptPlan`.
    Planned,
    /// The accepted plan is being executed.
    Executing,
}

/// A change to the volume of one broker.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryPlan {
    /// The value for `spec.recovery.acceptPlan`.
    pub id: String,
    /// The kind of change.
    pub action: RecoveryAction,
    /// Id of the broker whose volume is changed.
    pub broker: i32,
    /// The effect of the plan, and what may be lost.
    pub summary: String,
}

/// The changes that a recovery can make.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryAction {
    /// The broker becomes the only voter, and the others join it.
    NewQuorum,
    /// The broker sets its metadata log aside, and copies that of the working quorum.
    Rejoin,
}

/// Contents of one broker's volume.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct VolumeReport {
    /// Id of the broker.
    pub broker: i32,
    /// Id of the cluster to which the volume belongs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Origin of the metadata in a recovery from this volume: `metadata-log`, `backup` or `partition-logs`.
    /// Absent if there is nothing to recover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Number of earlier recoveries in the history of the metadata log.
    pub generation: i64,
    /// Last epoch of the metadata log.
    pub metadata_epoch: i64,
    /// Last offset of the metadata log.
    pub metadata_offset: i64,
    /// Number of partition logs.
    pub logs: i64,
    /// Number of partitions that have no replica on this volume.
    pub partitions_without_copy: i64,
    /// Number of partitions whose replica on this volume was not in sync.
    pub partitions_out_of_sync: i64,
    /// The first few partitions of both kinds. The log of the pod's container `ottla-recovery` names all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partitions_at_risk: Vec<String>,
    /// Reason why the volume could not be inspected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl VolumeReport {
    /// Identifies the state of the volume for which a plan was accepted.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        let Self { generation, metadata_epoch, metadata_offset, logs, .. } = self;
        let [cluster, source] =
            [&self.cluster_id, &self.source].map(|text| text.as_deref().unwrap_or("none"));
        format!("{cluster}/{source}/{generation}/{metadata_epoch}/{metadata_offset}/{logs}")
    }
}
