//! The details of a connection's latest login, besides the state of its session.

use ottla_metadata::{Image, ScramUser};
use ottla_security::sasl::Mechanism;
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct LoginState {
    /// Set from the handshake until the login succeeds.
    pub mechanism: Option<Mechanism>,
    /// The beginning of the name that the client has claimed in this login.
    pub user: Option<String>,
    /// Ensures that the audit log has one line for a failure, whatever the client sends afterwards.
    pub has_failed: bool,
    /// Set if the metadata may have been stale. The session ends as soon as the user has other credentials.
    pub unconfirmed: Option<StoredCredentials>,
}

/// The SCRAM credentials that a user had at one moment.
#[derive(Debug, PartialEq, Eq)]
pub struct StoredCredentials(Option<Arc<ScramUser>>);

impl StoredCredentials {
    pub fn of(user: &str, image: Option<&Image>) -> Self {
        Self(image.and_then(|image| image.scram_users().get(user).cloned()))
    }

    pub fn exist(&self) -> bool {
        self.0.is_some()
    }
}
