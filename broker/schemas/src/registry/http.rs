//! Sends requests to the servers of a registry.

use super::credentials::{Access, Credentials};
use crate::brief;
use crate::source::{MAX_SOURCE_BYTES, TOO_LARGE};
use bytes::Bytes;
use http_body_util::{Empty, LengthLimitError};
use hyper::header::{ACCEPT, AUTHORIZATION};
use hyper::{Request, StatusCode};
use ottla_http::{Client, Proxy};
use ottla_security::tls::ClientTls;
use std::error::Error;
use std::fmt;
use std::time::{Duration, Instant};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// For one schema with all its references.
const SESSION_TIMEOUT: Duration = Duration::from_secs(20);
/// After no server has answered, requests fail at once for this long.
const PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone)]
pub(crate) enum Failure {
    NotFound,
    /// The schema itself is too large or malformed.
    Unusable(String),
    Refused(String),
    /// No server has answered.
    Unavailable(String),
}

impl Failure {
    /// Whether the fault lies with the registry or the access to it, so that the schema may load later.
    pub const fn can_pass(&self) -> bool {
        matches!(self, Self::Refused(_) | Self::Unavailable(_))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFound => out.write_str("the registry does not know it"),
            Self::Unusable(cause) | Self::Refused(cause) | Self::Unavailable(cause) => out.write_str(cause),
        }
    }
}

pub(super) struct Servers {
    /// The one that has answered last is first.
    urls: Vec<String>,
    access: Access,
    outage: Option<(Instant, String)>,
}

/// The requests for one schema, which share their connections and their limits.
pub(super) struct Session<'a> {
    servers: &'a mut Servers,
    credentials: Credentials,
    client: Client,
    began: Instant,
    bytes_left: usize,
}

impl Servers {
    pub const fn new(urls: Vec<String>, access: Access) -> Self {
        Self { urls, access, outage: None }
    }

    /// Reads the credentials again, so that they can change without a restart.
    pub async fn session(&mut self) -> Result<Session<'_>, Failure> {
        if let Some((_, cause)) = self.outage.as_ref().filter(|(since, _)| since.elapsed() < PAUSE) {
            return Err(Failure::Unavailable(cause.clone()));
        }
        let access = self.access.clone();
        // A host without an HTTPS registry may have no CAs.
        let needs_tls = self.urls.iter().any(|url| url.starts_with("https:"));
        let loaded = tokio::task::spawn_blocking(move || {
            let credentials = access.read()?;
            let tls = needs_tls.then(|| ClientTls::load(&credentials.tls)).transpose().map_err(brief)?;
            Ok((credentials, tls))
        });
        let (credentials, tls) = loaded.await.map_err(brief).flatten().map_err(|error| {
            Failure::Unavailable(format!("the credentials for the registry are unusable: {error}"))
        })?;
        let client = Client::new(tls.map(|tls| (*tls.config()).clone()), Proxy::OfEnvironment);
        Ok(Session {
            servers: self,
            credentials,
            client,
            began: Instant::now(),
            bytes_left: MAX_SOURCE_BYTES,
        })
    }
}

impl Session<'_> {
    /// Tries one server after the other.
    pub async fn get(&mut self, path: &str) -> Result<Bytes, Failure> {
        let mut cause = "the registry is too slow".to_owned();
        let mut is_outage = true;
        for url in self.servers.urls.clone() {
            if self.began.elapsed() > SESSION_TIMEOUT {
                break;
            }
            cause = match tokio::time::timeout(REQUEST_TIMEOUT, self.request(&url, path)).await {
                Ok(Ok((status, _)))
                    if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS =>
                {
                    // This status can concern a single schema.
                    is_outage &= status != StatusCode::INTERNAL_SERVER_ERROR;
                    format!("the registry at {url} answers with {status}")
                }
                Ok(Ok((status, body))) => {
                    self.bytes_left -= body.len();
                    return judge(&url, status, body);
                }
                Ok(Err(error)) if error.is::<LengthLimitError>() => {
                    return Err(Failure::Unusable(TOO_LARGE.to_owned()));
                }
                Ok(Err(error)) => format!("the registry at {url} cannot be reached: {}", root_cause(&*error)),
                Err(_) => format!("the registry at {url} does not answer"),
            };
            self.servers.urls.rotate_left(1);
        }
        self.servers.outage = is_outage.then(|| (Instant::now(), cause.clone()));
        Err(Failure::Unavailable(cause))
    }

    async fn request(
        &self,
        url: &str,
        path: &str,
    ) -> Result<(StatusCode, Bytes), Box<dyn Error + Send + Sync>> {
        let mut request = Request::get(format!("{url}{path}"))
            .header(ACCEPT, "application/vnd.schemaregistry.v1+json, application/json");
        if let Some(authorization) = &self.credentials.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let response = self.client.send(request.body(Empty::new())?).await?;
        let status = response.status();
        Ok((status, ottla_http::read_body(response.into_body(), self.bytes_left).await?))
    }
}

fn judge(url: &str, status: StatusCode, body: Bytes) -> Result<Bytes, Failure> {
    #[derive(serde::Deserialize)]
    struct Refusal {
        error_code: u32,
    }
    // A wrong path also gives 404, but no code that names a subject, a version or a schema.
    let names_what_is_missing =
        || serde_json::from_slice(&body).is_ok_and(|Refusal { error_code }| error_code / 100 == 404);
    let advice = match status {
        StatusCode::OK => return Ok(body),
        StatusCode::NOT_FOUND if names_what_is_missing() => return Err(Failure::NotFound),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => "check the login",
        _ => "check the URL",
    };
    Err(Failure::Refused(format!("the registry at {url} answers with {status}; {advice}")))
}

fn root_cause(error: &(dyn Error + 'static)) -> String {
    // An I/O error does not name the error within it as its source.
    if let Some(inner) = error.downcast_ref().and_then(std::io::Error::get_ref) {
        return root_cause(inner);
    }
    match (error.downcast_ref().map(ottla_security::tls::explain), error.source()) {
        (Some(of_tls), _) => brief(of_tls).replace(
            "ssl.truststore.location",
            "schema.registry.ssl.truststore.location, or a broker's ca.crt",
        ),
        (None, Some(cause)) => root_cause(cause),
        (None, None) => brief(error),
    }
}
