//! The HTTPS endpoint of the webhook.
//!
//! A response names resources of all watched namespaces, so the path of a request must be the token from the
//! webhook's configuration. The files are read for each connection, since rollbacks are rare.

use super::Guard;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, StatusCode};
use k8s_openapi::api::core::v1::Secret;
use ottla_http::server::Server;
use ottla_observability::http::{HttpResponse, text};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, crypto};

const SERVER: Server = Server {
    max_connections: 32,
    max_header_bytes: 32 << 10,
    receive_timeout: Duration::from_secs(10),
    max_connection_age: Duration::from_secs(10),
    closing_timeout: Duration::from_secs(30),
};
/// A Secret has at most 1 MiB before it is encoded.
const MAX_BODY_BYTES: usize = 2 << 20;

#[derive(Deserialize)]
struct AdmissionReview {
    request: AdmissionRequest,
}

#[derive(Deserialize)]
struct AdmissionRequest {
    uid: String,
    object: Secret,
}

/// Serves the webhook until the future is dropped.
pub(crate) async fn serve(listener: TcpListener, guard: Guard) {
    let guard = Arc::new(guard);
    let spawn = |stream, _| {
        let guard = guard.clone();
        tokio::spawn(async move {
            if let Err(error) = connection(stream, guard).await {
                tracing::warn!(error = format!("{error:#}"), "a connection to the rollback guard failed");
            }
        })
    };
    SERVER.accept(listener, spawn).await;
}

async fn connection(stream: TcpStream, guard: Arc<Guard>) -> anyhow::Result<()> {
    let certificate = CertificateDer::from_pem_file(guard.certificates.join("tls.crt"))?;
    let key = PrivateKeyDer::from_pem_file(guard.certificates.join("tls.key"))?;
    let config = ServerConfig::builder_with_provider(Arc::new(crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)?;
    let stream = SERVER.handshake(stream, Arc::new(config)).await?;
    let token = std::fs::read(guard.certificates.join("token"))?;
    SERVER.respond(Box::new(stream), move |request| respond(request, guard.clone(), token.clone())).await;
    Ok(())
}

async fn respond(request: Request<Incoming>, guard: Arc<Guard>, token: Vec<u8>) -> HttpResponse {
    if !bool::from(request.uri().path().trim_start_matches('/').as_bytes().ct_eq(&token)) {
        return text(StatusCode::NOT_FOUND, "not found\n");
    }
    let body = ottla_http::read_body(request.into_body(), MAX_BODY_BYTES).await.ok();
    let Some(AdmissionReview { request }) = body.and_then(|body| serde_json::from_slice(&body).ok()) else {
        return text(StatusCode::BAD_REQUEST, "expected an AdmissionReview of a Secret\n");
    };
    let verdict = guard.review(&request.uid, &request.object).await;
    let review = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": verdict});
    let mut response = text(StatusCode::OK, review.to_string());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
