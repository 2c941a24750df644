//! Looks up the access keys that sign SQS requests, with the delays and audit lines of a SASL login.

use super::Authenticator;
use super::outcomes::USER_BYTES;
use ottla_node::network::ConnectionInfo;
use ottla_node::network::delegation::SQS;
use ottla_security::sasl::FailureReason;
use ottla_types::security::{AUDIT_TARGET, AccessSecret, Principal};
use std::net::SocketAddr;

const MECHANISM: &str = "AWS4-HMAC-SHA256";

impl Authenticator {
    pub fn access_secret(&self, user: &str) -> Result<AccessSecret, FailureReason> {
        if self.requires_current_metadata && self.may_be_stale() {
            return Err(FailureReason::StaleMetadata);
        }
        self.image()
            .and_then(|image| image.access_keys().get(user).cloned())
            .ok_or(FailureReason::UnknownUser)
    }

    pub fn signature_accepted(&self, principal: &Principal, peer: SocketAddr) {
        let (principal, host) = (principal.as_str(), peer.ip());
        tracing::info!(target: AUDIT_TARGET, principal, %host, listener = SQS, mechanism = MECHANISM, "authenticated");
    }

    pub async fn signature_refused(&self, user: &str, peer: SocketAddr, reason: &str) {
        if let Some(suppressed) =
            self.authorization.audit.pass_login(&ConnectionInfo::new(0, peer, SQS.into()))
        {
            let (user, host) = (&user[..user.floor_char_boundary(USER_BYTES)], peer.ip());
            tracing::info!(
                target: AUDIT_TARGET,
                user, %host, listener = SQS, mechanism = MECHANISM, reason, suppressed, "authentication failed"
            );
        }
        tokio::time::sleep(self.failure_delay).await;
    }
}
