//! Gives `object_store` the broker's HTTP client.

use super::refusal::{Meaning, Refusal};
use async_trait::async_trait;
use http_body_util::BodyExt;
use hyper::StatusCode;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use ottla_http::{Client, Proxy};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// An upload gets a further second for each such part.
const MIN_BYTES_PER_SECOND: usize = 256 << 10;
/// Google Cloud Storage and R2 allow one write a second to a name, and may count a refused one.
const SAME_NAME_PAUSE: Duration = Duration::from_millis(1_100);
const MAX_ERROR_BYTES: usize = 64 << 10;

#[derive(Debug, Clone)]
pub(super) struct Connector(Arc<Client<HttpRequestBody>>);

impl Connector {
    /// Trusts the CAs of the system, or the public ones if it has none, and those in `ca_pem`. A private store can
    /// take its tokens from a public service.
    pub fn new(ca_pem: Option<&str>) -> Result<Self, Box<dyn Error>> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        }
        if let Some(pem) = ca_pem {
            let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
            let (valid, invalid) = roots.add_parsable_certificates(certificates.unwrap_or_default());
            if valid == 0 || invalid > 0 {
                return Err("ottla.tier.ca.file must have certificates in PEM format".into());
            }
        }
        Ok(Self(Arc::new(Client::new(Some(ottla_http::client::trusting(roots)), Proxy::OfEnvironment))))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http =
            options.get_config_value(&ClientConfigKey::AllowHttp).is_some_and(|value| value == "true");
        Ok(HttpClient::new(Service { connector: self.clone(), allows_http }))
    }
}

#[derive(Debug)]
struct Service {
    connector: Connector,
    allows_http: bool,
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.uri().scheme_str() != Some("https") && !self.allows_http {
            return Err(failure(
                HttpErrorKind::Unknown,
                "plain HTTP needs ottla.tier.allow.http=true".to_owned(),
            ));
        }
        let upload_time =
            Duration::from_secs((request.body().content_length() / MIN_BYTES_PER_SECOND) as u64);
        let timeout = RESPONSE_TIMEOUT + upload_time;
        let response = tokio::time::timeout(timeout, self.exchange(request)).await;
        response.map_err(|_| failure(HttpErrorKind::Timeout, format!("no response within {timeout:?}")))?
    }
}

impl Service {
    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.connector.0.send(request).await.map_err(|error| {
            // Every request of tiered storage may be repeated.
            let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
            failure(kind, with_causes(&error))
        })?;
        let (mut head, body) = response.into_parts();
        let body = if head.status.is_success() {
            HttpResponseBody::new(
                body.map_err(|error| failure(HttpErrorKind::Interrupted, with_causes(&error))),
            )
        } else {
            let bytes = ottla_http::read_body(body, MAX_ERROR_BYTES).await;
            let bytes = bytes.map_err(|error| failure(HttpErrorKind::Interrupted, error.to_string()))?;
            let refusal = Refusal::parse(&String::from_utf8_lossy(&bytes));
            match refusal.meaning(head.status) {
                Meaning::AsItSays => {}
                Meaning::TooSoon => {
                    tokio::time::sleep(SAME_NAME_PAUSE).await;
                    head.status = StatusCode::SERVICE_UNAVAILABLE;
                }
                Meaning::NotFromStore => {
                    let message = format!(
                        "404 Not Found without the error code of a store; check the endpoint and the proxy {refusal}"
                    );
                    return Err(failure(HttpErrorKind::Unknown, message));
                }
            }
            refusal.to_string().into()
        };
        Ok(HttpResponse::from_parts(head, body))
    }
}

fn with_causes(error: &dyn Error) -> String {
    let causes: Vec<String> =
        std::iter::successors(Some(error), |&error| error.source()).map(ToString::to_string).collect();
    causes.join(": ")
}

fn failure(kind: HttpErrorKind, message: String) -> HttpError {
    HttpError::new(kind, std::io::Error::other(message))
}
