//! Refuses a configuration that asks for a protection which would not be in force.

use super::listener_settings::is_console_mechanisms;
use super::listener_settings::{has_ignored_prefix, is_same_name};
use super::{BrokerConfig, ConfigErrors, JwksEndpoint, NodeRole};
use crate::network::delegation::{CONSOLE, SQS};
use ottla_http::Proxy;
use ottla_security::tls::REVOCATION_LISTS;
use ottla_types::security::SecurityProtocol;
use ottla_types::settings::Effect;
use ottla_types::settings::broker::lookup_prefixed;

/// The settings without which a broker admits more than its administrator intends.
const RESTRICTIONS: [&str; 17] = [
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "connections.max.reauth.ms",
    "controller.listener.names",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    REVOCATION_LISTS,
    "sasl.enabled.mechanisms",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "security.inter.broker.protocol",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.principal.mapping.rules",
    "super.users",
];

/// Java classes that enforce a policy of their own.
const PLUGINS: [&str; 4] = [
    "alter.config.policy.class.name",
    "create.topic.policy.class.name",
    "principal.builder.class",
    "security.providers",
];

/// True for an unknown key that misspells a restriction or its listener prefix, or that abbreviates it.
pub(super) fn resembles_restriction(key: &str) -> bool {
    const STEMS: [&str; 8] = [
        "allow.everyone",
        "authoris",
        "authoriz",
        "ssl.client.auth",
        "super.user",
        "tls.client.auth",
        "ssl.crl",
        "tls.crl",
    ];
    let after_prefix =
        key.match_indices('.').map(|(at, _)| &key[at + 1..]).filter(|_| key.starts_with("list"));
    after_prefix.chain([key]).any(|name| {
        STEMS.iter().any(|stem| name.starts_with(stem))
            || super::keys::suggest(name).is_some_and(is_restriction)
    })
}

fn is_restriction(key: &str) -> bool {
    RESTRICTIONS.contains(&key)
}

/// Splits a key into its listener and mechanism, if it has them, and the name of the setting.
fn split(key: &str) -> (Option<&str>, &str) {
    lookup_prefixed(key).map_or((None, key), |(scope, setting)| (Some(scope), setting.key))
}

impl BrokerConfig {
    /// The listeners that are named in `controller.listener.names`.
    pub fn controller_listeners(&self) -> impl Iterator<Item = &str> {
        let names = self.listeners.iter().map(|listener| listener.name.as_str());
        names.filter(|name| self.advertised_listeners.iter().all(|advertised| advertised.name != *name))
    }

    /// The TLS and SASL settings that no listener uses, each with the reason.
    pub(super) fn idle_security_settings(&self) -> impl Iterator<Item = (&str, &'static str)> {
        self.settings.explicit().filter_map(|(key, ..)| Some((key, self.why_idle(key)?)))
    }

    pub(super) fn check_protections(&self, errors: &mut ConfigErrors) {
        for (key, value, _) in self.settings.explicit().filter(|(_, value, _)| !value.is_empty()) {
            if let Some(reason) = self.refusal(key, value) {
                errors.push(self.settings.problem(key, reason));
            }
        }
    }

    fn refusal(&self, key: &str, value: &str) -> Option<&'static str> {
        let (scope, name) = split(key);
        let setting = super::keys::lookup(key)?;
        let has_mechanism =
            scope.is_some_and(|scope| self.listener_of(scope).is_some_and(|it| it.len() < scope.len()));
        let limits_connections =
            ["max.connections", "connection"].iter().any(|start| name.starts_with(start));
        match name {
            _ if has_ignored_prefix(key) && (is_restriction(name) || limits_connections) => {
                Some("applies only to the whole broker; remove the prefix")
            }
            "sasl.enabled.mechanisms" | "sasl.server.max.receive.size" | "max.connection.creation.rate"
                if has_mechanism =>
            {
                Some("applies to the whole listener; remove the mechanism from the prefix")
            }
            _ if PLUGINS.contains(&name) && setting.default != Some(value) => {
                Some("Ottla cannot load Java classes; remove the setting")
            }
            REVOCATION_LISTS if self.tls.is_complete && !self.verifies_certificates(scope) => {
                Some("no listener that it applies to verifies certificates; see ssl.client.auth")
            }
            "ssl.client.auth" if value == "none" => None,
            "ssl.client.auth" | "sasl.enabled.mechanisms" | "sasl.jaas.config" | "ottla.sasl.jaas.file" => {
                // A dedicated controller often shares the settings of the brokers' listeners.
                self.why_idle(key).filter(|_| scope.is_some() || self.role() != NodeRole::Controller)
            }
            "allow.everyone.if.no.acl.found"
                if value.eq_ignore_ascii_case("false") && self.authorizer.is_none() =>
            {
                Some("every request would be allowed, because authorizer.class.name is not set")
            }
            "controller.listener.names" if self.is_quorum_weaker_than_asked() => Some(
                "the metadata quorum uses the inter-broker listener, which lacks the security of this one",
            ),
            _ => None,
        }
    }

    /// The listeners that this node lacks count as verifying, because nodes often share their settings.
    fn verifies_certificates(&self, scope: Option<&str>) -> bool {
        let is_of_other_nodes = match scope {
            Some(scope) => self.listener_of(scope).is_none() && ![CONSOLE, SQS].contains(&scope),
            None => self.role() == NodeRole::Controller,
        };
        is_of_other_nodes
            || self.verifying_uses().any(|(name, _)| scope.is_none_or(|scope| is_same_name(scope, name)))
    }

    /// The longest name of a listener with which `scope` begins.
    pub(super) fn listener_of(&self, scope: &str) -> Option<&str> {
        let begins_scope = |name: &&str| {
            let parts = scope.split_at_checked(name.len());
            parts.is_some_and(|(start, rest)| {
                is_same_name(start, name) && (rest.is_empty() || rest.starts_with('.'))
            })
        };
        self.listener_protocols.keys().map(String::as_str).filter(begins_scope).max_by_key(|name| name.len())
    }

    fn why_idle(&self, key: &str) -> Option<&'static str> {
        let (scope, name) = split(key);
        super::keys::lookup(key).filter(|setting| setting.effect == Effect::Applied)?;
        let connects_with =
            self.controller_listener.as_ref().map(|it| it.protocol).filter(|_| !is_restriction(name));
        let https = |name| self.tls.listeners.contains_key(name).then_some(SecurityProtocol::Ssl);
        let protocols = match scope {
            _ if is_console_mechanisms(key) && self.listener_of(CONSOLE).is_none() => return None,
            Some(scope @ (CONSOLE | SQS)) if self.listener_of(scope).is_none() => vec![https(scope)?],
            Some(scope) => vec![self.protocol_of(self.listener_of(scope)?)],
            None => self
                .listener_protocols
                .values()
                .copied()
                .chain(connects_with)
                .chain(https(CONSOLE).or(https(SQS)).filter(|_| name != "ssl.client.auth"))
                .collect(),
        };
        let is_sasl =
            ["sasl.", "ottla.sasl.", "connections.max.reauth.ms"].iter().any(|start| name.starts_with(start));
        if name.starts_with("ssl.") && !protocols.iter().any(|protocol| protocol.uses_tls()) {
            Some("no listener that it applies to uses TLS; see listeners and listener.security.protocol.map")
        } else if is_sasl && !protocols.iter().any(|protocol| protocol.uses_sasl()) {
            Some("no listener that it applies to uses SASL; see listeners and listener.security.protocol.map")
        } else if name.starts_with("ottla.oauthbearer.jwks.proxy.") && !self.has_jwks_proxy() {
            Some("no listener fetches the keys of an https: JWKS endpoint through a proxy")
        } else {
            None
        }
    }

    fn has_jwks_proxy(&self) -> bool {
        let mut providers = self.sasl.listeners.values().flat_map(|listener| &listener.oauth);
        providers.any(|provider| matches!(&provider.endpoint, JwksEndpoint::Https { proxy, .. } if matches!(**proxy, Proxy::At { .. })))
    }

    fn is_quorum_weaker_than_asked(&self) -> bool {
        if self.controller_listener.is_some() {
            return false;
        }
        let used = self.protocol_of(&self.inter_broker_listener);
        let is_stronger = |asked: SecurityProtocol| {
            (asked.uses_tls() && !used.uses_tls())
                || (asked.uses_sasl() && used == SecurityProtocol::Plaintext)
        };
        self.quorum.names_other_than(self.node_id)
            && self.controller_listeners().any(|name| is_stronger(self.protocol_of(name)))
    }
}
