//! The settings of the web console, and the rules for who may use it.

use super::broker::http_endpoint;
use super::console_logins::{ConsoleLogins, Exposure};
use super::{BrokerConfig, ConfigError, Endpoint, NodeRole, Origin, SchemaConfig};
use ottla_types::broker_key;
use std::net::IpAddr;

const LISTENER: &str = "ottla.console.listener";
const HOSTS: &str = "ottla.console.hosts";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsoleConfig {
    pub endpoint: Endpoint,
    /// False if the address is only a default, which yields to other programs.
    pub is_explicit: bool,
    pub uses_tls: bool,
    pub needs_login: bool,
    pub logins: ConsoleLogins,
    pub is_read_only: bool,
    /// The accepted host names besides localhost, in lower case and without a port.
    pub hosts: Vec<String>,
    pub schemas: SchemaConfig,
}

impl ConsoleConfig {
    /// Returns `None` if this node has no console.
    pub(super) fn parse(broker: &BrokerConfig) -> Result<Option<Self>, ConfigError> {
        let settings = &broker.settings;
        let endpoint = http_endpoint(settings, LISTENER)?.filter(|_| broker.role() != NodeRole::Controller);
        let Some(endpoint) = endpoint else { return Ok(None) };
        let mut hosts = settings.list(HOSTS);
        if let Some(invalid) = hosts.iter().find(|host| !is_host(host)) {
            return Err(settings
                .problem(HOSTS, format!("{invalid:?} is not a host name without scheme, port or wildcard")));
        }
        let (uses_tls, is_open): (bool, bool) =
            (settings.get(broker_key!("ottla.console.tls")), settings.get(broker_key!("ottla.console.open")));
        if !(is_loopback(&endpoint.host) || uses_tls || is_open) {
            let reason = "reaches beyond localhost, so it needs ottla.console.tls=true, or ottla.console.open=true to do without";
            return Err(settings.problem(LISTENER, reason));
        }
        // A further host name on localhost is that of a proxy.
        let is_local = hosts.iter().chain([&endpoint.host.as_str()]).all(|host| is_loopback(host));
        hosts.extend(broker.advertised_listeners.iter().chain([&endpoint]).map(|at| at.host.as_str()));
        let is_explicit = *settings.origin(LISTENER) != Origin::Default;
        let exposure = match (is_local, is_explicit) {
            (false, _) => Exposure::Published,
            (true, true) => Exposure::Local,
            (true, false) => Exposure::Default,
        };
        Ok(Some(Self {
            hosts: hosts.into_iter().filter(|host| !host.is_empty()).map(str::to_ascii_lowercase).collect(),
            schemas: SchemaConfig::parse(settings)?,
            endpoint,
            is_explicit,
            uses_tls,
            needs_login: is_secured(broker) || !(is_local || is_open),
            logins: ConsoleLogins::parse(broker, exposure)?,
            is_read_only: settings.get(broker_key!("ottla.console.read.only")),
        }))
    }

    pub(super) fn warning(&self) -> Option<String> {
        let risk = match (self.needs_login, self.uses_tls) {
            (false, _) => "admits everyone who reaches it",
            (true, false) => "receives passwords unencrypted",
            (true, true) => return None,
        };
        (!is_loopback(&self.endpoint.host)).then(|| {
            format!("the console at {} {risk}, because ottla.console.open is set", self.endpoint.address())
        })
    }
}

impl BrokerConfig {
    /// The names of the advertised listeners, without the inter-broker one if there are others.
    pub fn client_listeners(&self) -> Vec<&str> {
        let names = self.advertised_listeners.iter().map(|at| at.name.as_str());
        names
            .filter(|name| self.advertised_listeners.len() == 1 || *name != self.inter_broker_listener)
            .collect()
    }
}

/// A listener that also admits plaintext asks only the other brokers for a certificate.
pub(super) fn is_secured(broker: &BrokerConfig) -> bool {
    let has_login = |name: &str| {
        broker.sasl.listeners.contains_key(name)
            || broker.authenticates(name)
                && broker.tls_mode_of(name) == super::tls::InterBrokerTlsMode::Require
    };
    broker.authorizer.is_some() || broker.client_listeners().into_iter().any(has_login)
}

fn is_host(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok() || host.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerConfig, Sources};

    fn needs_login(flags: &[&str]) -> Result<bool, String> {
        let sources =
            Sources { flags: flags.iter().map(ToString::to_string).collect(), ..Sources::default() };
        BrokerConfig::load(&sources)
            .map(|it| it.console.unwrap().needs_login)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn only_an_open_cluster_does_without_a_login() {
        let (wide, open) = ("ottla.console.listener=:9480", "ottla.console.open=true");
        let acls = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        assert_eq!(needs_login(&[]), Ok(false));
        assert_eq!(needs_login(&[wide, open]), Ok(false));
        assert_eq!(needs_login(&[acls]), Ok(true));
        assert_eq!(needs_login(&[acls, wide, open]), Ok(true));
        assert_eq!(needs_login(&["ottla.console.hosts=proxy.example"]), Ok(true));
        assert_eq!(
            needs_login(&["listeners=SASL_PLAINTEXT://:9092", "sasl.enabled.mechanisms=SCRAM-SHA-512"]),
            Ok(true)
        );
        assert!(needs_login(&[wide]).unwrap_err().contains("beyond localhost"));
        assert!(
            needs_login(&["ottla.console.hosts=https://a.example"]).unwrap_err().contains("without scheme")
        );
    }
}
