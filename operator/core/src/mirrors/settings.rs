//! Derives the settings of a mirror from its spec and its Secrets. No error quotes a value of a Secret.

use super::status::{Reason, Verdict};
use super::{Described, MirrorsView, has_stopped, patterns};
use crate::certificates::text;
use crate::dependent::Dependent;
use crate::mirror::{Mirror, MirrorSource};
use crate::users;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use ottla_security::sasl::{Login, Mechanism, Password};
use ottla_types::mirror::Properties;
use std::collections::BTreeSet;

const JAAS_CONFIG: &str = "sasl.jaas.config";
const MECHANISM: &str = "sasl.mechanism";

type Entries = Vec<(&'static str, String)>;

/// The Secrets to read from the namespace of the Cluster.
#[must_use]
pub fn secret_names<'a>(resources: &[&'a Mirror]) -> BTreeSet<&'a str> {
    let sources = resources.iter().filter(|mirror| !mirror.is_of_team()).map(|mirror| &mirror.spec.source);
    sources.flat_map(|it| [it.secret_name.as_deref(), it.ca_secret_name.as_deref()]).flatten().collect()
}

pub(super) struct Settings {
    pub config: Properties,
    /// This detects new credentials, which the brokers never return. Unlike a hash, it reveals nothing.
    pub secret_version: Option<String>,
}

impl Settings {
    pub(super) fn new(mirror: &Mirror, view: &MirrorsView) -> Result<Self, Verdict> {
        let (spec, unavailable) = (&mirror.spec, |why: String| Reason::SecretUnavailable.because(why));
        let secret = find(spec.source.secret_name.as_deref(), view).map_err(unavailable)?;
        let ca = find(spec.source.ca_secret_name.as_deref(), view).map_err(unavailable)?;
        let connection = connection(&spec.source, secret, ca.or(secret)).map_err(unavailable)?;
        let mut config = spec.config.clone();
        config.extend(connection.into_iter().map(|(key, value)| (key.to_owned(), value)));
        for (subject, selection, mut excluded) in [
            ("topics", &spec.topics, vec!["__.*".to_owned()]),
            ("groups", &spec.groups, Vec::new()),
            ("acls", &spec.acls, view.principals.iter().map(|name| regex::escape(name)).collect()),
        ] {
            excluded.extend_from_slice(&selection.exclude);
            config.insert(format!("{subject}.include"), patterns::join(&selection.include));
            config.insert(format!("{subject}.exclude"), patterns::join(&excluded));
        }
        let version =
            |it: &Secret| [it.uid(), it.resource_version()].map(Option::unwrap_or_default).join("/");
        Ok(Self { config: Properties(config), secret_version: secret.map(version) })
    }

    /// Compares the settings that the brokers reveal.
    pub(super) fn differ_from(&self, described: &Described) -> bool {
        let (wanted, current) = (&self.config.0, &described.config);
        let differs = |key: &String| match (wanted.get(key), current.get(key)) {
            // No ACL is copied any more, so a new User must not require a source that may be lost.
            _ if key == "acls.exclude" && has_stopped(described) => false,
            (Some(wanted), Some(current)) => current.as_ref().is_some_and(|current| current != wanted),
            _ => true,
        };
        wanted.keys().chain(current.keys()).any(differs)
    }
}

fn find<'a>(name: Option<&str>, view: &'a MirrorsView) -> Result<Option<&'a Secret>, String> {
    let Some(name) = name else { return Ok(None) };
    match view.secrets.get(name) {
        Some(Ok(secret)) => Ok(Some(secret)),
        Some(Err(error)) => Err(format!("cannot read Secret {name}: {error}")),
        None => Err(format!("Secret {name} does not exist in this namespace")),
    }
}

fn connection(
    source: &MirrorSource,
    secret: Option<&Secret>,
    ca: Option<&Secret>,
) -> Result<Entries, String> {
    let has_tls = source.tls.unwrap_or(ca.is_some());
    let read = |it: &Secret| {
        credentials(source, it, has_tls).map_err(|why| format!("Secret {} {why}", it.name_any()))
    };
    let mut entries = secret.map(read).transpose()?.unwrap_or_default();
    if has_tls {
        let missing = "set spec.source.caSecretName to a Secret with ca.crt, or spec.source.tls to false";
        entries.push(("ssl.truststore.certificates", ca.and_then(authorities).ok_or(missing)?));
    }
    let prefix = if entries.iter().any(|(key, _)| *key == JAAS_CONFIG) { "SASL_" } else { "" };
    entries.push(("security.protocol", format!("{prefix}{}", if has_tls { "SSL" } else { "PLAINTEXT" })));
    entries.push(("bootstrap.servers", source.bootstrap_servers.join(",")));
    Ok(entries)
}

/// While Strimzi replaces a CA, it keeps the former one in `ca-DATE.crt`.
fn authorities(secret: &Secret) -> Option<String> {
    let keys = secret
        .data
        .as_ref()?
        .keys()
        .filter(|key| *key == "ca.crt" || key.starts_with("ca-") && key.ends_with(".crt"));
    let certificates: Vec<_> = keys.filter_map(|key| text(secret, key)).collect();
    (!certificates.is_empty()).then(|| certificates.join("\n"))
}

fn credentials(source: &MirrorSource, secret: &Secret, has_tls: bool) -> Result<Entries, &'static str> {
    if users::is_cluster_secret(&secret.name_any()) {
        return Err("has a name that is reserved for Clusters; use the Secret of a user");
    }
    // A value that was read from a file often ends with a line break.
    let get = |key| text(secret, key).map(|value| value.trim_end_matches(['\r', '\n']));
    let mechanism = source.sasl_mechanism.as_deref().or(get(MECHANISM)).unwrap_or("SCRAM-SHA-512");
    let mechanism: Mechanism = mechanism.parse().map_err(|_| "has an unknown sasl.mechanism")?;
    let login = get("username").zip(get("password")).map(|(user, password)| {
        Login { mechanism, user: user.to_owned(), password: Password::new(password) }.jaas_config()
    });
    let mut entries = Entries::new();
    if let Some(jaas) = login.or(get(JAAS_CONFIG).map(str::to_owned)) {
        entries.extend([(MECHANISM, mechanism.name().to_owned()), (JAAS_CONFIG, jaas)]);
    }
    let identity = get("user.crt").zip(get("user.key")).or(get("tls.crt").zip(get("tls.key")));
    if let Some((chain, key)) = identity.filter(|_| has_tls) {
        entries.extend([
            ("ssl.keystore.certificate.chain", chain.to_owned()),
            ("ssl.keystore.key", key.to_owned()),
        ]);
    }
    if entries.is_empty() {
        return Err("needs sasl.jaas.config, username and password, or with TLS a certificate and its key");
    }
    Ok(entries)
}
