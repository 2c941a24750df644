//! Verifies the passwords of the console's users, with the delays and audit lines of a SASL login.

use super::Authenticator;
use super::outcomes::USER_BYTES;
use crate::network::ConnectionInfo;
use crate::network::delegation::CONSOLE;
use ottla_security::sasl::oauth::JwtValidator;
use ottla_security::sasl::{Credentials, FailureReason, Mechanism, Password, ServerExchange, Step};
use ottla_types::scram::{ScramCredential, ScramMechanism};
use ottla_types::security::{AUDIT_TARGET, Principal};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The credentials of one user at one moment.
pub struct UserCredentials {
    plain: Option<Password>,
    mechanisms: Vec<ScramMechanism>,
    scram: BTreeMap<ScramMechanism, ScramCredential>,
    cluster_id: String,
}

impl UserCredentials {
    /// Bytes that change whenever a password is set or removed. They are secret.
    pub fn secrets(&self) -> impl Iterator<Item = &[u8]> {
        self.scram
            .values()
            .map(|it| &it.stored_key[..])
            .chain(self.plain.iter().map(|it| it.expose().as_bytes()))
    }
}

impl Credentials for UserCredentials {
    fn plain_password(&self, _: &str) -> Option<&Password> {
        self.plain.as_ref()
    }

    fn scram_credential(&self, _: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.scram.get(&mechanism)
    }

    fn mechanisms_for_plain(&self) -> &[ScramMechanism] {
        &self.mechanisms
    }

    fn decoy_seed(&self) -> &[u8] {
        self.cluster_id.as_bytes()
    }

    fn jwt_validator(&self) -> Option<JwtValidator> {
        None
    }
}

impl Authenticator {
    /// The credentials that the `listeners` accept. If none of them has SCRAM, both of its mechanisms count.
    pub fn credentials_of(&self, user: &str, listeners: &[&str]) -> UserCredentials {
        let configs = || listeners.iter().filter_map(|name| Some(&self.listeners.get(*name)?.config));
        let is_enabled = |scram: &ScramMechanism| {
            configs().any(|it| it.mechanisms.contains_key(&Mechanism::Scram(*scram)))
        };
        let has_scram = ScramMechanism::ALL.iter().any(is_enabled);
        let mechanisms: Vec<_> =
            ScramMechanism::ALL.into_iter().filter(|it| !has_scram || is_enabled(it)).collect();
        let image = self.image();
        let stored = |it: &ScramMechanism| Some((*it, image.as_ref()?.scram_credential(user, *it)?.clone()));
        UserCredentials {
            plain: configs().find_map(|config| config.plain_users.get(user)).cloned(),
            scram: mechanisms.iter().filter_map(stored).collect(),
            mechanisms,
            cluster_id: image.map(|image| image.cluster_id().to_owned()).unwrap_or_default(),
        }
    }

    pub async fn check_password(
        &self,
        user: &str,
        password: &Password,
        credentials: &UserCredentials,
        peer: SocketAddr,
    ) -> Result<(), FailureReason> {
        let (host, listener, mechanism) = (peer.ip(), CONSOLE, Mechanism::Plain.name());
        let Err(failure) = self.verify(user, password, credentials).await else {
            let principal = Principal::user(user);
            tracing::info!(target: AUDIT_TARGET, principal = principal.as_str(), %host, listener, mechanism, "authenticated");
            return Ok(());
        };
        if let Some(suppressed) =
            self.authorization.audit.pass_login(&ConnectionInfo::new(0, peer, CONSOLE.into()))
        {
            let (user, reason) = (&user[..user.floor_char_boundary(USER_BYTES)], failure.to_string());
            tracing::info!(target: AUDIT_TARGET, user, %host, listener, mechanism, reason, suppressed, "authentication failed");
        }
        tokio::time::sleep(self.failure_delay).await;
        Err(failure)
    }

    async fn verify(
        &self,
        user: &str,
        password: &Password,
        credentials: &UserCredentials,
    ) -> Result<(), FailureReason> {
        if Principal::user(user).is_reserved() {
            return Err(FailureReason::ReservedName);
        }
        if self.requires_current_metadata && self.may_be_stale() {
            return Err(FailureReason::StaleMetadata);
        }
        let token = format!("\0{user}\0{}", password.expose());
        let step = match ServerExchange::new(Mechanism::Plain).step(
            token.as_bytes(),
            credentials,
            self.clock.wall_ms(),
        ) {
            Step::Expensive(check) => self.run_off_thread(check).await,
            step => Some(step),
        };
        match step {
            Some(Step::Authenticated(_)) => Ok(()),
            Some(Step::Failed(failure)) => Err(failure.reason),
            _ => Err(FailureReason::Malformed),
        }
    }
}
