//! Decides which passwords and certificates the console accepts.
//!
//! The console accepts a password only if a listener would accept it alone, or if the administrator has asked for
//! more. Otherwise it would admit a user without the certificate that the listeners require, or with a password that
//! is still stored after the cluster has moved to certificates or tokens.

use super::{BrokerConfig, ConfigError};
use crate::network::delegation::CONSOLE;
use ottla_security::sasl::Mechanism;
use ottla_security::tls::ClientAuth;
use ottla_types::broker_key;
use ottla_types::scram::ScramMechanism;
use std::collections::BTreeSet;

const MECHANISMS: &str = "sasl.enabled.mechanisms";
/// Names the SCRAM mechanisms whose stored passwords the console accepts, besides those that a listener accepts.
pub const CONSOLE_MECHANISMS: &str = "listener.name.console.sasl.enabled.mechanisms";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsoleLogins {
    /// The listeners whose configured PLAIN users can log in.
    pub plain_listeners: Vec<String>,
    /// A password is right if, for one of these lists, it matches all credentials that its user has of them.
    pub scram: BTreeSet<Vec<ScramMechanism>>,
    /// Whether the console asks browsers for a certificate.
    pub accepts_certificates: bool,
    /// Whether a listener for clients asks for a certificate.
    pub clients_have_certificates: bool,
}

/// How far the administrator has configured the console's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exposure {
    Default,
    /// The address is set, and only this machine reaches it.
    Local,
    /// Other machines reach the console, directly or through a proxy.
    Published,
}

impl ConsoleLogins {
    pub(super) fn parse(broker: &BrokerConfig, exposure: Exposure) -> Result<Self, ConfigError> {
        let asks_for_certificate = |name: &str| client_auth(broker, name) != ClientAuth::None;
        let mut logins = Self {
            accepts_certificates: asks_for_certificate(CONSOLE),
            clients_have_certificates: broker.client_listeners().into_iter().any(asks_for_certificate),
            ..Self::default()
        };
        for listener in &broker.advertised_listeners {
            logins.add_passwords_of(broker, &listener.name);
        }
        match own_mechanisms(broker)? {
            Some(mechanisms) => logins.scram.extend(mechanisms.into_iter().map(|it| vec![it])),
            None if has_own_users(broker, exposure) && logins.scram.is_empty() => {
                logins.scram.insert(ScramMechanism::ALL.to_vec());
            }
            None => {}
        }
        Ok(logins)
    }

    pub fn accepts_passwords(&self) -> bool {
        !self.plain_listeners.is_empty() || !self.scram.is_empty()
    }

    fn add_passwords_of(&mut self, broker: &BrokerConfig, name: &str) {
        let Some(listener) = broker.sasl.listeners.get(name) else { return };
        if client_auth(broker, name) == ClientAuth::Required {
            return;
        }
        for mechanism in listener.mechanisms.keys() {
            match mechanism {
                Mechanism::Scram(scram) => {
                    self.scram.insert(vec![*scram]);
                }
                Mechanism::Plain => {
                    self.plain_listeners.push(name.to_owned());
                    if !listener.mechanisms_for_plain.is_empty() {
                        self.scram.insert(listener.mechanisms_for_plain.clone());
                    }
                }
                Mechanism::OAuthBearer => {}
            }
        }
    }
}

fn client_auth(broker: &BrokerConfig, listener: &str) -> ClientAuth {
    broker.tls.listeners.get(listener).map_or(ClientAuth::None, |it| it.client_auth)
}

/// Whether the console's settings imply that the stored passwords are meant for it.
///
/// That holds only if no listener has SCRAM, whose rules would otherwise apply to those passwords, and if the console
/// has no certificates to identify its users.
fn has_own_users(broker: &BrokerConfig, exposure: Exposure) -> bool {
    let names = || broker.advertised_listeners.iter().map(|at| at.name.as_str());
    let uses_stored_passwords = names().filter_map(|name| broker.sasl.listeners.get(name)).any(|listener| {
        listener.mechanisms.keys().any(|mechanism| match mechanism {
            Mechanism::Scram(_) => true,
            Mechanism::Plain => !listener.mechanisms_for_plain.is_empty(),
            Mechanism::OAuthBearer => false,
        })
    });
    if uses_stored_passwords || client_auth(broker, CONSOLE) != ClientAuth::None {
        return false;
    }
    match exposure {
        Exposure::Default => false,
        // The choice of a port must not weaken the login of a listener.
        Exposure::Local => !names().any(|name| broker.authenticates(name)),
        Exposure::Published => true,
    }
}

/// The value of [`CONSOLE_MECHANISMS`], unless that prefix belongs to a listener of the same name.
fn own_mechanisms(broker: &BrokerConfig) -> Result<Option<Vec<ScramMechanism>>, ConfigError> {
    if broker.listener_of(CONSOLE).is_some() {
        return Ok(None);
    }
    let settings = broker.settings.for_listener(CONSOLE);
    let Some(names) = settings.get_prefixed::<Vec<String>>(broker_key!(MECHANISMS)) else { return Ok(None) };
    let parse = |name: &String| match name.to_ascii_uppercase().parse() {
        Ok(Mechanism::Scram(mechanism)) => Ok(mechanism),
        _ => Err(settings.problem(
            MECHANISMS,
            format!("{name} is not one of the console's: SCRAM-SHA-256, SCRAM-SHA-512"),
        )),
    };
    names.iter().map(parse).collect::<Result<_, _>>().map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Sources;
    use ScramMechanism::{Sha256, Sha512};

    const SASL: &str = "listeners=SASL_PLAINTEXT://:9092";
    const PUBLISHED: [&str; 2] = ["ottla.console.listener=:9480", "ottla.console.open=true"];
    const OTHER_PORT: &str = "ottla.console.listener=127.0.0.1:9000";

    fn logins(flags: &[&str]) -> Result<ConsoleLogins, String> {
        let sources =
            Sources { flags: flags.iter().map(ToString::to_string).collect(), ..Sources::default() };
        BrokerConfig::load(&sources).map(|it| it.console.unwrap().logins).map_err(|error| error.to_string())
    }

    fn scram(flags: &[&str]) -> Vec<Vec<ScramMechanism>> {
        logins(flags).unwrap().scram.into_iter().collect()
    }

    #[test]
    fn only_the_mechanisms_of_a_listener_count() {
        let only_512 = "sasl.enabled.mechanisms=SCRAM-SHA-512";
        assert_eq!(scram(&[SASL, only_512]), [[Sha512]]);
        assert_eq!(scram(&[SASL, only_512, PUBLISHED[0], PUBLISHED[1]]), [[Sha512]]);
        assert_eq!(
            scram(&[SASL, "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512"]),
            [[Sha256], [Sha512]]
        );
    }

    #[test]
    fn a_plain_listener_brings_the_stored_passwords_only_if_it_accepts_them() {
        let plain = "sasl.enabled.mechanisms=PLAIN";
        assert!(scram(&[SASL, plain, "ottla.sasl.plain.scram.users=false", OTHER_PORT]).is_empty());
        assert_eq!(scram(&[SASL, plain, "ottla.sasl.plain.scram.users=true"]), [[Sha256, Sha512]]);
        assert_eq!(logins(&[SASL, plain]).unwrap().plain_listeners, ["SASL_PLAINTEXT"]);
    }

    #[test]
    fn without_a_listener_for_them_the_stored_passwords_need_a_configured_console() {
        assert!(!logins(&[]).unwrap().accepts_passwords());
        assert_eq!(scram(&[OTHER_PORT]), [[Sha256, Sha512]]);
        assert_eq!(scram(&PUBLISHED), [[Sha256, Sha512]]);
    }

    #[test]
    fn the_consoles_own_mechanisms_replace_the_implied_ones() {
        let own = |value: &str| format!("{CONSOLE_MECHANISMS}={value}");
        assert_eq!(scram(&[&own("scram-sha-256")]), [[Sha256]]);
        assert!(scram(&[&own(""), PUBLISHED[0], PUBLISHED[1]]).is_empty());
        assert!(logins(&[&own("PLAIN")]).unwrap_err().contains("PLAIN is not one of the console's"));
    }

    #[test]
    fn other_security_settings_of_a_console_without_tls_are_refused() {
        let own = format!("{CONSOLE_MECHANISMS}=SCRAM-SHA-512");
        let error = logins(&[&own, "listener.name.console.ssl.client.auth=required"]).unwrap_err();
        assert!(error.contains("no listener is named CONSOLE"), "{error}");
    }
}
