//! The HTTPS endpoint of the webhook.
//!
//! A response names resources of all watched namespaces, so the path of a request must be the token from the
//! webhook's configuration. The files are read for each connection, since rollbacks are rare.

use super::Guard;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Secret;
use ottla_observability::http::{HttpResponse, text};
use serde::Deserialize;
use serde_json::json;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, crypto};

/// A further connection evicts the oldest, so that idle ones cannot lock out the API server.
const MAX_CONNECTIONS: usize = 32;
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(30);
const MAX_HEADER_BYTES: usize = 32 << 10;
/// A Secret has at most 1 MiB before it is encoded.
const MAX_BODY_BYTES: usize = 2 << 20;
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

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
    let (guard, mut connections) = (Arc::new(guard), VecDeque::<JoinHandle<()>>::new());
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        connections.retain(|task| !task.is_finished());
        if connections.len() >= MAX_CONNECTIONS
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
        }
        let guard = guard.clone();
        connections.push_back(tokio::spawn(async move {
            if let Ok(Err(error)) = tokio::time::timeout(MAX_CONNECTION_AGE, connection(stream, &guard)).await
            {
                tracing::warn!(error = format!("{error:#}"), "a connection to the rollback guard failed");
            }
        }));
    }
}

async fn connection(stream: TcpStream, guard: &Guard) -> anyhow::Result<()> {
    let certificate = CertificateDer::from_pem_file(guard.certificates.join("tls.crt"))?;
    let key = PrivateKeyDer::from_pem_file(guard.certificates.join("tls.key"))?;
    let config = ServerConfig::builder_with_provider(Arc::new(crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)?;
    let stream = TokioIo::new(TlsAcceptor::from(Arc::new(config)).accept(stream).await?);
    let service = service_fn(|request| respond(request, guard));
    Ok(http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(MAX_HEADER_BYTES)
        .serve_connection(stream, service)
        .await?)
}

async fn respond(request: Request<Incoming>, guard: &Guard) -> anyhow::Result<HttpResponse> {
    let token = std::fs::read(guard.certificates.join("token"))?;
    if !bool::from(request.uri().path().trim_start_matches('/').as_bytes().ct_eq(&token)) {
        return Ok(text(StatusCode::NOT_FOUND, "not found\n"));
    }
    let body = Limited::new(request.into_body(), MAX_BODY_BYTES).collect().await.ok();
    let Some(AdmissionReview { request }) =
        body.and_then(|body| serde_json::from_slice(&body.to_bytes()).ok())
    else {
        return Ok(text(StatusCode::BAD_REQUEST, "expected an AdmissionReview of a Secret\n"));
    };
    let verdict = guard.review(&request.uid, &request.object).await;
    let review = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": verdict});
    let mut response = text(StatusCode::OK, review.to_string());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}
