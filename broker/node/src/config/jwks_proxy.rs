//! The HTTP proxy through which a listener fetches the keys of its identity provider.

use super::error::{ConfigError, ConfigProblem, HIDDEN, Origin};
use super::java_options::JavaOptions;
use super::listener_settings::ListenerSettings;
use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::Uri;
use hyper::header::HeaderValue;
use ottla_http::Proxy;
use ottla_security::tls::matches_wildcards;

pub(super) const URL: &str = "ottla.oauthbearer.jwks.proxy.url";
const CREDENTIALS: &str = "ottla.oauthbearer.jwks.proxy.credentials";

const JAVA_HOST: &str = "https.proxyHost";
const JAVA_PORT: &str = "https.proxyPort";
const JAVA_EXCEPTIONS: &str = "http.nonProxyHosts";
/// The system properties that apply unless [`URL`] is set.
pub(super) const JAVA_PROPERTIES: [&str; 3] = [JAVA_HOST, JAVA_PORT, JAVA_EXCEPTIONS];
/// Java also reaches these hosts directly, unless its exceptions are set to nothing.
const LOOPBACK_HOSTS: &str = "localhost|127.*|[::1]";

pub(super) fn parse(
    settings: &ListenerSettings<'_>,
    java: &JavaOptions,
    endpoint: &Uri,
) -> Result<Proxy, ConfigError> {
    let malformed =
        || settings.problem(URL, format!("must be http://HOST:PORT; a login belongs in {CREDENTIALS}"));
    let address = match settings.explicit_value(URL) {
        Some("") => None,
        Some(url) => Some(address(url).ok_or_else(malformed)?),
        None if java.find(JAVA_HOST).is_some() => of_java(java, endpoint)?,
        None => return Ok(Proxy::OfEnvironment),
    };
    let credentials = settings.explicit_value(CREDENTIALS).filter(|credentials| !credentials.is_empty());
    let authorization = credentials.map(|credentials| {
        basic_authorization(credentials).ok_or_else(|| settings.problem(CREDENTIALS, "must be USER:PASSWORD"))
    });
    let authorization = authorization.transpose()?;
    Ok(address.map_or(Proxy::None, |address| Proxy::At { address, authorization }))
}

fn address(url: &str) -> Option<Uri> {
    let uri: Uri = url.parse().ok()?;
    let authority = uri.authority()?;
    let is_plain = uri.scheme_str() == Some("http") && uri.path() == "/" && !authority.as_str().contains('@');
    let has_valid_port = authority.port().is_some() || authority.as_str() == authority.host();
    (is_plain && has_valid_port && !authority.host().is_empty()).then_some(uri)
}

fn of_java(java: &JavaOptions, endpoint: &Uri) -> Result<Option<Uri>, ConfigError> {
    let Some(option) = java.find(JAVA_HOST) else { return Ok(None) };
    let host = java.property(JAVA_HOST).unwrap_or_default();
    let exceptions = match java.property(JAVA_EXCEPTIONS) {
        Some("") => String::new(),
        listed => format!("{}|{LOOPBACK_HOSTS}", listed.unwrap_or_default().to_ascii_lowercase()),
    };
    let target = endpoint.host().unwrap_or_default().to_ascii_lowercase();
    if host.is_empty() || exceptions.split('|').any(|pattern| matches_wildcards(pattern.trim(), &target)) {
        return Ok(None);
    }
    let port = java.property(JAVA_PORT).unwrap_or("443");
    address(&format!("http://{host}:{port}")).map(Some).ok_or_else(|| {
        let reason = format!("must be a host without a scheme, and -D{JAVA_PORT} a port");
        let origin = Origin::Environment { variable: option.variable.to_owned() };
        ConfigProblem::bad_value(&format!("-D{JAVA_HOST}"), HIDDEN, reason).at(&origin)
    })
}

fn basic_authorization(credentials: &str) -> Option<HeaderValue> {
    credentials.split_once(':')?;
    let mut value = HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(credentials))).ok()?;
    value.set_sensitive(true);
    Some(value)
}
