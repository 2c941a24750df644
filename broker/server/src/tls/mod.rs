//! Loads the certificates of all TLS listeners, and reloads them when their files change.
//!
//! The files are polled, because notifications miss the link swap with which Kubernetes updates a Secret.
//! Connections to other brokers use the stores of the listener that they connect to.

mod client_only;
mod metrics;
mod reload;
#[cfg(test)]
mod tests;

use crate::config::{BrokerConfig, ConfigError, InterBrokerTlsMode};
use crate::metrics::Metrics;
use crate::network::{RepeatLimit, TlsListener};
use crate::process::clock::Clock;
use client_only::ClientOnly;
use ottla_security::tls::{ClientAuth, ClientTls, TlsError, TlsSettings};
use ottla_types::broker_key;
use parking_lot::Mutex;
use reload::{Loaded, Loader, Reloader};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The pause between the two polls of a reload on request.
const SETTLE_TIME: Duration = Duration::from_millis(100);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);

/// The TLS state of a broker; empty if no listener uses TLS.
pub struct Tls {
    listeners: Vec<Listener>,
    to_controllers: Option<ClientOnly>,
    clock: Clock,
    reload_interval: Duration,
    /// Lets one poll run at a time.
    polling: Arc<tokio::sync::Mutex<()>>,
}

struct Listener {
    name: String,
    settings: TlsSettings,
    server: Arc<TlsListener>,
    /// Set if this broker connects to other brokers with this listener's stores.
    client: Option<ClientTls>,
    reloader: Mutex<Reloader>,
}

impl Tls {
    /// Reads all stores, and fails if one is unusable.
    pub fn load(config: &BrokerConfig, clock: Clock) -> Result<Arc<Self>, ConfigError> {
        let load = |name: &String| {
            Listener::load(config, name, clock.wall())
                .map_err(|error| config.settings.for_listener(name).problem(error.key, error.reason))
        };
        let listeners = config.tls.listeners.keys().map(load).collect::<Result<_, _>>()?;
        Ok(Arc::new(Self {
            listeners,
            to_controllers: ClientOnly::load(config)?,
            clock,
            reload_interval: config.tls.reload_interval,
            polling: Arc::default(),
        }))
    }

    pub fn listeners(&self) -> BTreeMap<String, Arc<TlsListener>> {
        self.listeners.iter().map(|listener| (listener.name.clone(), listener.server.clone())).collect()
    }

    /// The configuration for connections to the listener `name` of other nodes; `None` if they are plaintext.
    pub fn client_of(&self, name: &str) -> Option<ClientTls> {
        match self.listeners.iter().find(|listener| listener.name == name) {
            Some(listener) => listener.client.clone(),
            None => self.to_controllers.as_ref().filter(|it| it.listener == name).map(|it| it.client.clone()),
        }
    }

    pub fn report_to(self: &Arc<Self>, metrics: &Metrics) {
        if !self.listeners.is_empty() {
            let tls = self.clone();
            metrics.add_source(move |out| metrics::write(&tls.listeners, out));
        }
    }

    /// Reloads changed stores until it is cancelled.
    pub async fn watch(self: Arc<Self>) {
        if self.listeners.is_empty() && self.to_controllers.is_none() {
            return;
        }
        loop {
            tokio::time::sleep(self.reload_interval).await;
            self.clone().poll().await;
        }
    }

    /// Reloads changed stores at once, and returns whether clients are now verified with what the files hold.
    pub async fn refresh(self: &Arc<Self>) -> bool {
        let twice = async {
            self.clone().poll().await;
            tokio::time::sleep(SETTLE_TIME).await;
            self.clone().poll().await
        };
        self.listeners.is_empty() || tokio::time::timeout(REFRESH_TIMEOUT, twice).await.unwrap_or(false)
    }

    async fn poll(self: Arc<Self>) -> bool {
        let turn = self.polling.clone().lock_owned().await;
        let poll = move || {
            let _turn = turn;
            self.to_controllers.iter().for_each(ClientOnly::poll);
            self.listeners.iter().for_each(|listener| listener.poll(self.clock.wall()));
            self.listeners.iter().all(|listener| listener.reloader.lock().has_current_trust())
        };
        ottla_runtime::spawn_blocking(poll).await.unwrap_or(false)
    }
}

impl Listener {
    fn load(broker: &BrokerConfig, name: &str, now: SystemTime) -> Result<Self, TlsError> {
        let mut config = broker.tls.listeners[name].clone();
        let is_inter_broker = name == broker.inter_broker_listener;
        let mode = if is_inter_broker { broker.tls.inter_broker_mode } else { InterBrokerTlsMode::Require };
        if let Some(host) = broker.quorum.shared_host() {
            config.settings = config.settings.with_name_for_addresses(host);
        }
        let peers_connect_to = broker.endpoint(name).filter(|_| broker.serves_peers(name));
        let loader =
            Loader { config: config.clone(), inter_broker_host: peers_connect_to.map(|at| at.host.clone()) };
        let (reloader, Loaded { server, client, .. }) =
            Reloader::start(loader, config.settings.read()?, now)?;
        warn_of_weak_settings(broker, name, mode);
        let server = TlsListener::new(server, config.principals, broker.tls.handshakes)
            .serving_brokers(peers_connect_to.is_some())
            .accepting_plaintext(mode != InterBrokerTlsMode::Require);
        let listener = Self {
            name: name.to_owned(),
            settings: config.settings,
            server: Arc::new(server),
            client: client.filter(|_| mode != InterBrokerTlsMode::Allow),
            reloader: Mutex::new(reloader),
        };
        listener.log_certificate("loaded the TLS certificate", now);
        Ok(listener)
    }

    fn poll(&self, now: SystemTime) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        // The files are read before locking, so that a hung volume does not block metric scrapes.
        let contents = self.settings.read();
        let mut reloader = self.reloader.lock();
        let before = reloader.certificate().clone();
        let loaded = reloader.observe(contents, now);
        let (after, failure) = (reloader.certificate().clone(), reloader.failure().cloned());
        drop(reloader);
        let listener = self.name.as_str();
        if let Some(Loaded { server, verifier, client }) = loaded {
            self.server.replace_config(server, verifier);
            if let Some((current, new)) = self.client.as_ref().zip(client) {
                current.replace_with(&new);
            }
            self.log_certificate("reloaded the TLS certificate and trust store", now);
            if before.subject != after.subject || before.names.iter().any(|name| !after.names.contains(name))
            {
                let (previous_subject, previous_names) = (before.subject, before.names.join(","));
                tracing::warn!(
                    listener,
                    previous_subject,
                    previous_names,
                    "the new TLS certificate has another subject or fewer names"
                );
            }
        }
        if let Some(error) = failure.filter(|error| LIMIT.pass((listener, &error.reason)).is_some()) {
            let expires = timestamp(after.validity.not_after);
            tracing::warn!(listener, %error, %expires, "cannot reload the TLS certificate or trust store; the previous one stays in use");
        }
    }

    fn log_certificate(&self, event: &str, now: SystemTime) {
        let certificate = self.reloader.lock().certificate().clone();
        let (listener, subject, names) =
            (self.name.as_str(), certificate.subject, certificate.names.join(","));
        let expires = timestamp(certificate.validity.not_after);
        tracing::info!(listener, subject, names, %expires, "{event}");
        if !certificate.validity.contains(now) {
            tracing::error!(
                listener,
                "the TLS certificate has expired or is not valid yet; clients will reject it"
            );
        }
    }
}

fn warn_of_weak_settings(broker: &BrokerConfig, listener: &str, mode: InterBrokerTlsMode) {
    if mode != InterBrokerTlsMode::Require {
        tracing::warn!(
            listener,
            "the listener also accepts plaintext until ottla.inter.broker.tls.mode is require"
        );
    }
    const KEY: &str = "ssl.client.auth";
    if broker.tls.listeners[listener].client_auth == ClientAuth::None
        && listener != crate::network::delegation::CONSOLE
        && broker.settings.get::<String>(broker_key!(KEY)) != "none"
        && broker.settings.for_listener(listener).get_prefixed::<String>(broker_key!(KEY)).is_none()
    {
        let prefix = listener.to_ascii_lowercase();
        tracing::warn!(
            listener,
            "ssl.client.auth does not apply to SASL_SSL listeners; set listener.name.{prefix}.ssl.client.auth"
        );
    }
}

fn timestamp(time: SystemTime) -> jiff::Timestamp {
    time.try_into().unwrap_or(jiff::Timestamp::MAX)
}
