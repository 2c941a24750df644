//! Reads `--command-config`, a file with the properties of Kafka's Java client or of librdkafka.

mod librdkafka;

use anyhow::{Context, anyhow, bail};
use ottla_client::{ClientOptions, ClientTls, Login, Mechanism, Password, TlsSettings};
use ottla_node::config::{JaasFile, JavaOptions, Providers, Sources};
use ottla_security::sasl::jaas::JaasConfig;
use ottla_security::sasl::oauth;
use ottla_text::{parse_properties, read_properties, read_text};
use ottla_types::security::SecurityProtocol;
use ottla_types::settings::broker;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

type Properties = BTreeMap<String, String>;

const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
const BROKER_LIST: &str = "metadata.broker.list";

/// Returns the default options with the file's settings. Properties that concern other clients are ignored.
pub(crate) fn load(path: &Path) -> anyhow::Result<ClientOptions> {
    let load = || options(&text_of(path).map_err(anyhow::Error::msg)?);
    load().with_context(|| format!("--command-config {}", path.display()))
}

pub(crate) fn bootstrap_servers(path: &Path) -> anyhow::Result<Option<String>> {
    let is_used = |key: &str| [BOOTSTRAP_SERVERS, BROKER_LIST].contains(&key);
    let resolved = text_of(path).map_err(anyhow::Error::msg).and_then(|text| resolve(&text, is_used));
    let (mut properties, _) = resolved.with_context(|| format!("--command-config {}", path.display()))?;
    Ok(properties.remove(BOOTSTRAP_SERVERS))
}

/// The text of a file with these properties and this address, which works in any directory. Placeholders stay.
pub(crate) fn portable_copy(path: Option<&Path>, bootstrap: &str) -> anyhow::Result<String> {
    let mut properties =
        parse(&path.map(text_of).transpose().map_err(anyhow::Error::msg)?.unwrap_or_default())?;
    properties.remove(BROKER_LIST);
    properties.insert(BOOTSTRAP_SERVERS.to_owned(), bootstrap.to_owned());
    let mut text = String::new();
    for (key, mut value) in properties {
        if librdkafka::is_path(&key, &value) && !value.starts_with("${") {
            value = std::path::absolute(&value)?.display().to_string();
        }
        let value = if librdkafka::is_own_key(&key) { value } else { escaped(&value) };
        let key = escaped(&key).replace(' ', "\\ ").replace('=', "\\=").replace(':', "\\:");
        text += &format!("{key}={value}\n");
    }
    Ok(text)
}

fn escaped(text: &str) -> String {
    let text = text.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
    if text.starts_with(char::is_whitespace) { format!("\\{text}") } else { text }
}

fn parse(text: &str) -> anyhow::Result<Properties> {
    let in_java_syntax = |line: &str| match line.split_once('=') {
        Some((key, _)) if librdkafka::is_own_key(key.trim()) => line.replace('\\', "\\\\"),
        _ => line.to_owned(),
    };
    let text: String = text.split_inclusive(['\n', '\r']).map(in_java_syntax).collect();
    Ok(parse_properties(&text)?.into_iter().map(|property| (property.key, property.value)).collect())
}

/// Reads a file of properties. The text of a pipe is kept, because a second read would find no security settings.
pub(crate) fn text_of(path: &Path) -> Result<String, String> {
    static PIPES: Mutex<BTreeMap<PathBuf, Result<String, String>>> = Mutex::new(BTreeMap::new());
    let is_pipe = path.metadata().is_ok_and(|metadata| !metadata.is_file());
    if !is_pipe {
        return read_properties(path);
    }
    let mut pipes = PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    pipes.entry(path.to_owned()).or_insert_with(|| read_properties(path)).clone()
}

/// Parses a file. The keys that are used get Java's names, and the placeholders in their values are resolved.
pub(crate) fn resolve(text: &str, is_used: fn(&str) -> bool) -> anyhow::Result<(Properties, Providers)> {
    let mut properties = parse(text)?;
    let providers = Providers::new(&properties, &Sources::of_process(None, Vec::new()).variables);
    let providers = providers.map_err(|(key, reason)| anyhow!("{key}: {reason}"))?;
    for (key, value) in properties.iter_mut().filter(|(key, _)| is_used(key)) {
        *value = providers.resolve(value, false).map_err(|reason| anyhow!("{key}: {reason}"))?;
    }
    librdkafka::translate(&mut properties, is_used)?;
    Ok((properties, providers))
}

pub(crate) fn is_security_key(key: &str) -> bool {
    ["security.", "ssl.", "sasl."].iter().any(|start| key.starts_with(start))
}

fn options(text: &str) -> anyhow::Result<ClientOptions> {
    let (properties, providers) = resolve(text, is_security_key)?;
    let protocol = properties.get("security.protocol").map_or("PLAINTEXT", |name| name.trim());
    let protocol = SecurityProtocol::from_name(protocol)
        .ok_or_else(|| anyhow!("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"))?;
    let tls = protocol.uses_tls().then(|| tls(&properties, &providers)).transpose()?;
    let sasl = protocol.uses_sasl().then(|| login(&properties, &providers)).transpose()?;
    Ok(ClientOptions { tls, sasl, ..ClientOptions::default() })
}

fn tls(properties: &Properties, providers: &Providers) -> anyhow::Result<ClientTls> {
    if let Some(key) = properties.keys().find(|key| key.starts_with("ssl.") && broker::lookup(key).is_none())
    {
        bail!("{key} is not supported; see docs/develop/cli.md");
    }
    let settings = TlsSettings::parse(&|key| properties.get(key).cloned())?;
    for warning in JavaOptions::read(providers).client_warnings(settings.has_truststore()) {
        crate::output::message(&format!("warning: {warning}"));
    }
    Ok(ClientTls::load(&settings)?)
}

fn login(properties: &Properties, providers: &Providers) -> anyhow::Result<Login> {
    let required =
        |key| properties.get(key).map(|value| value.trim()).with_context(|| format!("{key} must be set"));
    let mechanism: Mechanism = required("sasl.mechanism")?.to_ascii_uppercase().parse()?;
    if mechanism == Mechanism::OAuthBearer {
        let path = oauth::file_path(required("sasl.oauthbearer.token.endpoint.url")?)
            .context("sasl.oauthbearer.token.endpoint.url must be the file: URL of a token")?;
        let token = read_text(Path::new(path)).map_err(anyhow::Error::msg)?;
        return Ok(Login { mechanism, user: String::new(), password: Password::new(token.trim()) });
    }
    let jaas = match required("sasl.jaas.config") {
        Ok(text) => JaasConfig::parse(text).context("sasl.jaas.config is invalid")?,
        Err(missing) => {
            let file = JaasFile::find(None, providers).map_err(anyhow::Error::msg)?.ok_or(missing)?;
            let modules = file.section(&["KafkaClient"]).map_err(anyhow::Error::msg)?;
            modules.into_iter().reduce(JaasConfig::merge).unwrap_or_default()
        }
    };
    if jaas.option("tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        bail!("delegation tokens are not supported");
    }
    Login::from_jaas(mechanism, &jaas).context("sasl.jaas.config needs the options username and password")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

    use super::*;
    use std::io::Write;
    use std::os::fd::AsRawFd;

    #[test]
    fn a_pipe_still_has_its_login_when_it_is_read_again() {
        let text = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
                    sasl.jaas.config=M required username=\"alice\" password=\"secret\";";
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(text.as_bytes()).unwrap();
        drop(writer);
        let path = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));
        assert_eq!(text_of(&path).unwrap(), text);
        assert_eq!(load(&path).unwrap().sasl.unwrap().user, "alice");
    }

    #[test]
    fn a_login_survives_its_copy_in_either_dialect() {
        let java = r#"sasl.jaas.config=M required username="alice" password="a\\\\\\"b";"#;
        let librdkafka = "sasl.username = alice\r\nsasl.password=a\\\"b";
        for login in [java, librdkafka] {
            let file = tempfile::NamedTempFile::new().unwrap();
            let text =
                format!("\u{feff}security.protocol=sasl_plaintext\r\nsasl.mechanisms=PLAIN\r\n{login}");
            std::fs::write(&file, text).unwrap();
            let copy = portable_copy(Some(file.path()), "a:1").unwrap();
            assert_eq!(options(&copy).unwrap().sasl.unwrap().password.expose(), "a\\\"b", "{copy}");
        }
    }

    #[test]
    fn a_file_that_cannot_be_honoured_is_refused() {
        assert!(options("acks=all").unwrap().tls.is_none());
        for (text, reason) in [
            ("security.protocol=TLS", "security.protocol must be"),
            ("security.protocol=ssl\nssl.crl.location=/ca.crl", "ssl.crl.location is not supported"),
            ("security.protocol=SSL\nssl.truststore.location=/missing", "cannot read /missing"),
            ("security.protocol=SASL_PLAINTEXT", "sasl.mechanism must be set"),
            ("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI", "(Kerberos) is not supported"),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=M required;",
                "username",
            ),
        ] {
            let error = options(text).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
