//! The variables for certificates and users in Bitnami's image. Its default users and passwords do not exist here.

use super::{read, variable};
use crate::config::RawSettings;
use crate::config::error::{ConfigError, ConfigProblem, Origin};
use crate::config::listener_roles::{controller_names, listener_protocols, listeners};
use ottla_security::sasl::{Mechanism, Password, jaas};
use ottla_types::broker_key;
use ottla_types::security::{Principal, SecurityProtocol};
use std::path::{Path, PathBuf};

/// The variables with the names and the passwords of each kind of user.
const CLIENTS: [&str; 2] = ["KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"];
const BROKERS: [&str; 2] = ["KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD"];
const CONTROLLERS: [&str; 2] = ["KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD"];
const STORE_PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";
const STORE_TYPE: &str = "KAFKA_TLS_TYPE";
const TRUST_STORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
const CONFIG_DIR: &str = "KAFKA_MOUNTED_CONF_DIR";
const CONFIG_DIRS: [&str; 2] = ["/bitnami/kafka/config", "/opt/bitnami/kafka/config"];

pub(super) fn reads(name: &str) -> bool {
    let secret = name.strip_suffix("_FILE").unwrap_or(name);
    [CLIENTS, BROKERS, CONTROLLERS].as_flattened().contains(&secret)
        || secret == STORE_PASSWORD
        || [STORE_TYPE, TRUST_STORE, CONFIG_DIR].contains(&name)
        || client_auth_key(name).is_some()
}

/// The setting of `KAFKA_TLS_CLIENT_AUTH` or `KAFKA_TLS_<listener>_CLIENT_AUTH`.
fn client_auth_key(name: &str) -> Option<String> {
    match name.strip_prefix("KAFKA_TLS_")?.strip_suffix("CLIENT_AUTH")? {
        "" => Some("ssl.client.auth".to_owned()),
        listener => Some(format!(
            "listener.name.{}.ssl.client.auth",
            listener.strip_suffix('_')?.to_ascii_lowercase()
        )),
    }
}

/// The content of the file that `<name>_FILE` names, or else the variable.
fn secret(settings: &RawSettings, name: &str) -> Result<Option<(String, Origin)>, ConfigError> {
    let found = match variable(settings, &format!("{name}_FILE")) {
        Some((path, origin)) => Some((read(Path::new(&path), &origin)?, origin)),
        None => variable(settings, name),
    };
    let Some((text, origin)) = found else { return Ok(None) };
    let text = settings.providers.resolve(&text, true).map_err(|reason| refused(&origin, reason))?;
    if text.is_empty() || text.contains(char::REPLACEMENT_CHARACTER) {
        return Err(refused(&origin, "is empty or not UTF-8".to_owned()));
    }
    Ok(Some((text, origin)))
}

fn refused(origin: &Origin, reason: String) -> ConfigError {
    ConfigProblem::Syntax { reason }.at(origin)
}

/// The listeners with such a protocol; none if the listeners are invalid, which is reported later.
fn listeners_with(settings: &RawSettings, matches: fn(SecurityProtocol) -> bool) -> Vec<String> {
    let protocols =
        listeners(settings).and_then(|all| listener_protocols(settings, &all)).unwrap_or_default();
    protocols.into_iter().filter(|(_, protocol)| matches(*protocol)).map(|(name, _)| name).collect()
}

fn note_unused(settings: &mut RawSettings, names: &[&str], reason: &str) {
    let set: Vec<_> = names.iter().filter_map(|name| variable(settings, name)).collect();
    settings.notes.extend(set.iter().map(|(_, origin)| format!("{origin} has no effect, because {reason}")));
}

pub(super) fn tls(settings: &mut RawSettings) -> Result<(), ConfigError> {
    let asked: Vec<_> = settings
        .providers
        .variable_names()
        .filter_map(|name| client_auth_key(name).zip(variable(settings, name)))
        .collect();
    for (key, (value, origin)) in asked {
        settings.imply(&key, &value, &origin)?;
    }
    let is_pem = variable(settings, STORE_TYPE).is_some_and(|(kind, _)| kind.eq_ignore_ascii_case("PEM"));
    let (extension, origin) = (if is_pem { "pem" } else { "jks" }, &Origin::Default);
    let dirs = variable(settings, CONFIG_DIR)
        .map(|(dir, _)| PathBuf::from(dir))
        .into_iter()
        .chain(CONFIG_DIRS.map(PathBuf::from));
    let uses_tls = !listeners_with(settings, SecurityProtocol::uses_tls).is_empty();
    let mut keystores = dirs.map(|dir| dir.join("certs/kafka.keystore").with_added_extension(extension));
    let Some(keystore) = keystores.find(|path| uses_tls && path.exists()) else {
        let reason = format!("no TLS listener uses {}/certs/kafka.keystore.{extension}", CONFIG_DIRS[0]);
        note_unused(settings, &[STORE_TYPE, STORE_PASSWORD, TRUST_STORE], &reason);
        return Ok(());
    };
    let truststore =
        keystore.with_file_name("kafka.truststore").with_added_extension(extension).display().to_string();
    let (truststore, named_at) = variable(settings, TRUST_STORE).unwrap_or((truststore, Origin::Default));
    settings.imply("ssl.truststore.location", &truststore, &named_at)?;
    settings.imply("ssl.client.auth", "required", origin)?;
    if is_pem {
        settings.imply("ssl.keystore.type", "PEM", origin)?;
        settings.imply("ssl.truststore.type", "PEM", origin)?;
        settings.imply("ssl.keystore.certificate.chain", &read(&keystore, origin)?, origin)?;
        settings.imply("ssl.keystore.key", &read(&keystore.with_extension("key"), origin)?, origin)?;
    } else {
        settings.imply("ssl.keystore.location", &keystore.display().to_string(), origin)?;
    }
    let Some((password, origin)) = secret(settings, STORE_PASSWORD)? else { return Ok(()) };
    let keys = ["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"];
    keys[..if is_pem { 1 } else { 3 }].iter().try_for_each(|key| settings.imply(key, &password, &origin))
}

fn users(settings: &RawSettings, kind: [&str; 2]) -> Result<Vec<(String, Password)>, ConfigError> {
    let (names, passwords) = (secret(settings, kind[0])?, secret(settings, kind[1])?);
    let Some((_, origin)) = names.as_ref().or(passwords.as_ref()) else { return Ok(Vec::new()) };
    let [names, passwords] = [&names, &passwords].map(|value| {
        let text = value.as_ref().map_or("", |(text, _)| text);
        text.split(|it: char| kind == CLIENTS && ",; \n".contains(it))
            .filter(|item| !item.is_empty())
            .collect::<Vec<_>>()
    });
    if names.len() != passwords.len() || names.iter().any(|name| Principal::user(name).is_reserved()) {
        return Err(refused(
            origin,
            format!("each name in {} needs one password in {}, and must not be reserved", kind[0], kind[1]),
        ));
    }
    Ok(names.into_iter().map(str::to_owned).zip(passwords.into_iter().map(Password::new)).collect())
}

pub(super) fn sasl(settings: &mut RawSettings) -> Result<(), ConfigError> {
    let (clients, brokers, controllers) =
        (users(settings, CLIENTS)?, users(settings, BROKERS)?, users(settings, CONTROLLERS)?);
    let listeners = listeners_with(settings, SecurityProtocol::uses_sasl);
    if listeners.is_empty() || [&clients, &brokers, &controllers].iter().all(|users| users.is_empty()) {
        note_unused(
            settings,
            &[CLIENTS[0], BROKERS[0], CONTROLLERS[0]],
            "no listener uses SASL, so none asks for a password",
        );
        return Ok(());
    }
    settings.imply("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", &Origin::Default)?;
    // A password that was replaced in the variable must not live on as that of a SCRAM user.
    settings.imply("ottla.sasl.plain.scram.users", "false", &Origin::Default)?;
    let inter_broker = ["inter.broker.listener.name", "security.inter.broker.protocol"]
        .iter()
        .find_map(|key| settings.explicit_value(key));
    let inter_broker = inter_broker.unwrap_or("INTERNAL").to_ascii_uppercase();
    for name in listeners {
        let prefix = format!("listener.name.{}", name.to_ascii_lowercase());
        let (kind, own, others) = if controller_names(settings).contains(&name) {
            let mechanism =
                settings.explicit_value("sasl.mechanism.controller.protocol").unwrap_or("PLAIN").to_owned();
            settings.imply(&format!("{prefix}.sasl.enabled.mechanisms"), &mechanism, &Origin::Default)?;
            (CONTROLLERS, &controllers[..], &[][..])
        } else if name == inter_broker {
            (BROKERS, &brokers[..], &clients[..])
        } else {
            (CLIENTS, &[][..], &clients[..])
        };
        let enabled: Vec<String> = settings.for_listener(&name).get(broker_key!("sasl.enabled.mechanisms"));
        let enabled = enabled.iter().filter_map(|name| name.to_ascii_uppercase().parse::<Mechanism>().ok());
        for mechanism in enabled.filter(|it| *it != Mechanism::OAuthBearer && own.len() + others.len() > 0) {
            let accepted = if mechanism == Mechanism::Plain { [own, others].concat() } else { Vec::new() };
            if mechanism != Mechanism::Plain {
                settings.image_users.extend_from_slice(others);
            }
            let text = jaas::format_with_users(
                mechanism,
                own.first().map(|(user, password)| (&**user, password)),
                &accepted,
            );
            let key = format!("{prefix}.{}.sasl.jaas.config", mechanism.name().to_ascii_lowercase());
            settings.imply(&key, &text, &Origin::Environment { variable: kind[0].to_owned() })?;
        }
    }
    Ok(())
}
