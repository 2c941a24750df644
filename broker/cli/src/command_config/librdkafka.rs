//! Translates the properties of librdkafka, which kcat and most clients outside Java use, to those of Java.

use super::{BOOTSTRAP_SERVERS, BROKER_LIST, Properties};
use anyhow::{Context, anyhow};
use ottla_client::{Login, Password};
use ottla_text::read_text;
use std::path::Path;

const RENAMED: [(&str, &str); 3] = [
    (BROKER_LIST, BOOTSTRAP_SERVERS),
    ("sasl.mechanisms", "sasl.mechanism"),
    (CA, "ssl.truststore.location"),
];
/// Java takes the contents of these files.
const INLINED: [(&str, &str); 2] = [
    ("ssl.certificate.location", "ssl.keystore.certificate.chain"),
    ("ssl.key.location", "ssl.keystore.key"),
];
const CA: &str = "ssl.ca.location";
const USER: &str = "sasl.username";
const PASSWORD: &str = "sasl.password";
const HOST_NAME_CHECK: &str = "ssl.endpoint.identification.algorithm";

/// Whether only librdkafka has this key. Its files have no escapes.
pub(super) fn is_own_key(key: &str) -> bool {
    [USER, PASSWORD].contains(&key) || RENAMED.iter().chain(&INLINED).any(|(own, _)| *own == key)
}

/// Whether the value of `key` is the path of a file, in either dialect.
pub(super) fn is_path(key: &str, value: &str) -> bool {
    key.ends_with(".location") && !value.is_empty() && !is_system_ca(key, value)
}

fn is_system_ca(key: &str, value: &str) -> bool {
    key == CA && value == "probe"
}

/// Translates the keys that are used. If a file has both dialects, Java's counts.
pub(super) fn translate(properties: &mut Properties, is_used: fn(&str) -> bool) -> anyhow::Result<()> {
    let own = properties.extract_if(.., |key, _| is_used(key) && is_own_key(key));
    let own: Properties = own.filter(|(key, value)| !value.is_empty() && !is_system_ca(key, value)).collect();
    let protocol =
        properties.get("security.protocol").map(|name| name.to_ascii_uppercase()).unwrap_or_default();
    for (key, java_key) in RENAMED {
        if let Some(value) = own.get(key) {
            properties.entry(java_key.to_owned()).or_insert_with(|| value.clone());
        }
    }
    for (key, java_key) in INLINED {
        if let Some(path) = own.get(key).filter(|_| protocol.ends_with("SSL")) {
            let pem = read_text(Path::new(path)).map_err(|reason| anyhow!("{key}: {reason}"))?;
            properties.entry(java_key.to_owned()).or_insert(pem);
        }
    }
    if let Some(algorithm) = properties.get_mut(HOST_NAME_CHECK).filter(|algorithm| *algorithm == "none") {
        algorithm.clear();
    }
    let needs_login = protocol.starts_with("SASL") && !properties.contains_key("sasl.jaas.config");
    if let Some(user) = own.get(USER).filter(|_| needs_login) {
        let mechanism = properties.get("sasl.mechanism").context("sasl.mechanism must be set")?;
        let password = own.get(PASSWORD).with_context(|| format!("{USER} needs {PASSWORD}"))?;
        let login = Login {
            mechanism: mechanism.trim().to_ascii_uppercase().parse()?,
            user: user.clone(),
            password: Password::new(password.as_str()),
        };
        properties.insert("sasl.jaas.config".to_owned(), login.jaas_config());
    }
    Ok(())
}
