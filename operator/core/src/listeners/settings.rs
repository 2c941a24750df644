//! The broker settings and the Secret mounts that the listeners need. No setting contains a secret.

use super::{InterBroker, Listeners, pod_host, web};
use crate::certificates::{CA_CERTIFICATE, CLIENTS_CA_CERTIFICATE, REVOCATION_LISTS};
use crate::cluster::{AuthenticationType, Cluster, Listener, OAuth, TlsMode};
use crate::config::Properties;
use crate::names;
use kube::ResourceExt;

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const OAUTH_LOGIN_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const SERVICE_ACCOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const ENVIRONMENT_PROVIDER: &str = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";

/// A Secret that is mounted as a directory, so that the kubelet updates its files.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub struct SecretMount {
    pub secret: String,
    #[serde(rename = "is_ca")]
    pub content: MountedContent,
}

/// The part of a Secret that brokers read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MountedContent {
    Keys,
    Ca,
    RevocationLists,
}

/// This form is part of the restart hash, which must not change when the operator is upgraded.
impl serde::Serialize for MountedContent {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Keys | Self::Ca => serializer.serialize_bool(*self == Self::Ca),
            Self::RevocationLists => serializer.serialize_str(REVOCATION_LISTS),
        }
    }
}

impl SecretMount {
    #[must_use]
    pub fn path(&self) -> String {
        let folder = match self.content {
            MountedContent::Keys => "keys",
            MountedContent::Ca => "trust",
            MountedContent::RevocationLists => "revoked",
        };
        format!("{}/{folder}/{}", names::TLS_PATH, self.secret)
    }

    /// The only key that is mounted, because the Secret may also hold the private key of a CA.
    pub(crate) const fn only_key(&self) -> Option<&'static str> {
        match self.content {
            MountedContent::Keys => None,
            MountedContent::Ca => Some(CA_CERTIFICATE),
            MountedContent::RevocationLists => Some(REVOCATION_LISTS),
        }
    }

    pub(super) fn of_brokers(cluster: &Cluster) -> Self {
        Self { secret: names::broker_tls(&cluster.name_any()), content: MountedContent::Keys }
    }

    /// The certificate that a listener presents.
    pub(crate) fn keystore(cluster: &Cluster, listener: &Listener) -> Option<Self> {
        let has_issuer = cluster.spec.tls.as_ref().is_some_and(|tls| tls.issuer_ref.is_some());
        let managed = if has_issuer { names::listener_tls } else { names::broker_tls };
        let secret = listener.certificate_secret_name.clone().unwrap_or_else(|| managed(&cluster.name_any()));
        listener.tls.then_some(Self { secret, content: MountedContent::Keys })
    }

    fn ca(secret: Option<&String>) -> Option<Self> {
        secret.map(|secret| Self { secret: secret.clone(), content: MountedContent::Ca })
    }

    fn revocation_lists(listener: &Listener) -> Option<Self> {
        let secret = listener.authentication.crl_secret_name.clone()?;
        Some(Self { secret, content: MountedContent::RevocationLists })
    }

    fn file(&self, key: &str) -> String {
        format!("{}/{key}", self.path())
    }
}

/// The Secrets that broker pods mount, without duplicates.
#[must_use]
pub fn secret_mounts(cluster: &Cluster, mode: TlsMode) -> Vec<SecretMount> {
    if mode == TlsMode::Disabled {
        return Vec::new();
    }
    let of_listeners = cluster.spec.client_listeners().iter().flat_map(|listener| {
        let authentication = &listener.authentication;
        [
            SecretMount::keystore(cluster, listener),
            SecretMount::revocation_lists(listener),
            SecretMount::ca(authentication.ca_secret_name.as_ref()),
            SecretMount::ca(authentication.oauth.as_ref().and_then(|oauth| oauth.ca_secret_name.as_ref())),
        ]
    });
    let mut mounts: Vec<SecretMount> =
        of_listeners.flatten().chain([SecretMount::of_brokers(cluster)]).collect();
    mounts.sort();
    mounts.dedup();
    mounts
}

impl Listeners {
    /// The settings that all brokers share.
    #[must_use]
    pub fn settings(&self, cluster: &Cluster) -> Properties {
        let InterBroker { name, mode } = self.inter_broker;
        let protocol = if mode == TlsMode::Disabled { "PLAINTEXT" } else { "SSL" };
        let mut bound = vec![format!("{name}://:{}", names::KAFKA_PORT)];
        let mut protocols = vec![format!("{name}:{protocol}")];
        let mut settings = web::settings(cluster);
        for listener in cluster.spec.client_listeners().iter().filter(|one| !one.shares_inter_broker_port()) {
            let name = listener.name.to_uppercase();
            bound.push(format!("{name}://:{}", listener.port));
            protocols.push(format!("{name}:{}", listener.security_protocol().name()));
            settings.extend(prefixed(&name, client_settings(cluster, listener)));
        }
        let mut global = vec![
            ("listeners", bound.join(",")),
            ("listener.security.protocol.map", protocols.join(",")),
            ("inter.broker.listener.name", name.to_owned()),
            ("config.providers", "env".to_owned()),
            ("config.providers.env.class", ENVIRONMENT_PROVIDER.to_owned()),
        ];
        if mode != TlsMode::Disabled {
            global.push(("ottla.inter.broker.tls.mode", mode.as_str().to_owned()));
            settings.extend(prefixed(name, inter_broker_settings(cluster)));
        }
        // A broker that connects in plaintext is anonymous, and an authorizer would stop its replication.
        if self.lowest_mode.min(mode) >= TlsMode::Prefer || mode == TlsMode::Require {
            global.extend(authorization_settings(cluster));
        }
        settings.extend(global.into_iter().map(|(key, value)| (key.to_owned(), value)));
        settings
    }

    /// A broker's `advertised.listeners`, once all its addresses are known.
    #[must_use]
    pub fn advertised(&self, cluster: &Cluster, broker: i32, node_ip: &str) -> Option<String> {
        let own = format!("{}://{}:{}", self.inter_broker.name, pod_host(cluster, broker), names::KAFKA_PORT);
        let mut all = vec![own];
        for client in self.clients.iter().filter(|client| !client.listener.shares_inter_broker_port()) {
            // A dedicated controller has the listeners of the brokers, but no client is sent there.
            let address = if cluster.spec.is_controller_only(broker) {
                format!("{}:{}", pod_host(cluster, broker), client.listener.port)
            } else {
                client.brokers.get(&broker)?.advertised(node_ip)
            };
            all.push(format!("{}://{address}", client.listener.name.to_uppercase()));
        }
        Some(all.join(","))
    }
}

impl InterBroker {
    /// The client properties with which the CLI in a broker pod connects as that broker.
    #[must_use]
    pub fn command_config(self, cluster: &Cluster) -> Option<Properties> {
        let mut settings = broker_stores(cluster);
        settings.push(("security.protocol", "SSL".to_owned()));
        let settings = settings.into_iter().map(|(key, value)| (key.to_owned(), value));
        (self.mode >= TlsMode::Prefer).then(|| settings.collect())
    }
}

type Settings = Vec<(&'static str, String)>;

fn prefixed(listener: &str, settings: Settings) -> impl Iterator<Item = (String, String)> {
    let listener = listener.to_lowercase();
    settings.into_iter().map(move |(key, value)| (format!("listener.name.{listener}.{key}"), value))
}

fn broker_stores(cluster: &Cluster) -> Settings {
    let mount = SecretMount::of_brokers(cluster);
    vec![("ssl.keystore.location", mount.path()), ("ssl.truststore.location", mount.file(CA_CERTIFICATE))]
}

/// Only this listener trusts the cluster CA, and only here do subjects map to the reserved principals.
fn inter_broker_settings(cluster: &Cluster) -> Settings {
    let prefix = names::RESERVED_PRINCIPAL_PREFIX.trim_start_matches("User:");
    let mut settings = broker_stores(cluster);
    settings.push(("ssl.client.auth", "required".to_owned()));
    settings.push(("ssl.principal.mapping.rules", format!("RULE:^CN=([a-z]+)$/{prefix}$1/")));
    settings
}

fn client_settings(cluster: &Cluster, listener: &Listener) -> Settings {
    let authentication = &listener.authentication;
    let keystore = SecretMount::keystore(cluster, listener);
    let mut settings: Settings =
        keystore.iter().map(|mount| ("ssl.keystore.location", mount.path())).collect();
    if authentication.kind() == AuthenticationType::Tls {
        let truststore = match SecretMount::ca(authentication.ca_secret_name.as_ref()) {
            Some(mount) => mount.file(CA_CERTIFICATE),
            None => SecretMount::of_brokers(cluster).file(CLIENTS_CA_CERTIFICATE),
        };
        settings
            .extend([("ssl.client.auth", "required".to_owned()), ("ssl.truststore.location", truststore)]);
    }
    if let Some(mount) = SecretMount::revocation_lists(listener) {
        settings.push((ottla_security::tls::REVOCATION_LISTS, mount.file(REVOCATION_LISTS)));
    }
    let mechanisms = authentication.kind().sasl_mechanisms();
    if !mechanisms.is_empty() {
        settings.push(("sasl.enabled.mechanisms", mechanisms.join(",")));
    }
    settings.extend(authentication.oauth.iter().flat_map(oauth_settings));
    settings
}

fn oauth_settings(oauth: &OAuth) -> Settings {
    let mut settings = vec![
        ("sasl.oauthbearer.jwks.endpoint.url", oauth.jwks_url.clone()),
        ("sasl.oauthbearer.expected.issuer", oauth.issuer.clone()),
        ("sasl.oauthbearer.expected.audience", oauth.audience.clone()),
    ];
    settings.extend(oauth.user_name_claim.clone().map(|claim| ("sasl.oauthbearer.sub.claim.name", claim)));
    let options = match SecretMount::ca(oauth.ca_secret_name.as_ref()) {
        Some(mount) => format!("ssl.truststore.location=\"{}\"", mount.file(CA_CERTIFICATE)),
        None => format!(
            "ssl.truststore.location=\"{SERVICE_ACCOUNT_PATH}\" jwks.bearer.token.location=\"{SERVICE_ACCOUNT_PATH}/token\""
        ),
    };
    settings.push(("oauthbearer.sasl.jaas.config", format!("{OAUTH_LOGIN_MODULE} required {options};")));
    settings
}

fn authorization_settings(cluster: &Cluster) -> Settings {
    let Some(authorization) = cluster.spec.enabled_authorization() else { return Vec::new() };
    let own = [names::BROKER_IDENTITY, names::OPERATOR_IDENTITY]
        .map(|identity| format!("{}{identity}", names::RESERVED_PRINCIPAL_PREFIX));
    vec![
        ("authorizer.class.name", AUTHORIZER.to_owned()),
        ("super.users", [own.as_slice(), &authorization.super_users].concat().join(";")),
        ("allow.everyone.if.no.acl.found", authorization.allow_everyone_if_no_acl_found.to_string()),
    ]
}
