//! Parses the settings of a mirror. Nothing here reads a file, because a broker parses what a client has sent.

use super::{Filter, Patterns, Properties};
use crate::{ClientOptions, ClientTls, Login, Mechanism, TlsSettings};
use ottla_security::sasl::jaas::JaasConfig;
use ottla_types::security::SecurityProtocol;
use ottla_types::{TimestampMs, unix_time};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

/// Where the copy of an empty partition begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartPosition {
    Earliest,
    /// The time at which topics were last started.
    Latest,
    At(TimestampMs),
}

/// The parsed settings of one mirror, which `docs/reference/mirrors.md` describes.
#[derive(Debug, Clone)]
pub struct MirrorConfig {
    pub bootstrap_servers: String,
    pub client: ClientOptions,
    pub source_cluster_id: Option<String>,
    pub(super) topics: Filter,
    pub groups: Filter,
    pub(super) acls: Filter,
    pub(super) copies_cluster_acls: bool,
    pub excluded_settings: Patterns,
    pub start: StartPosition,
    pub waits_for_groups: bool,
    pub follows_truncation: bool,
    /// The value -1 selects the default of the cluster.
    pub replication_factor: i16,
}

/// True if no API may return the value of this setting.
#[must_use]
pub fn is_secret(key: &str) -> bool {
    key.ends_with(".password") || matches!(key, "sasl.jaas.config" | "ssl.keystore.key")
}

/// Like [`is_secret`], and also true for a PEM bundle that is given as certificates, but includes its key.
#[must_use]
pub fn holds_secret(key: &str, value: &str) -> bool {
    is_secret(key) || value.contains("PRIVATE KEY")
}

/// Remembers the keys that were read, so that all others can be refused.
struct Reader<'a> {
    properties: &'a Properties,
    used: RefCell<BTreeSet<String>>,
}

const START: &str = "ottla.mirror.start";

impl MirrorConfig {
    /// Refuses new settings that [`Self::parse`] would misread. Stored ones keep their meaning.
    pub fn check_new(properties: &Properties) -> Result<(), String> {
        let start = properties.0.get(START).and_then(|text| text.trim().parse().ok());
        start.map_or(Ok(()), unix_time::require_milliseconds).map_err(|reason| format!("{START} {reason}"))
    }

    /// The error is a message for the user, and contains no secret.
    pub fn parse(properties: &Properties) -> Result<Self, String> {
        for (key, value) in &properties.0 {
            if key.ends_with(".location") {
                return Err(format!(
                    "{key}: a mirror cannot read files; give keys and certificates as PEM text"
                ));
            }
            if ["${file:", "${env:", "${dir"].iter().any(|placeholder| value.contains(placeholder)) {
                return Err(format!("{key}: a mirror cannot resolve placeholders"));
            }
        }
        let reader = Reader { properties, used: RefCell::default() };
        let config = Self {
            bootstrap_servers: reader.required("bootstrap.servers")?.to_owned(),
            client: reader.client()?,
            source_cluster_id: reader.get("source.cluster.id").map(str::to_owned),
            topics: reader.filter("topics", "__.*")?,
            groups: reader.filter("groups", "")?,
            acls: reader.filter("acls", "")?,
            copies_cluster_acls: reader.flag("ottla.mirror.acls.cluster", false)?,
            excluded_settings: reader.patterns("topic.properties.exclude", "")?,
            start: reader.start()?,
            waits_for_groups: reader.flag("ottla.mirror.groups.wait", true)?,
            follows_truncation: reader.flag("mirror.unclean.leader.election.enable", false)?,
            replication_factor: reader.number("replication.factor", 1, i16::MAX)?.unwrap_or(-1),
        };
        let used = reader.used.into_inner();
        match properties.0.keys().find(|key| !used.contains(*key)) {
            Some(key) if key.starts_with("ssl.") || key.starts_with("sasl.") => {
                Err(format!("{key} is not a setting of a mirror with this security.protocol"))
            }
            Some(key) if key.contains('.') => Err(format!("{key} is not a setting of a mirror")),
            // The key may be a line of a secret.
            Some(_) => {
                Err("a line is not a setting; end each line of a longer value with a backslash".to_owned())
            }
            None => Ok(config),
        }
    }
}

impl Reader<'_> {
    fn raw(&self, key: &str) -> Option<&String> {
        self.used.borrow_mut().insert(key.to_owned());
        self.properties.0.get(key)
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.raw(key).map(|value| value.trim())
    }

    fn required(&self, key: &str) -> Result<&str, String> {
        self.get(key).filter(|value| !value.is_empty()).ok_or_else(|| format!("{key} must be set"))
    }

    fn flag(&self, key: &str, default: bool) -> Result<bool, String> {
        let parsed = self.get(key).map_or(Ok(default), |value| value.to_ascii_lowercase().parse());
        parsed.map_err(|_| format!("{key} must be true or false"))
    }

    fn number<T>(&self, key: &str, min: T, max: T) -> Result<Option<T>, String>
    where
        T: std::str::FromStr + Ord + Copy + std::fmt::Display,
    {
        let parse = |value: &str| value.parse().ok().filter(|number| (min..=max).contains(number));
        self.get(key)
            .map(|value| parse(value).ok_or(format!("{key} must be between {min} and {max}")))
            .transpose()
    }

    fn patterns(&self, key: &str, default: &str) -> Result<Patterns, String> {
        let list = self.get(key).unwrap_or(default);
        if list.starts_with(['"', '\'']) {
            return Err(format!("{key} must not be quoted"));
        }
        Patterns::new(&Patterns::split(list)).map_err(|reason| format!("{key}: {reason}"))
    }

    fn filter(&self, subject: &str, excluded: &str) -> Result<Filter, String> {
        Ok(Filter {
            include: self.patterns(&format!("{subject}.include"), ".*")?,
            exclude: self.patterns(&format!("{subject}.exclude"), excluded)?,
        })
    }

    fn start(&self) -> Result<StartPosition, String> {
        match self.get(START).unwrap_or("earliest") {
            text if text.eq_ignore_ascii_case("earliest") => Ok(StartPosition::Earliest),
            text if text.eq_ignore_ascii_case("latest") => Ok(StartPosition::Latest),
            text => {
                let at = text.parse().map(jiff::Timestamp::as_millisecond).or_else(|_| text.parse());
                let expected =
                    "ottla.mirror.start must be earliest, latest or a time such as 2026-01-31T12:00:00Z";
                at.map(StartPosition::At).map_err(|_| expected.to_owned())
            }
        }
    }

    fn client(&self) -> Result<ClientOptions, String> {
        let protocol = SecurityProtocol::from_name(self.get("security.protocol").unwrap_or("PLAINTEXT"))
            .ok_or("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")?;
        let tls = || ClientTls::load(&TlsSettings::parse(&|key| self.raw(key).cloned())?);
        let timeout_ms = self.number("request.timeout.ms", 1_000, 300_000)?.unwrap_or(30_000);
        Ok(ClientOptions {
            client_id: self.get("client.id").unwrap_or("ottla-mirror").to_owned(),
            request_timeout: Duration::from_millis(timeout_ms),
            tls: protocol.uses_tls().then(tls).transpose().map_err(|error| error.to_string())?,
            sasl: protocol.uses_sasl().then(|| self.login()).transpose()?,
            ..ClientOptions::default()
        })
    }

    fn login(&self) -> Result<Login, String> {
        let mechanism = self.required("sasl.mechanism")?.to_ascii_uppercase().parse().ok();
        let mechanism = mechanism
            .filter(|mechanism| *mechanism != Mechanism::OAuthBearer)
            .ok_or("sasl.mechanism must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")?;
        let jaas = JaasConfig::parse(self.required("sasl.jaas.config")?).ok();
        jaas.and_then(|jaas| Login::from_jaas(mechanism, &jaas)).ok_or_else(|| {
            "sasl.jaas.config must be a login module with username and password, and end with a semicolon"
                .to_owned()
        })
    }
}
