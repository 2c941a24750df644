//! The credentials against which one listener verifies clients.

use super::jwks::Jwks;
use super::outcomes::AttemptCounters;
use ottla_metadata::Image;
use ottla_node::config::{BrokerConfig, SaslListenerConfig};
use ottla_node::network::login_state::StoredCredentials;
use ottla_node::process::clock::Clock;
use ottla_security::sasl::oauth::JwtValidator;
use ottla_security::sasl::{Credentials, Login, Mechanism, Password, scram};
use ottla_types::scram::{ScramCredential, ScramMechanism};
use std::io;
use std::sync::Arc;

pub(super) struct SaslListener {
    pub name: String,
    pub config: Arc<SaslListenerConfig>,
    /// True for a listener to which other nodes connect, which must authenticate while the broker starts.
    serves_brokers: bool,
    /// The users that other brokers log in as; empty unless the listener serves brokers.
    broker_users: Vec<String>,
    pub jwks: Option<Arc<Jwks>>,
    pub outcomes: AttemptCounters,
    /// This broker's own login, with which brokers authenticate before any credential is stored.
    own_login: Option<Login>,
    own_credential: Option<ScramCredential>,
}

impl SaslListener {
    pub fn new(broker: &BrokerConfig, name: &str, clock: Clock) -> io::Result<Self> {
        let config = broker.sasl.listeners[name].clone();
        let own_login = broker.login_for(name).cloned();
        let own_credential = own_login.as_ref().and_then(|login| match login.mechanism {
            Mechanism::Scram(mechanism) => Some(scram::credential(mechanism, &login.password)),
            _ => None,
        });
        let serves_brokers = broker.serves_peers(name);
        let broker_users = own_login.iter().map(|login| &login.user).chain(&broker.sasl.inter_broker_users);
        Ok(Self {
            serves_brokers,
            name: name.to_owned(),
            broker_users: broker_users.filter(|_| serves_brokers).cloned().collect(),
            jwks: config.oauth.clone().map(|oauth| Jwks::new(name, oauth, clock)).transpose()?,
            outcomes: AttemptCounters::new(config.mechanisms.keys().copied()),
            config,
            own_login,
            own_credential,
        })
    }

    pub fn is_broker(&self, user: &str) -> bool {
        self.broker_users.iter().any(|known| known == user)
    }

    /// Whether the login may be another broker's, which cannot wait for the metadata that depends on it.
    pub fn admits_early(&self, user: &str, mechanism: Mechanism) -> bool {
        self.is_broker(user) || (self.serves_brokers && self.is_configured(user, mechanism))
    }

    /// Whether the user has a password that does not depend on the metadata.
    pub fn is_configured(&self, user: &str, mechanism: Mechanism) -> bool {
        mechanism == Mechanism::Plain && self.config.plain_users.contains_key(user)
    }

    fn own_login(&self, user: &str, mechanism: Mechanism) -> Option<&Login> {
        self.own_login.as_ref().filter(|login| login.mechanism == mechanism && login.user == user)
    }
}

/// A listener's credentials together with those in one metadata image.
pub(super) struct ListenerCredentials<'a> {
    listener: &'a SaslListener,
    image: Option<Arc<Image>>,
    validator: Option<JwtValidator>,
}

impl<'a> ListenerCredentials<'a> {
    pub fn new(listener: &'a SaslListener, image: Option<Arc<Image>>) -> Self {
        Self { listener, image, validator: listener.jwks.as_deref().and_then(Jwks::validator) }
    }

    /// The stored credentials on which a login may have depended.
    pub fn stored(&self, user: &str, mechanism: Mechanism) -> StoredCredentials {
        StoredCredentials::of(user, self.image.as_deref().filter(|_| mechanism != Mechanism::OAuthBearer))
    }

    /// Whether a login that these credentials accepted would also pass with the `later` ones.
    pub fn agree_with(&self, later: &Self, user: &str, mechanism: Mechanism) -> bool {
        let [keys, later_keys] =
            [self, later].map(|it| it.validator.as_ref().map(|validator| &validator.keys));
        let stored = self.stored(user, mechanism);
        (mechanism != Mechanism::OAuthBearer || keys == later_keys)
            && (!stored.exist() || stored == later.stored(user, mechanism))
    }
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

    fn mechanisms_for_plain(&self) -> &[ScramMechanism] {
        &self.listener.config.mechanisms_for_plain
    }

    fn decoy_seed(&self) -> &[u8] {
        self.image.as_ref().map_or("", |image| image.cluster_id()).as_bytes()
    }

    fn jwt_validator(&self) -> Option<JwtValidator> {
        self.validator.clone()
    }
}
