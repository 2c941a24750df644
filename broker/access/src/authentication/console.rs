//! Verifies the passwords of the console's users, with the delays and audit lines of a SASL login.

use super::Authenticator;
use super::listener::ListenerCredentials;
use super::outcomes::USER_BYTES;
use ottla_node::config::ConsoleLogins;
use ottla_node::network::ConnectionInfo;
use ottla_node::network::delegation::CONSOLE;
use ottla_security::sasl::oauth::JwtValidator;
use ottla_security::sasl::{Credentials, FailureReason, Mechanism, Password, ServerExchange, Step};
use ottla_types::scram::{ScramCredential, ScramMechanism};
use ottla_types::security::{AUDIT_TARGET, Principal};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The credentials of one user at one moment.
pub struct UserCredentials {
    /// The user's passwords on the PLAIN listeners, without duplicates.
    plain: Vec<Password>,
    scram: BTreeMap<ScramMechanism, ScramCredential>,
    /// A password is right if it matches all stored credentials of one of these lists.
    alternatives: BTreeSet<Vec<ScramMechanism>>,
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

    /// The ways in which a password can be right, with the cheap ones first.
    fn checks(&self) -> impl Iterator<Item = Check<'_>> {
        let plain = self.plain.iter().map(|password| Check { user: self, plain: Some(password), scram: &[] });
        plain.chain(self.alternatives.iter().map(|scram| Check { user: self, plain: None, scram }))
    }
}

/// The part of a user's credentials that one PLAIN exchange verifies.
struct Check<'a> {
    user: &'a UserCredentials,
    plain: Option<&'a Password>,
    scram: &'a [ScramMechanism],
}

impl Credentials for Check<'_> {
    fn plain_password(&self, _: &str) -> Option<&Password> {
        self.plain
    }

    fn scram_credential(&self, _: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.user.scram.get(&mechanism)
    }

    fn mechanisms_for_plain(&self) -> &[ScramMechanism] {
        self.scram
    }

    fn decoy_seed(&self) -> &[u8] {
        self.user.cluster_id.as_bytes()
    }

    fn jwt_validator(&self) -> Option<JwtValidator> {
        None
    }
}

impl Authenticator {
    /// The user's credentials of the kinds that `logins` accepts.
    pub fn credentials_of(&self, user: &str, logins: &ConsoleLogins) -> UserCredentials {
        let mut plain = Vec::new();
        for name in &logins.plain_listeners {
            let listener = ListenerCredentials::new(&self.listeners[name], None);
            if let Some(password) = listener.plain_password(user)
                && !plain.contains(password)
            {
                plain.push(password.clone());
            }
        }
        let image = self.image();
        let stored = |it: &ScramMechanism| Some((*it, image.as_ref()?.scram_credential(user, *it)?.clone()));
        UserCredentials {
            plain,
            scram: logins.scram.iter().flatten().filter_map(stored).collect(),
            alternatives: logins.scram.clone(),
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
        let mut failure = FailureReason::UnknownUser;
        for check in credentials.checks() {
            match self.exchange(&token, &check).await {
                Ok(()) => return Ok(()),
                // Another check may know the user, and its reason is more useful.
                Err(FailureReason::UnknownUser) => {}
                Err(reason) => failure = reason,
            }
        }
        Err(failure)
    }

    async fn exchange(&self, token: &str, check: &Check<'_>) -> Result<(), FailureReason> {
        let first = ServerExchange::new(Mechanism::Plain).step(token.as_bytes(), check, self.clock.wall_ms());
        let step = match first {
            Step::Expensive(work) => self.run_off_thread(work).await,
            step => Some(step),
        };
        match step {
            Some(Step::Authenticated(_)) => Ok(()),
            Some(Step::Failed(failure)) => Err(failure.reason),
            _ => Err(FailureReason::Malformed),
        }
    }
}
