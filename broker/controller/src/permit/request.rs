//! The permit request and reply that brokers exchange with the controller.

use super::{Blockers, SingleReplicaPolicy};
use ottla_types::{BrokerEpoch, BrokerId};
use serde::{Deserialize, Serialize};

/// Requests a restart permit, or renews the one that the broker holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcquirePermit {
    pub broker: BrokerId,
    /// The expected registration; [`BrokerEpoch::NONE`] matches any.
    pub broker_epoch: BrokerEpoch,
    /// The lifetime of the permit, which the controller limits to one day.
    pub duration_ms: i64,
    /// Overrides the partition and quorum checks, unless another broker holds a permit.
    pub force: bool,
    /// Evaluates the request without granting or renewing a permit.
    pub dry_run: bool,
    /// Free text that identifies the requester and its purpose.
    pub reason: String,
    /// Overrides the configured policy for this request.
    #[serde(default, with = "inter_broker_policy")]
    pub single_replica: Option<SingleReplicaPolicy>,
    /// True if the broker sends the request itself, after a stop signal. Admin clients cannot set this.
    #[serde(default)]
    pub is_stopping: bool,
}

#[cfg(test)]
impl AcquirePermit {
    pub(crate) fn for_test(broker: i32) -> Self {
        Self {
            broker: BrokerId(broker),
            broker_epoch: BrokerEpoch::NONE,
            duration_ms: 60_000,
            force: false,
            dry_run: false,
            reason: "test".into(),
            single_replica: None,
            is_stopping: false,
        }
    }
}

/// The controller's reply to [`AcquirePermit`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PermitReply {
    /// A new permit, with epoch 0 in a dry run. `overridden` lists the checks that `force` skipped.
    Granted { epoch: i64, overridden: Blockers },
    /// The broker already holds this permit. Except in a dry run, its lifetime restarts.
    Held { epoch: i64 },
    /// The broker hosts no replicas and is not a voter.
    NotNeeded,
    /// The broker must not stop yet.
    Refused(Blockers),
}

/// The inter-broker protocol spells the policies differently from the admin protocol. Rolling upgrades depend
/// on both spellings.
mod inter_broker_policy {
    use super::SingleReplicaPolicy::{self, Allow, MoveAway, Refuse};
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    const fn name(policy: SingleReplicaPolicy) -> &'static str {
        match policy {
            Allow => "Allow",
            Refuse => "Refuse",
            MoveAway => "MoveAwayFirst",
        }
    }

    pub fn serialize<S: Serializer>(policy: &Option<SingleReplicaPolicy>, to: S) -> Result<S::Ok, S::Error> {
        policy.map(name).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<SingleReplicaPolicy>, D::Error> {
        let Some(text) = Option::<String>::deserialize(from)? else { return Ok(None) };
        let policy = [Allow, Refuse, MoveAway].into_iter().find(|policy| name(*policy) == text);
        policy.map(Some).ok_or_else(|| Error::custom(format!("unknown single-replica policy {text:?}")))
    }
}
