//! The init containers that broker pods have during a recovery, and at no other time.
//!
//! The first works on the volume, and reports in its termination message. The second keeps the broker from
//! starting too early. Both run the operator's binary of the brokers' image, which may be of another release,
//! so the JSON form of a [`RecoveryTask`] may only gain optional fields.

use crate::names;
use k8s_openapi::api::core::v1::Container;
use serde::{Deserialize, Serialize};

/// The work of a pod before its broker starts. All pods get the same task, because they share a template.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action")]
pub enum RecoveryTask {
    /// Reports the contents of the volume, and never starts the broker.
    Inspect { incident: String, backup: Option<String> },
    /// Makes `broker` the only voter if its volume still has the `fingerprint`. The other brokers start when
    /// it listens at `address`, since a majority of them could otherwise revive the old quorum.
    NewQuorum {
        plan: String,
        broker: i32,
        fingerprint: String,
        address: String,
        backup: Option<String>,
        /// Other volumes have partition logs too, for which elections should wait.
        has_other_logs: bool,
    },
    /// Sets the metadata log of `broker` aside. The other brokers start as usual.
    Rejoin { plan: String, broker: i32 },
}

impl RecoveryTask {
    /// The value of the annotation [`names::RECOVERY_TASK`], and of the containers' `--task`.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Derives the init containers from the broker's container, whose configuration they need.
    pub(super) fn containers(&self, broker: &Container, config_file: &str) -> [Container; 2] {
        let task = self.to_json();
        [(names::RECOVERY_CONTAINER, "recover-volume"), (names::RECOVERY_WAIT_CONTAINER, "await-recovery")]
            .map(|(name, command)| Container {
                name: name.to_owned(),
                command: Some(vec![names::OPERATOR_BINARY.to_owned()]),
                args: Some([command, "--task", &task, "--config", config_file].map(str::to_owned).into()),
                ports: None,
                liveness_probe: None,
                readiness_probe: None,
                ..broker.clone()
            })
    }
}

impl std::str::FromStr for RecoveryTask {
    type Err = serde_json::Error;

    fn from_str(json: &str) -> Result<Self, Self::Err> {
        serde_json::from_str(json)
    }
}
