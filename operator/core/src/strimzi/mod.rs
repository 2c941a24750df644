//! Serves Strimzi's KafkaTopics and KafkaUsers (the *sources*) through Topics and Users of the same names (their
//! *counterparts*), to which all rules of those kinds apply. The reasons are in decision 0070.
//!
//! Invariants:
//! - A source, its Secret and its status are not written while a Strimzi cluster may manage it, except to remove our
//!   finalizer.
//! - No source owns its counterpart, so the garbage collector deletes none.

mod counterpart;
mod deletion;
mod ownership;
mod revocation;
mod secrets;
mod status;
#[cfg(test)]
mod tests;

pub use counterpart::{Decision, decide};
pub use deletion::{DeletionStep, deletion_step};
pub use ownership::{Claim, Managers, claim};
pub use revocation::{USER_DEFINITION, UserDefinition};
pub use secrets::{adopt_user_secret, awaited_secret, ca_secret};
pub use status::{Report, State, source_status};

use kube::ResourceExt;
use kube::core::DynamicObject;

pub const GROUP: &str = "kafka.strimzi.io";
/// The versions that the operator reads, in order of preference. Where both are served, `v1` hides the former field
/// `operation` of an ACL rule.
pub const VERSIONS: [&str; 2] = ["v1beta2", "v1"];
pub const CLUSTER_LABEL: &str = "strimzi.io/cluster";
/// The label of a counterpart, with the value of its source's [`CLUSTER_LABEL`].
pub const COUNTERPART_LABEL: &str = "ottla.dev/strimzi-cluster";
/// Selects the pods of Strimzi's Topic and User Operators.
pub const ENTITY_OPERATORS: &str = "app.kubernetes.io/name=entity-operator,strimzi.io/cluster";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Topic,
    User,
}

impl Kind {
    pub const ALL: [Self; 2] = [Self::Topic, Self::User];

    #[must_use]
    pub const fn of_source(self) -> &'static str {
        match self {
            Self::Topic => "KafkaTopic",
            Self::User => "KafkaUser",
        }
    }

    #[must_use]
    pub const fn of_counterpart(self) -> &'static str {
        match self {
            Self::Topic => "Topic",
            Self::User => "User",
        }
    }
}

fn annotation<'a>(object: &'a DynamicObject, key: &str) -> Option<&'a str> {
    object.annotations().get(key).map(String::as_str)
}
