//! The `sasl.oauthbearer.*` settings with which a listener validates tokens (KIP-768).

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::Uri;
use ottla_security::sasl::jaas::JaasConfig;
use ottla_security::sasl::oauth::ClaimRules;
use ottla_security::tls::TlsSettings;
use ottla_types::broker_key;

use super::error::ConfigError;
use super::listener_settings::ListenerSettings;
use super::sasl::JAAS;
use super::settings::RawSettings;
use super::{JavaOptions, jwks_proxy};
use ottla_http::Proxy;

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
/// The options of the login module, and the system properties that Java takes if it has none of them.
const JAVA_TRUSTSTORE: [(&str, &str); 3] = [
    ("ssl.truststore.location", "javax.net.ssl.trustStore"),
    ("ssl.truststore.password", "javax.net.ssl.trustStorePassword"),
    ("ssl.truststore.type", "javax.net.ssl.trustStoreType"),
];

#[derive(Debug, Clone)]
pub struct OAuthConfig {
    pub rules: Arc<ClaimRules>,
    pub endpoint: JwksEndpoint,
    /// Holds the bearer token that the endpoint requires, if it does.
    pub token_file: Option<PathBuf>,
    pub refresh_interval: Duration,
    /// The pause after a failed fetch, which doubles up to `max_backoff`.
    pub backoff: Duration,
    pub max_backoff: Duration,
    /// The system properties of Java that take the place of missing settings.
    pub(super) java_properties: Vec<&'static str>,
}

/// The location of the identity provider's public keys.
#[derive(Debug, Clone)]
pub enum JwksEndpoint {
    File(PathBuf),
    /// The trust store is in the `ssl.*` options of `sasl.jaas.config`, as in Kafka.
    Https {
        uri: Uri,
        tls: Box<TlsSettings>,
        proxy: Box<Proxy>,
    },
    /// Plain HTTP is safe only on the loopback interface, as to a sidecar.
    Loopback(Uri),
}

impl OAuthConfig {
    pub(super) fn parse(
        all: &RawSettings,
        settings: &ListenerSettings<'_>,
        jaas: &JaasConfig,
    ) -> Result<Self, ConfigError> {
        let mut java_properties = Vec::new();
        let endpoint = endpoint(settings, jaas, &JavaOptions::read(&all.providers), &mut java_properties)?;
        if jaas
            .option_names()
            .any(|name| name.starts_with("oauth.") || name.starts_with("unsecuredValidator"))
        {
            let reason =
                "the options oauth.* and unsecuredValidator* would not be enforced; use sasl.oauthbearer.*";
            return Err(settings.problem(JAAS, reason));
        }
        let issuer: String = settings.get(broker_key!(ISSUER));
        let rules = ClaimRules {
            audiences: settings.get(broker_key!("sasl.oauthbearer.expected.audience")),
            issuer: Some(issuer).filter(|issuer| !issuer.is_empty()),
            clock_skew_ms: 1000
                * settings.get::<i64>(broker_key!("sasl.oauthbearer.clock.skew.seconds")).max(0),
            subject_claim: settings.get(broker_key!("sasl.oauthbearer.sub.claim.name")),
            scope_claim: settings.get(broker_key!("sasl.oauthbearer.scope.claim.name")),
        };
        if rules.audiences.is_empty() && !all.get::<bool>(broker_key!("ottla.oauthbearer.any.audience")) {
            let reason = "must be set, or else tokens issued for other services would be accepted; \
                          ottla.oauthbearer.any.audience=true allows that";
            return Err(settings.problem("sasl.oauthbearer.expected.audience", reason));
        }
        if settings.explicit_value(ISSUER).is_none() {
            let reason = "must be set, because the tenants of a provider can share its keys; \
                          an empty value accepts every issuer";
            return Err(settings.problem(ISSUER, reason));
        }
        // A pause of zero would turn the refresh into a busy loop.
        let pause = |key| settings.get::<Duration>(key).max(Duration::from_millis(10));
        Ok(Self {
            rules: Arc::new(rules),
            endpoint,
            java_properties,
            token_file: jaas.option("jwks.bearer.token.location").map(PathBuf::from),
            refresh_interval: pause(broker_key!("sasl.oauthbearer.jwks.endpoint.refresh.ms")),
            backoff: pause(broker_key!("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms")),
            max_backoff: pause(broker_key!("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms")),
        })
    }
}

/// Adds the system properties that apply to `java_properties`.
fn endpoint(
    settings: &ListenerSettings<'_>,
    jaas: &JaasConfig,
    java: &JavaOptions,
    java_properties: &mut Vec<&'static str>,
) -> Result<JwksEndpoint, ConfigError> {
    let url = settings.explicit_value(URL).unwrap_or_default();
    if url.is_empty() {
        return Err(settings.problem(URL, "must be set for OAUTHBEARER; unsigned tokens are not supported"));
    }
    if let Some(path) = ottla_security::sasl::oauth::file_path(url) {
        return Ok(JwksEndpoint::File(path.into()));
    }
    match url.parse::<Uri>() {
        Ok(uri) if uri.scheme_str() == Some("https") => {
            let has_truststore = jaas.option_names().any(|name| name.starts_with("ssl.truststore."));
            let of_java: &[_] = if has_truststore { &[] } else { &JAVA_TRUSTSTORE };
            java_properties.extend(of_java.iter().map(|(_, property)| property));
            let value = |key| match of_java.iter().find(|(option, _)| *option == key) {
                Some((_, property)) => java.property(property),
                None => jaas.option(key),
            };
            let tls = TlsSettings::parse(&|key| value(key).map(str::to_owned))
                .map_err(|error| settings.problem(JAAS, error.to_string()))?;
            if settings.explicit_value(jwks_proxy::URL).is_none() {
                java_properties.extend(jwks_proxy::JAVA_PROPERTIES);
            }
            let proxy = Box::new(jwks_proxy::parse(settings, java, &uri)?);
            Ok(JwksEndpoint::Https { uri, tls: Box::new(tls), proxy })
        }
        Ok(uri) if uri.scheme_str() == Some("http") && uri.host().is_some_and(is_loopback) => {
            Ok(JwksEndpoint::Loopback(uri))
        }
        _ => {
            Err(settings.problem(URL, "must be an https: or file: URL; http: is allowed only for localhost"))
        }
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
