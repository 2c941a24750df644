//! Sends requests to a bucket, a schema registry or an identity provider.
//!
//! Redirects are not followed, so a server cannot send the client and its credentials to another host.

use crate::BoxError;
use crate::proxy::{Proxy, Route};
use bytes::Bytes;
use http_body_util::Empty;
use hyper::body::{Body, Incoming};
use hyper::header::{HeaderValue, USER_AGENT};
use hyper::{Request, Response};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

pub use legacy::Error;

/// S3 closes a connection that has been idle for about 20 seconds.
const POOL_TIMEOUT: Duration = Duration::from_secs(15);
const POOL_CONNECTIONS: usize = 16;
/// Each piece of a response gets a new buffer. From 128 KiB on, the allocator would map fresh pages for every one.
const BUFFER_BYTES: usize = 96 << 10;

/// A pool of connections, for requests with bodies of type `B`. The caller limits the time of a request.
#[derive(Debug)]
pub struct Client<B = Empty<Bytes>>(legacy::Client<HttpsConnector<Route>, B>);

impl<B> Client<B>
where
    B: Body<Data: Send, Error: Into<BoxError>> + Send + Unpin + 'static,
{
    /// Without `tls`, the client trusts no HTTPS server.
    #[must_use]
    pub fn new(tls: Option<ClientConfig>, proxy: Proxy) -> Self {
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls.unwrap_or_else(|| trusting(RootCertStore::empty())))
            .https_or_http()
            .enable_http1()
            .wrap_connector(Route::new(proxy));
        let client = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(POOL_TIMEOUT)
            .pool_max_idle_per_host(POOL_CONNECTIONS)
            .http1_max_buf_size(BUFFER_BYTES)
            .build(connector);
        Self(client)
    }

    pub async fn send(&self, mut request: Request<B>) -> Result<Response<Incoming>, Error> {
        let agent = HeaderValue::from_static(concat!("ottla/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        self.0.request(request).await
    }
}

/// The TLS settings of a client that has no certificate of its own.
#[must_use]
pub fn trusting(roots: RootCertStore) -> ClientConfig {
    // The process has two providers and no default.
    ClientConfig::builder_with_provider(Arc::new(crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has the default versions of TLS")
        .with_root_certificates(roots)
        .with_no_client_auth()
}
