//! The status of a source in Strimzi's form, and the condition `StrimziServed` of a Cluster.

use super::Kind;
use crate::cluster::{Cluster, ClusterStatus};
use crate::conditions;
use k8s_openapi::jiff::Timestamp;
use kube::core::DynamicObject;
use ottla_strimzi::manifest::compact;
use serde_json::{Value, json};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    Ready,
    Waiting {
        reason: String,
        message: String,
    },
    /// Only a change of the source or of the Cluster can help.
    Failed {
        reason: String,
        message: String,
    },
    Paused,
    Unmanaged,
}

impl State {
    pub fn failed(reason: &str, message: impl Into<String>) -> Self {
        Self::Failed { reason: reason.to_owned(), message: message.into() }
    }

    #[must_use]
    pub fn of(counterpart: &DynamicObject) -> Self {
        let status = &counterpart.data["status"];
        let Some(ready) = condition(status, "Ready").filter(|_| is_observed(counterpart)) else {
            return Self::Waiting {
                reason: "Reconciling".to_owned(),
                message: "the spec is being applied".to_owned(),
            };
        };
        let [reason, message] =
            ["reason", "message"].map(|key| ready[key].as_str().unwrap_or_default().to_owned());
        if ready["status"] == "True" {
            Self::Ready
        } else if condition(status, "Stalled").is_some_and(|stalled| stalled["status"] == "True") {
            Self::Failed { reason, message }
        } else {
            Self::Waiting { reason, message }
        }
    }

    fn conditions(&self) -> Vec<Value> {
        let plain = |kind| json!({"type": kind, "status": "True"});
        let explained = |kind, status, reason, message| json!({"type": kind, "status": status, "reason": reason, "message": message});
        match self {
            Self::Ready => vec![plain("Ready")],
            Self::Paused => vec![plain("ReconciliationPaused")],
            Self::Unmanaged => vec![plain("Unmanaged")],
            Self::Waiting { reason, message } => vec![explained("Ready", "False", reason, message)],
            // Strimzi's Topic Operator writes the first form, and its User Operator the second.
            Self::Failed { reason, message } => {
                vec![
                    explained("Ready", "False", reason, message),
                    explained("NotReady", "True", reason, message),
                ]
            }
        }
    }
}

fn condition<'a>(status: &'a Value, kind: &str) -> Option<&'a Value> {
    status["conditions"].as_array()?.iter().find(|condition| condition["type"] == kind)
}

/// The merge patch for a source's status, unless that is up to date. Names that are not known yet stay as they are.
#[must_use]
pub fn source_status(
    kind: Kind,
    source: &DynamicObject,
    served: Option<&DynamicObject>,
    state: &State,
    warnings: &[String],
    now: Timestamp,
) -> Option<Value> {
    let before = &source.data["status"];
    let mut conditions = state.conditions();
    if !warnings.is_empty() {
        let message = format!("{:.4000}", warnings.join("; "));
        conditions
            .push(json!({"type": "Warning", "status": "True", "reason": "NotSupported", "message": message}));
    }
    for new in &mut conditions {
        let old = new["type"]
            .as_str()
            .and_then(|kind| condition(before, kind))
            .filter(|it| it["status"] == new["status"]);
        new["lastTransitionTime"] = old
            .and_then(|old| old.get("lastTransitionTime").cloned())
            .unwrap_or_else(|| format!("{now:.0}").into());
    }
    let reported = served.map_or(&Value::Null, |counterpart| &counterpart.data["status"]);
    let mut status = compact(match kind {
        Kind::Topic => json!({"topicName": reported["topicName"], "topicId": reported["topicId"]}),
        Kind::User => {
            let name = reported["principal"].as_str().and_then(|principal| principal.strip_prefix("User:"));
            json!({"username": name, "secret": reported["secretName"]})
        }
    });
    status["conditions"] = conditions.into();
    status["observedGeneration"] = source.metadata.generation.into();
    let differs = status.as_object()?.iter().any(|(key, value)| before[key] != *value);
    differs.then(|| json!({"metadata": {"uid": source.metadata.uid}, "status": status}))
}

/// How far a Cluster has taken the place of its Strimzi cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Report {
    #[default]
    Unknown,
    Disabled,
    Paused,
    /// This object shows that Strimzi is still in charge.
    StillManaged(String),
    Failed(String),
    /// The resources are served, but this Service belongs to another application.
    BootstrapTaken(String),
    Served,
}

impl Report {
    pub fn update(&self, status: &mut ClusterStatus, cluster: &Cluster, now: Timestamp) {
        const KIND: &str = "StrimziServed";
        if cluster.spec.strimzi.is_none() {
            return status.conditions.retain(|condition| condition.type_ != KIND);
        }
        let (is_true, reason, message) = match self {
            Self::Unknown => (None, "Checking", "the resources have not been read yet".to_owned()),
            Self::Disabled => {
                (Some(false), "Disabled", "set the chart value operator.strimzi=true".to_owned())
            }
            Self::Paused => (Some(false), "Paused", "spec.paused is set".to_owned()),
            Self::StillManaged(by) => {
                (Some(false), "StillManaged", format!("nothing is served while {by} exists"))
            }
            Self::Failed(error) => (Some(false), "RequestFailed", error.clone()),
            Self::BootstrapTaken(name) => (
                Some(true),
                "BootstrapTaken",
                format!("clients reach this Cluster once you delete Service {name}"),
            ),
            Self::Served => (Some(true), "Served", String::new()),
        };
        conditions::set_or_unknown(
            &mut status.conditions,
            KIND,
            is_true,
            reason,
            &message,
            status.observed_generation,
        );
        conditions::stamp(&mut status.conditions, now);
    }
}

/// True if the status of the counterpart describes its present spec.
pub(super) fn is_observed(counterpart: &DynamicObject) -> bool {
    counterpart.data["status"]["observedGeneration"].as_i64() == counterpart.metadata.generation
}
