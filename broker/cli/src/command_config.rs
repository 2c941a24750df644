//! Reads the security settings of `--command-config`, a file with the properties of Kafka's Java client.

use anyhow::{Context, anyhow, bail};
use ottla_client::{ClientOptions, ClientTls, TlsSettings};
use ottla_server::config::parse_properties;
use ottla_types::security::SecurityProtocol;
use ottla_types::settings::broker;
use std::collections::BTreeMap;
use std::path::Path;

type Properties = BTreeMap<String, String>;

/// Returns the default options with the file's settings. Properties that concern other clients are ignored.
pub(crate) fn load(path: &Path) -> anyhow::Result<ClientOptions> {
    let load = || options(&std::fs::read_to_string(path)?);
    load().with_context(|| format!("--command-config {}", path.display()))
}

fn options(text: &str) -> anyhow::Result<ClientOptions> {
    let properties: Properties =
        parse_properties(text)?.into_iter().map(|property| (property.key, property.value)).collect();
    let protocol = properties.get("security.protocol").map_or("PLAINTEXT", String::as_str);
    let protocol = SecurityProtocol::from_name(protocol)
        .ok_or_else(|| anyhow!("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"))?;
    if protocol.uses_sasl() {
        bail!("security.protocol={} is not supported", protocol.name());
    }
    let tls = protocol.uses_tls().then(|| tls(&properties)).transpose()?;
    Ok(ClientOptions { tls, ..ClientOptions::default() })
}

fn tls(properties: &Properties) -> anyhow::Result<ClientTls> {
    if let Some(key) = properties.keys().find(|key| key.starts_with("ssl.") && broker::lookup(key).is_none())
    {
        bail!("{key} is not a property of Kafka's Java client; see docs/security/tls.md");
    }
    Ok(ClientTls::load(&TlsSettings::parse(&|key| properties.get(key).cloned())?)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

    use super::*;

    #[test]
    fn a_file_that_cannot_be_honoured_is_refused() {
        assert!(options("acks=all").unwrap().tls.is_none());
        for (text, reason) in [
            ("security.protocol=TLS", "security.protocol must be"),
            ("security.protocol=ssl\nssl.ca.location=/ca.crt", "ssl.ca.location is not a property"),
            ("security.protocol=SSL\nssl.truststore.location=/missing", "cannot read /missing"),
        ] {
            let error = options(text).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
