//! Loads the certificates of all TLS listeners, and reloads them when their files change.
//!
//! The files are polled, because notifications miss the link swap with which Kubernetes updates a Secret.
//! Connections to other brokers use the stores of the listener that they connect to.

mod endpoints;
mod logging;
mod metrics;
mod reload;
#[cfg(test)]
mod tests;
mod trial;
mod watched;

use crate::config::{BrokerConfig, ConfigError};
use crate::metrics::Metrics;
use crate::network::{Connections, TlsListener};
use crate::process::clock::Clock;
use endpoints::Endpoints;
use logging::{log_problems, log_stores, warn_of_other_names, warn_of_weak_settings};
use ottla_security::tls::{ClientTls, Stores};
use ottla_types::BrokerId;
use parking_lot::Mutex;
use reload::Reloader;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};
use watched::Files;

pub use trial::Response;

/// The pause between the polls of a reload on request.
const SETTLE_TIME: Duration = Duration::from_millis(100);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);

/// The other nodes, on which new stores are tried before the links depend on them.
pub trait TrialPeers {
    /// Has an entry for each other node that is known to have this listener.
    fn try_tls(
        &self,
        listener: &str,
        renewed: ClientTls,
    ) -> impl Future<Output = BTreeMap<BrokerId, Response>> + Send;
}

/// The findings of the last poll that concern this node's heartbeats.
#[derive(Debug, Default)]
pub struct TlsStatus {
    /// Heartbeats carry this, because no client can ask a dedicated controller about its certificates.
    pub has_problems: AtomicBool,
    /// Other nodes refuse new connections with this one. Older ones may survive, so it has to step down by itself.
    pub is_revoked: AtomicBool,
}

/// The TLS state of a broker; empty if it does not use TLS.
pub struct Tls {
    endpoints: Vec<Endpoints>,
    /// One for each of `endpoints`.
    reloaders: Mutex<Vec<Reloader>>,
    /// Set once the listeners accept connections.
    connections: OnceLock<Connections>,
    /// The other nodes that are not fenced; `None` until the metadata is open.
    running_nodes: Mutex<Option<BTreeSet<BrokerId>>>,
    clock: Clock,
    reload_interval: Duration,
    /// Lets one poll run at a time.
    polling: Arc<tokio::sync::Mutex<()>>,
    /// Ends the pause before the next poll and its trials.
    wants_trials: tokio::sync::Notify,
}

impl Tls {
    /// Like [`Self::load`], and logs the warnings.
    pub fn start(config: &BrokerConfig, clock: Clock) -> Result<Arc<Self>, ConfigError> {
        let tls = Self::load(config, clock)?;
        tls.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
        Ok(tls)
    }

    /// Reads all stores, and fails if one is unusable.
    pub fn load(config: &BrokerConfig, clock: Clock) -> Result<Arc<Self>, ConfigError> {
        let mut endpoints = Vec::new();
        let mut reloaders = Vec::new();
        for (name, of_listener) in config.tls.uses() {
            let (loaded, reloader) = Endpoints::load(config, name, of_listener, clock.wall())
                .map_err(|error| config.settings.for_listener(name).problem(error.key, error.reason))?;
            if loaded.server.is_some() {
                warn_of_weak_settings(config, name);
            }
            log_stores(&reloader, "loaded the TLS certificate", clock.wall());
            log_problems(&reloader, clock.wall());
            endpoints.push(loaded);
            reloaders.push(reloader);
        }
        Ok(Arc::new(Self {
            endpoints,
            reloaders: Mutex::new(reloaders),
            connections: OnceLock::new(),
            running_nodes: Mutex::default(),
            clock,
            reload_interval: config.tls.reload_interval,
            polling: Arc::default(),
            wants_trials: tokio::sync::Notify::new(),
        }))
    }

    pub fn listeners(&self) -> BTreeMap<String, Arc<TlsListener>> {
        self.endpoints.iter().filter_map(|one| Some((one.name.clone(), one.server.clone()?))).collect()
    }

    /// The configuration for connections to the listener `name` of other nodes; `None` if they are plaintext.
    pub fn client_of(&self, name: &str) -> Option<ClientTls> {
        self.endpoints.iter().find(|one| one.name == name)?.client.clone()
    }

    pub fn has_links(&self) -> bool {
        self.endpoints.iter().any(|one| one.client.is_some())
    }

    /// True if other nodes ask for the certificate of this one. That may show only once it has connected.
    pub fn presents_certificate(&self) -> bool {
        self.reloaders.lock().iter().any(Reloader::presents_certificate)
    }

    pub fn set_running_nodes(&self, nodes: BTreeSet<BrokerId>) {
        *self.running_nodes.lock() = Some(nodes);
    }

    /// Grows whenever a store in use changes.
    pub fn reloads(&self) -> u64 {
        self.reloaders.lock().iter().map(|one| one.reloads).sum()
    }

    pub fn report_to(self: &Arc<Self>, metrics: &Metrics) {
        if !self.endpoints.is_empty() {
            let tls = self.clone();
            metrics.add_source(move |out| metrics::write(&tls.reloaders.lock(), tls.clock.wall(), out));
        }
    }

    /// The name of a listener and a sentence, for each file that is not in use and each fault of those that are.
    pub fn problems(&self) -> Vec<(String, String)> {
        let mut problems = Vec::new();
        for reloader in self.reloaders.lock().iter() {
            let failures = reloader.failures().into_iter().map(|error| format!("cannot reload {error}"));
            let faults = reloader.faults(self.clock.wall()).into_iter().map(|error| error.to_string());
            problems.extend(failures.chain(faults).map(|problem| (reloader.name.clone(), problem)));
        }
        problems
    }

    /// A sentence for each check of a renewal that the files fail, although a start accepts them.
    pub fn warnings(&self) -> Vec<String> {
        let mut listeners: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for reloader in self.reloaders.lock().iter() {
            for error in reloader.failed_checks(self.clock.wall()) {
                listeners.entry(error.to_string()).or_default().insert(reloader.name.clone());
            }
        }
        listeners
            .into_iter()
            .map(|(error, names)| format!("{error} (on {})", Vec::from_iter(names).join(", ")))
            .collect()
    }

    /// Reloads changed stores, and closes the connections of revoked certificates, until it is cancelled.
    pub async fn watch(
        self: Arc<Self>,
        connections: Connections,
        peers: Arc<impl TrialPeers>,
        status: Arc<TlsStatus>,
    ) {
        assert!(self.connections.set(connections).is_ok(), "one task watches the stores");
        if self.endpoints.is_empty() {
            return;
        }
        loop {
            let is_revoked =
                self.reloaders.lock().iter().any(|one| one.is_revoked_for_nodes(self.clock.wall()));
            status.is_revoked.store(is_revoked, Ordering::Relaxed);
            status.has_problems.store(!self.problems().is_empty(), Ordering::Relaxed);
            _ = tokio::time::timeout(self.reload_interval, self.wants_trials.notified()).await;
            self.clone().poll().await;
            self.run_trials(&*peers).await;
        }
    }

    /// The next poll acts on the results.
    async fn run_trials(&self, peers: &impl TrialPeers) {
        for index in 0..self.endpoints.len() {
            let due = self.reloaders.lock()[index].trials().map(|trial| trial.due(self.clock.wall()));
            for stores in due.into_iter().flatten() {
                let result = self.try_stores(index, &stores, peers).await;
                for trial in self.reloaders.lock()[index].trials() {
                    trial.record(&stores, &result, self.clock.wall());
                }
            }
        }
    }

    async fn try_stores(
        &self,
        index: usize,
        renewed: &Stores,
        peers: &impl TrialPeers,
    ) -> Result<(), String> {
        let endpoints = &self.endpoints[index];
        let running = self.running_nodes.lock().clone();
        // Otherwise this node still connects in plaintext.
        if endpoints.client.is_some() {
            let client = ClientTls::new(&endpoints.settings, renewed).map_err(|error| error.to_string())?;
            let responses = peers.try_tls(&endpoints.name, client).await;
            // A trial takes effect one poll later, and the next trial two polls later.
            let next_chance = self.clock.wall() + 2 * self.reload_interval;
            let awaited = if self.reloaders.lock()[index].is_urgent(renewed, next_chance) {
                BTreeSet::new()
            } else {
                running.clone().unwrap_or_else(|| responses.keys().copied().collect())
            };
            trial::conclude(&responses, &awaited)?;
        }
        let current = self.reloaders.lock()[index].peer_stores();
        endpoints.try_on_callers(&running.unwrap_or_default(), &current, renewed)
    }

    /// Reloads changed stores at once, and returns whether clients are now verified with what the files hold.
    pub async fn refresh(self: &Arc<Self>) -> bool {
        let settled = async {
            self.clone().poll().await;
            loop {
                tokio::time::sleep(SETTLE_TIME).await;
                self.clone().poll().await;
                if !self.reloaders.lock().iter().any(Reloader::awaits_trust_trial) {
                    // The periodic poll may have ended the trial since.
                    return self.clone().poll().await;
                }
                self.wants_trials.notify_one();
            }
        };
        self.endpoints.is_empty() || tokio::time::timeout(REFRESH_TIMEOUT, settled).await.unwrap_or(false)
    }

    async fn poll(self: Arc<Self>) -> bool {
        let turn = self.polling.clone().lock_owned().await;
        let poll = move || {
            let _turn = turn;
            self.reload()
        };
        ottla_runtime::spawn_blocking(poll).await.unwrap_or(false)
    }

    /// Returns whether clients are now verified with what the files hold.
    fn reload(&self) -> bool {
        let Some(connections) = self.connections.get() else { return false };
        // The files are read before locking, so that a hung volume does not block metric scrapes.
        let files = self.endpoints.iter().map(|one| Files::read(&one.settings)).collect();
        let now = self.clock.wall();
        let mut reloaders = self.reloaders.lock();
        let before: Vec<_> = reloaders.iter().map(|one| (one.reloads, one.stores.clone())).collect();
        reload::observe(&mut reloaders, files, now);
        let mut is_current = true;
        for ((endpoints, reloader), (reloads, stores)) in self.endpoints.iter().zip(&*reloaders).zip(before) {
            if reloader.reloads != reloads {
                endpoints
                    .switch_to(reloader)
                    .expect("the settings worked at the start, and the keys were judged");
                endpoints.close_revoked(connections);
                log_stores(reloader, "reloaded the TLS certificate and trust store", now);
                warn_of_other_names(reloader, &stores, now);
            }
            log_problems(reloader, now);
            is_current &= !endpoints.verifies_clients() || reloader.has_current_trust();
            is_current &= !(reloader.has_former_peer_trust() && endpoints.knows_certificates_of_nodes());
        }
        is_current
    }
}

fn timestamp(time: SystemTime) -> jiff::Timestamp {
    time.try_into().unwrap_or(jiff::Timestamp::MAX)
}
