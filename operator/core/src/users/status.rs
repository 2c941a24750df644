//! The reasons of a User's Ready condition, which `docs/kubernetes/users.md` explains.

use crate::conditions;
use crate::user::{User, UserStatus};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    Ready,
    Changing,
    Deleting,
    ClusterMissing,
    ClusterUnreachable,
    Paused,
    Invalid,
    Conflict,
    ReservedPrincipal,
    SecretConflict,
    PasswordUnavailable,
    CertificateUnavailable,
    AccessKeyUnavailable,
    NoListener,
    AuthorizationDisabled,
    Refused,
    Exists,
    NotAllowed,
    LimitExceeded,
}

/// A reason with the message for the administrator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct UserState {
    pub reason: Reason,
    pub message: String,
}

impl Reason {
    /// True if only an administrator can end the state.
    const fn is_stalled(self) -> bool {
        matches!(
            self,
            Self::Invalid
                | Self::Conflict
                | Self::ReservedPrincipal
                | Self::SecretConflict
                | Self::Exists
                | Self::NotAllowed
                | Self::LimitExceeded
        )
    }

    pub(super) fn is_in(self, status: &UserStatus) -> bool {
        status.conditions.iter().any(|condition| condition.reason == format!("{self:?}"))
    }

    pub(super) fn because(self, message: impl Into<String>) -> UserState {
        UserState { reason: self, message: message.into() }
    }
}

impl UserState {
    /// Sets the condition of `status` for the current generation of `user`.
    pub(super) fn report(&self, user: &User, mut status: UserStatus) -> UserStatus {
        let (generation, reason) = (user.metadata.generation, format!("{:?}", self.reason));
        status.observed_generation = generation;
        let is_ready = self.reason == Reason::Ready;
        conditions::set(&mut status.conditions, "Ready", is_ready, &reason, &self.message, generation);
        let is_stalled = self.reason.is_stalled();
        conditions::set_or_remove(
            &mut status.conditions,
            "Stalled",
            is_stalled,
            &reason,
            &self.message,
            generation,
        );
        status
    }
}

/// The status of a User after the brokers or the API server refused a change.
#[must_use]
pub fn refused(user: &User, message: &str) -> UserStatus {
    let remedy =
        if message.contains("requires level") { "; raise it with the Cluster's spec.features" } else { "" };
    Reason::Refused
        .because(format!("{message}{remedy}"))
        .report(user, user.status.clone().unwrap_or_default())
}
