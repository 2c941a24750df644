//! Routing and handlers for the HTTP endpoints.

use std::io::Write;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{ACCEPT_ENCODING, ALLOW, CONTENT_ENCODING, HeaderValue, VARY};
use hyper::{Method, Request, StatusCode};
use ottla_metadata::memory::Charge;
use ottla_observability::http::{self, HttpResponse, Peer, text};
use tokio::time::Instant;

use super::MAX_BODY_BYTES;
use crate::observability::logging::Levels;
use ottla_node::metrics::Metrics;

const INDEX: &str = "Ottla\n\n/metrics   metrics for Prometheus\n/livez     liveness probe\n\
                     /readyz    readiness probe\n/loglevel  log level (GET, PUT)\n";

/// The checks behind the probes. They must be cheap, must not block, and fail with a one-line reason.
pub trait Health: Send + Sync {
    /// Fails if only a restart can recover the broker.
    fn live(&self) -> Result<(), String>;
    /// Fails if the broker is not serving or has replicas out of sync.
    fn ready(&self) -> Result<(), String>;
}

/// The state shared by all HTTP handlers.
#[derive(Clone)]
pub struct HttpState {
    pub metrics: Arc<Metrics>,
    pub health: Arc<dyn Health>,
    pub levels: Levels,
    /// The broker demands a login or has ACLs. This port knows neither, so it must change nothing.
    pub is_read_only: bool,
}

/// Once unread `/metrics` responses exceed this size, the newest is reused instead of rendering another. This
/// bounds the memory that slow clients can hold.
const UNREAD_BYTES: usize = 8 << 20;

/// Renders the metrics for one client at a time, and tracks the responses that are still being sent.
#[derive(Debug, Default)]
pub(super) struct Scrapes(tokio::sync::Mutex<InFlightBodies>);

#[derive(Debug, Default)]
struct InFlightBodies {
    plain: Vec<Weak<Scrape>>,
    gzip: Vec<Weak<Scrape>>,
}

#[derive(Debug)]
struct Scrape {
    body: Vec<u8>,
    /// The clients that have asked before this time share the scrape.
    began_at: Instant,
    _charge: Charge,
}

struct SharedScrape(Arc<Scrape>);

impl AsRef<[u8]> for SharedScrape {
    fn as_ref(&self) -> &[u8] {
        &self.0.body
    }
}

impl Scrapes {
    async fn respond(&self, metrics: &Metrics, is_gzip: bool) -> HttpResponse {
        let mut response = http::metrics(self.render(metrics, is_gzip).await);
        response.headers_mut().insert(VARY, HeaderValue::from_name(ACCEPT_ENCODING));
        if is_gzip {
            response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        response
    }

    async fn render(&self, metrics: &Metrics, is_gzip: bool) -> Bytes {
        let asked_at = Instant::now();
        let mut all = self.0.lock().await;
        let sent = if is_gzip { &mut all.gzip } else { &mut all.plain };
        sent.retain(|scrape| scrape.strong_count() > 0);
        let unread: Vec<Arc<Scrape>> = sent.iter().filter_map(Weak::upgrade).collect();
        let is_full = unread.iter().map(|scrape| scrape.body.len()).sum::<usize>() > UNREAD_BYTES;
        if let Some(newest) =
            unread.into_iter().next_back().filter(|newest| is_full || asked_at < newest.began_at)
        {
            return Bytes::from_owner(SharedScrape(newest));
        }
        let began_at = Instant::now();
        let mut body = metrics.scrape().await.into_bytes();
        let mut charge = metrics.charge(body.len());
        if is_gzip {
            body = ottla_node::process::blocking::run_if(true, || gzip(&body));
            charge.set(body.len());
        }
        body.shrink_to_fit();
        let scrape = Arc::new(Scrape { body, began_at, _charge: charge });
        sent.push(Arc::downgrade(&scrape));
        Bytes::from_owner(SharedScrape(scrape))
    }
}

pub(super) async fn respond(
    state: HttpState,
    scrapes: Arc<Scrapes>,
    peer: Peer,
    request: Request<Incoming>,
) -> HttpResponse {
    let get = matches!(*request.method(), Method::GET | Method::HEAD);
    let path = request.uri().path().trim_end_matches('/').to_owned();
    match path.as_str() {
        "/loglevel" if request.method() == Method::PUT && state.is_read_only => text(
            StatusCode::FORBIDDEN,
            "this broker is secured, so a change needs a login: ottla config set broker-logger/ID root=DEBUG\n",
        ),
        "/loglevel" if request.method() == Method::PUT && peer == Peer::Remote => text(
            StatusCode::FORBIDDEN,
            "the log level can be changed only from localhost; use kubectl port-forward\n",
        ),
        "/loglevel" if request.method() == Method::PUT => set_level(&state, request.into_body()).await,
        "/loglevel" if get => text(StatusCode::OK, state.levels.current() + "\n"),
        "/loglevel" => not_allowed("GET, HEAD, PUT"),
        "" | "/metrics" | "/livez" | "/readyz" if !get => not_allowed("GET, HEAD"),
        "" => text(StatusCode::OK, INDEX),
        "/metrics" => scrapes.respond(&state.metrics, accepts_gzip(&request)).await,
        "/livez" => health(state.health.live()),
        "/readyz" => health(state.health.ready()),
        _ => text(StatusCode::NOT_FOUND, "not found\n"),
    }
}

fn accepts_gzip(request: &Request<Incoming>) -> bool {
    let headers =
        request.headers().get_all(ACCEPT_ENCODING).into_iter().filter_map(|value| value.to_str().ok());
    headers.flat_map(|value| value.split(',')).any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, ""));
        coding.trim().eq_ignore_ascii_case("gzip")
            && weight.trim().trim_start_matches("q=").parse() != Ok(0.0)
    })
}

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::new(2));
    encoder.write_all(text).and_then(|()| encoder.finish()).expect("writing to a Vec cannot fail")
}

async fn set_level(state: &HttpState, body: Incoming) -> HttpResponse {
    let Ok(body) = Limited::new(body, MAX_BODY_BYTES).collect().await else {
        return text(StatusCode::PAYLOAD_TOO_LARGE, format!("the body exceeds {MAX_BODY_BYTES} bytes\n"));
    };
    let bytes = body.to_bytes();
    let Ok(directives) = std::str::from_utf8(&bytes) else {
        return text(StatusCode::BAD_REQUEST, "the body is not valid UTF-8\n");
    };
    match state.levels.set(directives.trim()) {
        Ok(()) => {
            let levels = state.levels.current();
            tracing::info!("log levels are now {levels}");
            tracing::info!(target: ottla_types::security::AUDIT_TARGET, listener = "HTTP", action = "set log level", detail = levels, "change applied");
            text(StatusCode::OK, levels + "\n")
        }
        Err(error) => text(StatusCode::BAD_REQUEST, format!("{error}\n")),
    }
}

fn health(state: Result<(), String>) -> HttpResponse {
    match state {
        Ok(()) => text(StatusCode::OK, "ok\n"),
        Err(reason) => text(StatusCode::SERVICE_UNAVAILABLE, reason + "\n"),
    }
}

fn not_allowed(methods: &'static str) -> HttpResponse {
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "method not allowed\n");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(methods));
    response
}
