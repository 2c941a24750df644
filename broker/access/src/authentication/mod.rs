//! SASL authentication: runs the state machines of [`ottla_security::sasl`] for each connection.
//!
//! Every request passes [`Authenticator::screen`] before any other handler, including the inter-broker APIs.
//!
//! Invariants:
//! - On a SASL listener, nothing but ApiVersions is handled before the client has authenticated.
//! - Password hashes and signature checks run on the blocking pool, on at most half of the CPUs.
//! - Clients are verified only once the metadata is current. Other brokers cannot wait for that, because the
//!   metadata depends on them, so only their users can log in earlier.
//! - A login succeeds only if its credential is still in force at its end.

mod access_keys;
pub mod bootstrap_users;
pub mod console;
mod exchange;
mod jwks;
mod listener;
mod outcomes;

use exchange::SaslRequest;
use listener::SaslListener;
use ottla_metadata::Image;
use ottla_node::authorization::Authorization;
use ottla_node::config::{BrokerConfig, ConfigError};
use ottla_node::metadata::Metadata;
use ottla_node::metrics::Metrics;
use ottla_node::network::login_state::StoredCredentials;
use ottla_node::network::{BoxFuture, ConnectionInfo, Request, Response};
use ottla_node::process::clock::Clock;
use ottla_node::tls::Tls;
use ottla_protocol::{ApiKey, api};
use ottla_replication::membership::registration::Registration;
use ottla_security::sasl::{Mechanism, RequestKind, Step, Verdict};
use outcomes::{Attempt, AttemptResult};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Semaphore, SetOnce};
use tokio::task::JoinSet;

/// How long a client's request waits for startup. Then its connection is closed, so that it tries another
/// broker.
pub const STARTUP_WAIT: std::time::Duration = std::time::Duration::from_secs(2);

/// Authenticates the connections of all SASL listeners.
pub struct Authenticator {
    listeners: BTreeMap<String, Arc<SaslListener>>,
    tls: Arc<Tls>,
    clock: Clock,
    failure_delay: Duration,
    requires_current_metadata: bool,
    registration: Arc<Registration>,
    /// Owns the audit log.
    authorization: Arc<Authorization>,
    /// Unset until the metadata node has started.
    metadata: OnceLock<Arc<Metadata>>,
    /// Set once the metadata has caught up with the controller.
    is_current: SetOnce<()>,
    expensive_checks: Arc<Semaphore>,
}

impl std::fmt::Debug for Authenticator {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_set().entries(self.listeners.keys()).finish()
    }
}

/// The result of [`Authenticator::screen`].
pub enum Screened {
    /// The request may be handled.
    Passed(Request),
    /// The request belongs to the authentication, or is refused.
    Answered(BoxFuture<Response>),
}

impl Authenticator {
    /// Spawns the tasks that refresh signing keys. Fails if a local key set or trust store is unusable.
    pub fn start(
        config: &BrokerConfig,
        tls: Arc<Tls>,
        clock: Clock,
        authorization: &Arc<Authorization>,
        registration: &Arc<Registration>,
        tasks: &mut JoinSet<()>,
    ) -> io::Result<Arc<Self>> {
        let mut listeners = BTreeMap::new();
        for name in config.sasl.listeners.keys() {
            let listener = SaslListener::new(config, name, clock)?;
            if let Some(jwks) = &listener.jwks {
                tasks.spawn(jwks.clone().refresh_periodically());
            }
            listeners.insert(name.clone(), Arc::new(listener));
        }
        Ok(Arc::new(Self {
            listeners,
            tls,
            clock,
            failure_delay: config.sasl.failure_delay,
            requires_current_metadata: config.sasl.requires_current_metadata,
            registration: registration.clone(),
            authorization: authorization.clone(),
            metadata: OnceLock::new(),
            is_current: SetOnce::new(),
            expensive_checks: Arc::new(Semaphore::new(config.worker_threads.div_ceil(2))),
        }))
    }

    pub fn report_to(&self, metrics: &Metrics) {
        if !self.listeners.is_empty() {
            let scraped: Vec<_> = self.listeners.values().cloned().collect();
            metrics.add_source(move |out| outcomes::write_metrics(&scraped, out));
        }
    }

    /// Makes the stored SCRAM credentials available, though they may still be stale.
    pub fn attach(&self, metadata: Arc<Metadata>) {
        assert!(self.metadata.set(metadata).is_ok(), "the metadata node is attached once");
    }

    /// Starts verifying clients, including those that are waiting.
    pub fn open(&self) {
        assert!(self.is_current.set(()).is_ok(), "the authenticator is opened once");
    }

    fn image(&self) -> Option<Arc<Image>> {
        self.metadata.get().map(|metadata| metadata.image())
    }

    /// True while the broker starts, and while it is cut off from the controller.
    fn may_be_stale(&self) -> bool {
        !self.is_current.initialized()
            || self.image().is_none_or(|image| self.registration.lease.check(&image).is_err())
    }

    /// The listeners whose certificates need attention, each with a cause.
    pub fn tls_problems(&self) -> Vec<(String, String)> {
        self.tls.problems()
    }

    pub fn listeners_without_signing_keys(&self) -> Vec<String> {
        self.listeners_whose_provider(jwks::Jwks::lacks_keys)
    }

    pub fn listeners_with_stale_signing_keys(&self) -> Vec<String> {
        self.listeners_whose_provider(jwks::Jwks::has_stale_keys)
    }

    fn listeners_whose_provider(&self, matches: fn(&jwks::Jwks) -> bool) -> Vec<String> {
        let found =
            self.listeners.iter().filter(|(_, listener)| listener.jwks.as_deref().is_some_and(matches));
        found.map(|(name, _)| name.clone()).collect()
    }

    /// Reads all key sets and trust stores, so that a key or a CA that was just withdrawn admits no one again.
    /// Returns whether all could be used.
    pub async fn refresh_trusted_keys(&self) -> bool {
        let all = self.listeners.values().filter_map(|listener| listener.jwks.clone());
        let fetches: JoinSet<_> = all.map(|jwks| async move { jwks.refresh_now().await }).collect();
        let (has_stores, has_key_sets) = tokio::join!(self.tls.refresh(), fetches.join_all());
        has_stores && !has_key_sets.contains(&false)
    }

    /// Returns true, and audits that, if the session rests on stale credentials that have since been replaced.
    pub fn revoke_if_outdated(&self, connection: &ConnectionInfo) -> bool {
        let current = || StoredCredentials::of(connection.principal().name(), self.image().as_deref());
        let is_outdated = connection
            .login()
            .is_some_and(|login| login.lock().unconfirmed.as_ref().is_some_and(|used| *used != current()));
        if is_outdated {
            let mechanism = connection.session().and_then(|session| session.lock().established());
            let reason = "the credential has changed since a login against stale metadata";
            self.attempt(connection, mechanism).failed_with(AttemptResult::Expired, None, reason);
        }
        is_outdated
    }

    /// Audits a login that was still under way when its connection ended, or that began with a malformed request.
    pub fn login_ended(&self, connection: &ConnectionInfo, cause: &str, is_malformed: bool) {
        let mechanism = connection.login().and_then(|login| login.lock().mechanism);
        if mechanism.is_some() || is_malformed {
            self.attempt(connection, mechanism)
                .failed(None, &format!("the login was not completed: {cause}"));
        }
    }

    pub fn certificate_refused(&self, connection: &ConnectionInfo, reason: &str) {
        outcomes::certificate_refused(&self.authorization.audit, connection, reason);
    }

    /// Returns `None` if the runtime is shutting down.
    async fn run_off_thread(&self, check: Box<dyn FnOnce() -> Step + Send>) -> Option<Step> {
        let permit = self.expensive_checks.clone().acquire_owned().await.ok()?;
        // The permit moves with the work, which continues even if the client disconnects.
        ottla_runtime::spawn_blocking(move || (check(), permit).0).await.ok()
    }

    fn attempt<'a>(&'a self, connection: &'a ConnectionInfo, mechanism: Option<Mechanism>) -> Attempt<'a> {
        Attempt {
            audit: &self.authorization.audit,
            listener: &self.listeners[&*connection.listener],
            connection,
            mechanism,
        }
    }

    /// Advances the connection's session. This is synchronous, so that no later request can overtake it.
    pub fn screen(self: &Arc<Self>, request: Request) -> Screened {
        let Some(session) = request.connection.session() else { return Screened::Passed(request) };
        let verdict = session.lock().admit(kind_of(&request), self.clock.now_ms());
        let sasl = |request: Request| {
            let listener = self.listeners[request.listener()].clone();
            SaslRequest::new(self.clone(), listener, request)
        };
        Screened::Answered(match verdict {
            Verdict::Pass if self.revoke_if_outdated(&request.connection) => {
                Box::pin(std::future::ready(Response::Close))
            }
            Verdict::Pass => return Screened::Passed(request),
            Verdict::Handshake => Box::pin(sasl(request).handshake()),
            Verdict::Evaluate { mechanism, framing, exchange } => {
                Box::pin(sasl(request).evaluate(mechanism, framing, exchange))
            }
            Verdict::Unexpected => Box::pin(sasl(request).refuse_unexpected()),
            Verdict::Expired => Box::pin(std::future::ready(sasl(request).refuse_expired())),
        })
    }
}

/// Reads the local key sets and trust stores of the SASL listeners.
pub fn check(config: &BrokerConfig, clock: Clock) -> Result<(), ConfigError> {
    config.sasl.listeners.keys().try_for_each(|name| {
        let settings = config.settings.for_listener(name).for_mechanism(Mechanism::OAuthBearer.name());
        SaslListener::new(config, name, clock)
            .map(drop)
            .map_err(|error| settings.problem("sasl.oauthbearer.jwks.endpoint.url", error.to_string()))
    })
}

fn kind_of(request: &Request) -> RequestKind {
    match request.header.api_key {
        key @ ApiKey::ApiVersions if api::supported(key, request.header.api_version) => {
            RequestKind::ApiVersions
        }
        ApiKey::ApiVersions => RequestKind::UnsupportedApiVersions,
        ApiKey::SaslHandshake => RequestKind::Handshake,
        ApiKey::SaslAuthenticate => RequestKind::Token,
        _ => RequestKind::Other,
    }
}
