//! The TLS settings of listeners and of connections to other brokers.

use crate::network::delegation::{CONSOLE, SQS};
use std::collections::BTreeMap;
use std::time::Duration;

use ottla_security::tls::{ClientAuth, PrincipalMapper, REVOCATION_LISTS, TlsError, TlsSettings};
use ottla_types::broker_key;
use ottla_types::security::SecurityProtocol;

use super::{BrokerConfig, ConfigErrors, ControllerListener, ListenerSettings, RawSettings};
use crate::network::HandshakeLimits;

/// The steps by which rolling restarts move the inter-broker listener to TLS (`ottla.inter.broker.tls.mode`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InterBrokerTlsMode {
    /// Accepts TLS and plaintext, and connects in plaintext.
    Allow,
    /// Accepts TLS and plaintext, and connects with TLS.
    Prefer,
    Require,
}

#[derive(Debug, Clone)]
pub struct TlsConfig {
    /// The SSL and SASL_SSL listeners, and the console and the SQS listener with HTTPS, by name.
    pub listeners: BTreeMap<String, ListenerTlsConfig>,
    /// The controller listener with its name, if it uses TLS and this node only connects to it.
    to_controllers: Option<(String, ListenerTlsConfig)>,
    /// False if a listener is missing because of an error in its settings, so that nothing follows from its absence.
    pub(super) is_complete: bool,
    pub inter_broker_mode: InterBrokerTlsMode,
    pub handshakes: HandshakeLimits,
    pub reload_interval: Duration,
}

#[derive(Debug, Clone)]
pub struct ListenerTlsConfig {
    pub settings: TlsSettings,
    pub client_auth: ClientAuth,
    /// `None` on a SASL_SSL listener, where a certificate does not determine the principal.
    pub principals: Option<PrincipalMapper>,
}

impl TlsConfig {
    pub(super) fn parse(
        settings: &RawSettings,
        protocols: &BTreeMap<String, SecurityProtocol>,
        controller: Option<&ControllerListener>,
        errors: &mut ConfigErrors,
    ) -> Self {
        let mut is_complete = true;
        let mut parse = |(name, protocol): (&str, SecurityProtocol)| {
            let settings = protocol.uses_tls().then(|| settings.for_listener(name))?;
            let parsed = listener(&settings, name, protocol)
                .map_err(|error| settings.problem(error.key, error.reason));
            is_complete &= parsed.is_ok();
            Some((name.to_owned(), errors.note(parsed)?))
        };
        let https = https_listeners(settings, protocols).map(|name| (name, SecurityProtocol::Ssl));
        let own = protocols.iter().map(|(name, protocol)| (name.as_str(), *protocol)).chain(https);
        let listeners: BTreeMap<_, _> = own.filter_map(&mut parse).collect();
        let remote = controller
            .filter(|listener| listener.advertised.is_none() && !listeners.contains_key(&listener.name));
        Self {
            to_controllers: remote.and_then(|listener| parse((&listener.name, listener.protocol))),
            listeners,
            is_complete,
            inter_broker_mode: match settings.text("ottla.inter.broker.tls.mode") {
                "allow" => InterBrokerTlsMode::Allow,
                "prefer" => InterBrokerTlsMode::Prefer,
                _ => InterBrokerTlsMode::Require,
            },
            handshakes: HandshakeLimits {
                timeout: settings.get(broker_key!("ottla.tls.handshake.timeout.ms")),
                concurrent: settings.get(broker_key!("ottla.tls.handshakes.max")),
            },
            reload_interval: settings.get(broker_key!("ottla.tls.reload.interval.ms")),
        }
    }

    /// All listeners whose stores this node needs, each with its name.
    pub fn uses(&self) -> impl Iterator<Item = (&str, &ListenerTlsConfig)> {
        let remote = self.to_controllers.iter().map(|(name, config)| (name, config));
        self.listeners.iter().chain(remote).map(|(name, config)| (name.as_str(), config))
    }
}

impl BrokerConfig {
    /// True if this node connects to the listener of this name on other nodes.
    pub fn connects_to(&self, listener: &str) -> bool {
        let is_remote = self.tls.to_controllers.as_ref().is_some_and(|(name, _)| name == listener);
        is_remote || (self.serves_peers(listener) && self.endpoint(listener).is_some())
    }

    pub fn tls_mode_of(&self, listener: &str) -> InterBrokerTlsMode {
        if listener == self.inter_broker_listener {
            self.tls.inter_broker_mode
        } else {
            InterBrokerTlsMode::Require
        }
    }

    /// Those of [`TlsConfig::uses`] that verify the certificates of clients or of other nodes.
    pub(super) fn verifying_uses(&self) -> impl Iterator<Item = (&str, &ListenerTlsConfig)> {
        self.tls
            .uses()
            .filter(|(name, config)| config.client_auth != ClientAuth::None || self.connects_to(name))
    }
}

/// The names of the listeners for HTTP that use TLS.
pub(super) fn https_listeners<'a>(
    settings: &RawSettings,
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let console = settings.get::<bool>(broker_key!("ottla.console.tls")).then_some(CONSOLE);
    console.into_iter().chain(super::sqs::uses_tls(settings, protocols).then_some(SQS))
}

fn listener(
    settings: &ListenerSettings<'_>,
    name: &str,
    protocol: SecurityProtocol,
) -> Result<ListenerTlsConfig, TlsError> {
    const BUILDER: &str = "principal.builder.class";
    if !settings.get::<String>(broker_key!(BUILDER)).ends_with(".DefaultKafkaPrincipalBuilder") {
        let reason = "Java classes cannot be loaded; use ssl.principal.mapping.rules".to_owned();
        return Err(TlsError { key: BUILDER, reason });
    }
    let rules: String = settings.get(broker_key!("ssl.principal.mapping.rules"));
    let principals = PrincipalMapper::parse(&rules)?;
    // KIP-684: a SASL_SSL listener asks for certificates only if the setting has its prefix. So do those for HTTP.
    let key = broker_key!("ssl.client.auth");
    let client_auth: Option<String> = if protocol.uses_sasl() || [CONSOLE, SQS].contains(&name) {
        settings.get_prefixed(key)
    } else {
        Some(settings.get(key))
    };
    Ok(ListenerTlsConfig {
        settings: TlsSettings::parse(&|key| settings.explicit_value(key).map(str::to_owned))?
            .with_revocation_lists(settings.explicit_value(REVOCATION_LISTS))?,
        client_auth: match client_auth.as_deref() {
            Some("required") => ClientAuth::Required,
            Some("requested") => ClientAuth::Requested,
            _ => ClientAuth::None,
        },
        principals: (!protocol.uses_sasl()).then_some(principals),
    })
}
