//! Keeps the identity provider's signing keys current (KIP-768).
//!
//! A failed fetch leaves the previous keys in use. An unreachable provider does not stop the broker from
//! starting, because the other mechanisms and listeners work without it.

use arc_swap::ArcSwapOption;
use http_body_util::Empty;
use hyper::Request;
use hyper::header::{ACCEPT, AUTHORIZATION, HeaderValue};
use ottla_http::{Client, Proxy};
use ottla_node::config::{JwksEndpoint, OAuthConfig};
use ottla_node::network::RepeatLimit;
use ottla_node::process::clock::Clock;
use ottla_security::sasl::FailureReason;
use ottla_security::sasl::oauth::{JwtValidator, KeySet, UnknownKeys};
use ottla_security::tls::{ClientTls, TlsSettings};
use ottla_text::read_text;
use ottla_types::backoff::Backoff;
use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{Mutex, watch};

const DOCUMENT_BYTES: usize = 1 << 20;
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);
/// A request waits this long for the fetch in progress, and as long for its own.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Reading a file is cheap, so a key that is removed from it is revoked sooner.
const FILE_INTERVAL: Duration = Duration::from_secs(10);

type FetchError = Box<dyn Error + Send + Sync>;

pub(super) struct Jwks {
    listener: String,
    config: OAuthConfig,
    clock: Clock,
    /// `None` until the first fetch has succeeded.
    keys: ArcSwapOption<KeySet>,
    /// The last usable trust store for the endpoint.
    tls: Arc<ArcSwapOption<ClientTls>>,
    /// Held during a fetch, so that clients with the same new key wait for one request.
    fetching: Mutex<UnknownKeys>,
    /// True from a failed fetch until the next successful one.
    is_failing: watch::Sender<bool>,
    failures: AtomicU64,
}

impl Jwks {
    pub fn new(listener: &str, config: OAuthConfig, clock: Clock) -> io::Result<Arc<Self>> {
        let first_tls = ArcSwapOption::empty();
        let keys = match &config.endpoint {
            JwksEndpoint::File(path) => read_key_set(path).map(Some),
            JwksEndpoint::Https { tls, .. } => load_trust(tls, &first_tls).map(|_| None),
            JwksEndpoint::Loopback(_) => Ok(None),
        };
        let keys = config.token_file.as_deref().map(read_token).transpose().and(keys).map_err(|error| {
            io::Error::other(format!("sasl.oauthbearer.jwks.endpoint.url of listener {listener}: {error}"))
        })?;
        Ok(Arc::new(Self {
            listener: listener.to_owned(),
            config,
            clock,
            keys: ArcSwapOption::from_pointee(keys),
            tls: Arc::new(first_tls),
            fetching: Mutex::default(),
            is_failing: watch::Sender::new(false),
            failures: AtomicU64::new(0),
        }))
    }

    pub fn validator(&self) -> Option<JwtValidator> {
        Some(JwtValidator { rules: self.config.rules.clone(), keys: self.keys.load_full()? })
    }

    fn has_key(&self, key_id: &str) -> bool {
        self.keys.load().as_ref().is_some_and(|keys| keys.contains(key_id))
    }

    /// True if no token can be verified, although a fetch has ended.
    pub fn lacks_keys(&self) -> bool {
        self.keys.load().as_ref().map_or(self.failures() > 0, |keys| keys.is_empty())
    }

    /// True if the keys in use may be outdated, because the last fetch has failed.
    pub fn has_stale_keys(&self) -> bool {
        *self.is_failing.borrow() && !self.lacks_keys()
    }

    pub fn failures(&self) -> u64 {
        self.failures.load(Relaxed)
    }

    pub async fn refresh_periodically(self: Arc<Self>) {
        let OAuthConfig { refresh_interval, backoff: first_backoff, max_backoff, .. } = self.config;
        let is_file = matches!(self.config.endpoint, JwksEndpoint::File(_));
        let interval = if is_file { refresh_interval.min(FILE_INTERVAL) } else { refresh_interval };
        let mut backoff = Backoff::new(first_backoff, max_backoff);
        let mut failing = self.is_failing.subscribe();
        loop {
            let fetching = self.fetching.lock().await;
            let has_succeeded = self.refresh(FETCH_TIMEOUT).await;
            drop(fetching);
            if has_succeeded && !self.lacks_keys() {
                backoff.reset();
                // A fetch for an unknown key that fails, or finds no key at all, is repeated like a periodic one.
                let failure = failing.wait_for(|is_failing| *is_failing || self.lacks_keys());
                let has_failed = tokio::time::timeout(interval, failure).await.is_ok();
                if !has_failed {
                    continue;
                }
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Fetches the keys if the provider may have begun to sign with a new one. Fails if the provider cannot tell,
    /// because clients give up after a refusal. No login waits for a provider that is known to fail.
    pub async fn fetch_if_unknown(&self, key_id: String) -> Result<(), FailureReason> {
        let is_worth_asking = || !self.has_key(&key_id) && !*self.is_failing.borrow();
        if is_worth_asking() {
            let turn = tokio::time::timeout(REQUEST_TIMEOUT, self.fetching.lock()).await;
            let mut fetching = turn.map_err(|_| FailureReason::NoKeySet)?;
            if is_worth_asking() && fetching.should_fetch(&key_id, self.clock.now_ms()) {
                self.refresh(REQUEST_TIMEOUT).await;
            }
        }
        let is_failing = *self.is_failing.borrow();
        if is_failing && !self.has_key(&key_id) { Err(FailureReason::NoKeySet) } else { Ok(()) }
    }

    pub async fn refresh_now(&self) -> bool {
        let Ok(_fetching) = tokio::time::timeout(REQUEST_TIMEOUT, self.fetching.lock()).await else {
            return false;
        };
        self.refresh(REQUEST_TIMEOUT).await
    }

    async fn refresh(&self, limit: Duration) -> bool {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let fetched = tokio::time::timeout(limit, fetch(self.config.clone(), self.tls.clone())).await;
        let error = match fetched.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(keys) => {
                if keys.is_empty() && LIMIT.pass((&self.listener, "empty")).is_some() {
                    tracing::warn!(
                        listener = self.listener,
                        "the JWKS has no usable signing key, so every token is refused"
                    );
                }
                self.keys.store(Some(Arc::new(keys)));
                self.is_failing.send_replace(false);
                return true;
            }
            Err(error) => error,
        };
        self.is_failing.send_replace(true);
        self.failures.fetch_add(1, Relaxed);
        if let Some(suppressed) = LIMIT.pass(&self.listener) {
            let (listener, error) = (&self.listener, &*error as &(dyn Error + 'static));
            tracing::warn!(
                listener,
                error,
                suppressed,
                "cannot fetch the JWKS; the previous keys stay in use"
            );
        }
        false
    }
}

/// Reads the trust store into `last_usable`, which applies if the file is damaged.
fn load_trust(
    settings: &TlsSettings,
    last_usable: &ArcSwapOption<ClientTls>,
) -> Result<Arc<ClientTls>, FetchError> {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    let error = match ClientTls::load(settings).map(Arc::new) {
        Ok(loaded) => {
            last_usable.store(Some(loaded.clone()));
            return Ok(loaded);
        }
        Err(error) => error,
    };
    let Some(previous) = last_usable.load_full() else { return Err(error.into()) };
    if LIMIT.pass(()).is_some() {
        tracing::warn!(
            error = error.reason,
            "cannot reload the trust store for the JWKS endpoint; the previous one stays in use"
        );
    }
    Ok(previous)
}

async fn fetch(
    config: OAuthConfig,
    last_usable: Arc<ArcSwapOption<ClientTls>>,
) -> Result<KeySet, FetchError> {
    let mut request = Request::builder().header(ACCEPT, "application/json, application/jwk-set+json, */*");
    // The token is read each time, because the kubelet replaces it before it expires.
    if let Some(path) = config.token_file {
        request =
            request.header(AUTHORIZATION, ottla_runtime::spawn_blocking(move || read_token(&path)).await??);
    }
    match config.endpoint {
        JwksEndpoint::File(path) => ottla_runtime::spawn_blocking(move || read_key_set(&path)).await?,
        JwksEndpoint::Loopback(uri) => get(Client::new(None, Proxy::None), request.uri(uri)).await,
        JwksEndpoint::Https { uri, tls, proxy } => {
            // The trust store is read each time, so that it can change without a restart.
            let tls = ottla_runtime::spawn_blocking(move || load_trust(&tls, &last_usable)).await??;
            get(Client::new(Some((*tls.config()).clone()), *proxy), request.uri(uri)).await
        }
    }
}

async fn get(client: Client, request: hyper::http::request::Builder) -> Result<KeySet, FetchError> {
    let response = client.send(request.body(Empty::new())?).await?;
    if !response.status().is_success() {
        return Err(format!("the endpoint responded with {}", response.status()).into());
    }
    Ok(KeySet::parse(&ottla_http::read_body(response.into_body(), DOCUMENT_BYTES).await?)?)
}

fn read_key_set(path: &Path) -> Result<KeySet, FetchError> {
    Ok(KeySet::parse(read_text(path)?.as_bytes())?)
}

fn read_token(path: &Path) -> Result<HeaderValue, FetchError> {
    let header = HeaderValue::try_from(format!("Bearer {}", read_text(path)?.trim()));
    Ok(header.map_err(|_| format!("{} must hold a token on one line", path.display()))?)
}
