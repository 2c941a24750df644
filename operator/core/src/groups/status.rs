//! Computes the status of a Group.

use crate::conditions;
use crate::group::{Group, GroupStatus};

/// The reasons of a Group's Ready condition, which `docs/troubleshoot/kubernetes.md` explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    Ready,
    Changing,
    NoSuchTopic,
    DeadLetterTopicUnusable,
    Deleting,
    ClusterMissing,
    ClusterUnreachable,
    Paused,
    Conflict,
    Invalid,
    InvalidConfig,
    NotAllowed,
    Refused,
}

/// The reason and the message of a Group that is not ready.
pub(super) type Obstacle = (Reason, String);

impl Reason {
    /// True if only an administrator can end the state.
    const fn is_stalled(self) -> bool {
        matches!(self, Self::Conflict | Self::Invalid | Self::InvalidConfig | Self::NotAllowed)
    }

    /// The status of `group` with this reason, for its current generation.
    pub(super) fn report(self, group: &Group, message: &str) -> GroupStatus {
        let (generation, reason) = (group.metadata.generation, format!("{self:?}"));
        let mut status = group.status.clone().unwrap_or_default();
        status.observed_generation = generation;
        status.group_id = Some(group.group_id().to_owned());
        status.redrive = super::redrive::requested(group);
        conditions::set(&mut status.conditions, "Ready", self == Self::Ready, &reason, message, generation);
        conditions::set_or_remove(
            &mut status.conditions,
            "Stalled",
            self.is_stalled(),
            &reason,
            message,
            generation,
        );
        status
    }
}

/// The status of a Group after the brokers refused a change, of which they then apply no part.
#[must_use]
pub fn refused(group: &Group, message: &str) -> GroupStatus {
    Reason::Refused.report(group, message)
}
