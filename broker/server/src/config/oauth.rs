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

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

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
}

/// The location of the identity provider's public keys.
#[derive(Debug, Clone)]
pub enum JwksEndpoint {
    File(PathBuf),
    /// The trust store is in the `ssl.*` options of `sasl.jaas.config`, as in Kafka.
    Https(Uri, Box<TlsSettings>),
    /// Plain HTTP is safe only on the loopback interface, as to a sidecar.
    Loopback(Uri),
}

impl OAuthConfig {
    pub(super) fn parse(
        all: &RawSettings,
        settings: &ListenerSettings<'_>,
        jaas: &JaasConfig,
    ) -> Result<Self, ConfigError> {
        let endpoint = endpoint(settings, jaas)?;
        if jaas
            .option_names()
            .any(|name| name.starts_with("oauth.") || name.starts_with("unsecuredValidator"))
        {
            let reason =
                "the options oauth.* and unsecuredValidator* would not be enforced; use sasl.oauthbearer.*";
            return Err(settings.problem(JAAS, reason));
        }
        let issuer: String = settings.get(broker_key!("sasl.oauthbearer.expected.issuer"));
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
        // A pause of zero would turn the refresh into a busy loop.
        let pause = |key| settings.get::<Duration>(key).max(Duration::from_millis(10));
        Ok(Self {
            rules: Arc::new(rules),
            endpoint,
            token_file: jaas.option("jwks.bearer.token.location").map(PathBuf::from),
            refresh_interval: pause(broker_key!("sasl.oauthbearer.jwks.endpoint.refresh.ms")),
            backoff: pause(broker_key!("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms")),
            max_backoff: pause(broker_key!("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms")),
        })
    }
}

fn endpoint(settings: &ListenerSettings<'_>, jaas: &JaasConfig) -> Result<JwksEndpoint, ConfigError> {
    let url = settings.explicit_value(URL).unwrap_or_default();
    if url.is_empty() {
        return Err(settings.problem(URL, "must be set for OAUTHBEARER; unsigned tokens are not supported"));
    }
    if let Some(path) = ottla_security::sasl::oauth::file_path(url) {
        return Ok(JwksEndpoint::File(path.into()));
    }
    match url.parse::<Uri>() {
        Ok(uri) if uri.scheme_str() == Some("https") => {
            let tls = TlsSettings::parse(&|key| jaas.option(key).map(str::to_owned))
                .map_err(|error| settings.problem(JAAS, error.to_string()))?;
            Ok(JwksEndpoint::Https(uri, Box::new(tls)))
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
