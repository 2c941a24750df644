//! SASL authentication: runs the state machines of [`ottla_security::sasl`] for each connection.
//!
//! Every request passes [`Authenticator::screen`] before any other handler, including the inter-broker APIs.
//!
//! Invariants:
//! - On a SASL listener, nothing but ApiVersions is handled before the client has authenticated.
//! - Password hashes and signature checks run on the blocking pool, on at most half of the CPUs.
//! - Clients are verified only once the metadata is current. Other brokers cannot wait for that, because the
//!   metadata depends on them, so a session that begins earlier has to be renewed soon.

pub mod bootstrap_users;
mod exchange;
mod jwks;
mod listener;
mod outcomes;

use crate::authorization::Authorization;
use crate::config::BrokerConfig;
use crate::metadata::Metadata;
use crate::network::{BoxFuture, Request, Response};
use crate::observability::metrics::Metrics;
use crate::process::clock::Clock;
use exchange::SaslRequest;
use listener::SaslListener;
use ottla_protocol::{ApiKey, api};
use ottla_security::sasl::{RequestKind, Verdict};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Semaphore, SetOnce};
use tokio::task::JoinSet;

/// Authenticates the connections of all SASL listeners.
pub struct Authenticator {
    listeners: BTreeMap<String, Arc<SaslListener>>,
    clock: Clock,
    failure_delay: Duration,
    /// Owns the audit log.
    authorization: Arc<Authorization>,
    /// Unset until the metadata node has started.
    metadata: OnceLock<Arc<Metadata>>,
    /// Set once the metadata has caught up with the controller.
    is_current: SetOnce<()>,
    expensive_checks: Arc<Semaphore>,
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
        clock: Clock,
        metrics: &Metrics,
        authorization: &Arc<Authorization>,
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
        if !listeners.is_empty() {
            let scraped: Vec<_> = listeners.values().cloned().collect();
            metrics.add_source(move |out| outcomes::write_metrics(&scraped, out));
        }
        let cpus = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        Ok(Arc::new(Self {
            listeners,
            clock,
            failure_delay: config.sasl.failure_delay,
            authorization: authorization.clone(),
            metadata: OnceLock::new(),
            is_current: SetOnce::new(),
            expensive_checks: Arc::new(Semaphore::new(cpus.div_ceil(2))),
        }))
    }

    /// Makes the stored SCRAM credentials available, though they may still be stale.
    pub fn attach(&self, metadata: Arc<Metadata>) {
        assert!(self.metadata.set(metadata).is_ok(), "the metadata node is attached once");
    }

    /// Starts verifying clients, including those that are waiting.
    pub fn open(&self) {
        assert!(self.is_current.set(()).is_ok(), "the authenticator is opened once");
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
