//! The credentials against which one listener verifies clients.

use super::jwks::Jwks;
use super::outcomes::AttemptCounters;
use crate::config::{BrokerConfig, SaslListenerConfig};
use crate::process::clock::Clock;
use ottla_core::metadata::Image;
use ottla_security::sasl::oauth::JwtValidator;
use ottla_security::sasl::{Credentials, Login, Mechanism, Password, scram};
use ottla_types::scram::{ScramCredential, ScramMechanism};
use std::io;
use std::sync::Arc;

pub(super) struct SaslListener {
    pub name: String,
    pub config: Arc<SaslListenerConfig>,
    /// True for the inter-broker listener of a cluster, which must authenticate while the broker starts.
    pub serves_brokers: bool,
    pub jwks: Option<Arc<Jwks>>,
    pub outcomes: AttemptCounters,
    /// This broker's own login, with which brokers authenticate before any credential is stored.
    own_login: Option<Login>,
    own_credential: Option<ScramCredential>,
}

impl SaslListener {
    pub fn new(broker: &BrokerConfig, name: &str, clock: Clock) -> io::Result<Self> {
        let config = broker.sasl.listeners[name].clone();
        let own_login =
            broker.sasl.inter_broker_login.clone().filter(|_| name == broker.inter_broker_listener);
        let own_credential = own_login.as_ref().and_then(|login| match login.mechanism {
            Mechanism::Scram(mechanism) => Some(scram::credential(mechanism, &login.password)),
            _ => None,
        });
        Ok(Self {
            name: name.to_owned(),
            serves_brokers: broker.net.inter_broker_listener.as_deref() == Some(name),
            jwks: config.oauth.clone().map(|oauth| Jwks::new(name, oauth, clock)).transpose()?,
            outcomes: AttemptCounters::new(config.mechanisms.keys().copied()),
            config,
            own_login,
            own_credential,
        })
    }

    fn own_login(&self, user: &str, mechanism: Mechanism) -> Option<&Login> {
        self.own_login.as_ref().filter(|login| login.mechanism == mechanism && login.user == user)
    }
}

/// A listener's credentials together with those in one metadata image.
pub(super) struct ListenerCredentials<'a> {
    pub listener: &'a SaslListener,
    pub image: Option<Arc<Image>>,
}

impl Credentials for ListenerCredentials<'_> {
    fn plain_password(&self, user: &str) -> Option<&Password> {
        let own = || Some(&self.listener.own_login(user, Mechanism::Plain)?.password);
        self.listener.config.plain_users.get(user).or_else(own)
    }

    /// A stored credential takes precedence, so that changing the password revokes the configured one.
    fn scram_credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        let stored = self.image.as_ref().and_then(|image| image.scram_credential(user, mechanism));
        let own = self.listener.own_login(user, Mechanism::Scram(mechanism));
        stored.or(own.and(self.listener.own_credential.as_ref()))
    }

    fn decoy_seed(&self) -> &[u8] {
        self.image.as_ref().map_or("", |image| image.cluster_id()).as_bytes()
    }

    fn jwt_validator(&self) -> Option<JwtValidator> {
        self.listener.jwks.as_deref().map(Jwks::validator)
    }
}
