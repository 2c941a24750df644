//! The contents of a User's Secret: single values, and complete settings for Java and librdkafka clients.

use super::status::{Reason, UserState};
use super::{UsersView, access_key};
use crate::certificates::CA_CERTIFICATE;
use crate::cluster::{AuthenticationType, Cluster, ListenerStatus};
use crate::config::{self, Properties};
use crate::user::{Method, User};
use ottla_security::certificates::IssuedCertificate;
use ottla_security::sasl::{Login, Mechanism, Password};
use ottla_types::scram::ScramMechanism;
use ottla_types::security::SecurityProtocol;
use std::collections::BTreeMap;

pub(super) const USER_NAME: &str = "username";
pub(super) const PASSWORD: &str = "password";
pub(super) const JAAS_CONFIG: &str = "sasl.jaas.config";
pub(super) const CERTIFICATE: &str = "user.crt";
pub(super) const PRIVATE_KEY: &str = "user.key";
const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
const SECURITY_PROTOCOL: &str = "security.protocol";
const SASL_MECHANISM: &str = "sasl.mechanism";

/// The directory at which the librdkafka settings expect the Secret, since their format cannot hold a PEM file.
const MOUNT_PATH: &str = "/etc/ottla-user";

pub(super) enum Credential {
    Password(ScramMechanism, Password),
    Certificate(IssuedCertificate),
    /// The user has a token or a certificate that the operator does not know.
    External,
}

pub(super) type Values = BTreeMap<&'static str, String>;

/// The listener that the Secret describes. A User without authentication does not need one, nor does a
/// password for the console or a User with an access key.
pub(super) fn listener<'a>(
    user: &User,
    cluster: &'a Cluster,
) -> Result<Option<&'a ListenerStatus>, UserState> {
    let accepted: &[_] = match user.method() {
        Some(Method::ScramSha256 | Method::ScramSha512) => {
            &[AuthenticationType::Scram, AuthenticationType::Plain]
        }
        Some(Method::Tls | Method::TlsExternal) => &[AuthenticationType::Tls],
        None => &[AuthenticationType::OAuth],
    };
    let wanted = user.spec.listener.as_ref();
    let listeners = cluster.status.iter().flat_map(|status| &status.listeners);
    let found = listeners
        .filter(|it| accepted.contains(&it.authentication) && wanted.is_none_or(|name| *name == it.name))
        .filter(|it| user.method() != Some(Method::Tls) || trusts_clients_ca(cluster, &it.name))
        // An external certificate is more likely to stem from a listener's own CA.
        .min_by_key(|it| trusts_clients_ca(cluster, &it.name));
    let message = match (found, wanted) {
        (Some(listener), _) if listener.bootstrap.is_some() => return Ok(Some(listener)),
        (None, None) if user.method().is_none() || access_key::is_wanted(user, cluster) => return Ok(None),
        (None, None) if user.scram_mechanism().is_some() && cluster.spec.console.is_some() => {
            return Ok(None);
        }
        (Some(listener), _) => format!("listener {} has no address yet", listener.name),
        (None, Some(name)) => format!("the Cluster has no listener {name} that accepts this authentication"),
        (None, None) => "the Cluster has no listener that accepts this authentication".to_owned(),
    };
    Err(Reason::NoListener.because(message))
}

fn trusts_clients_ca(cluster: &Cluster, listener: &str) -> bool {
    let mut listeners = cluster.spec.client_listeners().iter();
    !listeners.any(|it| it.name == listener && it.authentication.ca_secret_name.is_some())
}

pub(super) fn values(
    user: &User,
    credential: &Credential,
    listener: Option<&ListenerStatus>,
    view: &UsersView,
) -> Values {
    let authentication = listener.map(|listener| listener.authentication);
    let mut values = Values::from([(USER_NAME, user.user_name().to_owned())]);
    match credential {
        Credential::Password(scram, password) => {
            let is_plain = authentication == Some(AuthenticationType::Plain);
            let mechanism = if is_plain { Mechanism::Plain } else { Mechanism::Scram(*scram) };
            let login = Login { mechanism, user: user.user_name().to_owned(), password: password.clone() };
            values.insert(PASSWORD, password.expose().to_owned());
            values.insert(SASL_MECHANISM, mechanism.name().to_owned());
            values.insert(JAAS_CONFIG, login.jaas_config());
        }
        Credential::Certificate(issued) => {
            values.insert(CERTIFICATE, issued.certificate_pem.clone());
            values.insert(PRIVATE_KEY, issued.key_pem.clone());
        }
        Credential::External if authentication == Some(AuthenticationType::OAuth) => {
            values.insert(SASL_MECHANISM, Mechanism::OAuthBearer.name().to_owned());
        }
        Credential::External => {}
    }
    let Some(listener) = listener else { return values };
    values.insert(BOOTSTRAP_SERVERS, listener.bootstrap.clone().unwrap_or_default());
    values.insert(SECURITY_PROTOCOL, listener.security_protocol.clone());
    if SecurityProtocol::from_name(&listener.security_protocol).is_some_and(SecurityProtocol::uses_tls) {
        let bundle = crate::objects::listener_bundle(&view.ca_bundles, &listener.name);
        values.extend(bundle.map(|bundle| (CA_CERTIFICATE, bundle.to_owned())));
    }
    let files = [
        ("client.properties", java_properties(&values)),
        ("librdkafka.properties", librdkafka_properties(&values)),
    ];
    values.extend(files);
    values
}

/// The settings refer to no other file, so they can be pasted anywhere.
fn java_properties(values: &Values) -> String {
    let mut settings = Properties::new();
    for (&key, value) in values {
        let (setting, store_type) = match key {
            BOOTSTRAP_SERVERS | SECURITY_PROTOCOL | SASL_MECHANISM | JAAS_CONFIG => (key, None),
            CA_CERTIFICATE => ("ssl.truststore.certificates", Some("ssl.truststore.type")),
            CERTIFICATE => ("ssl.keystore.certificate.chain", Some("ssl.keystore.type")),
            PRIVATE_KEY => ("ssl.keystore.key", None),
            _ => continue,
        };
        settings.insert(setting.to_owned(), value.clone());
        settings.extend(store_type.map(|key| (key.to_owned(), "PEM".to_owned())));
    }
    // Java reads a properties file as ISO 8859-1.
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    config::properties(&settings).encode_utf16().map(escape).collect()
}

/// The format of `kcat -F`, which has no escapes.
fn librdkafka_properties(values: &Values) -> String {
    let line = |(&key, value): (&&str, &String)| match key {
        BOOTSTRAP_SERVERS | SECURITY_PROTOCOL | SASL_MECHANISM => Some(format!("{key}={value}\n")),
        USER_NAME | PASSWORD if values.contains_key(PASSWORD) => Some(format!("sasl.{key}={value}\n")),
        CA_CERTIFICATE => Some(format!("ssl.ca.location={MOUNT_PATH}/{key}\n")),
        CERTIFICATE => Some(format!("ssl.certificate.location={MOUNT_PATH}/{key}\n")),
        PRIVATE_KEY => Some(format!("ssl.key.location={MOUNT_PATH}/{key}\n")),
        _ => None,
    };
    values.iter().filter_map(line).collect()
}
