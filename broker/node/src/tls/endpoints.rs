//! Builds the rustls configurations of one use of the stores, and replaces them after a reload.

use super::reload::Reloader;
use super::watched::Files;
use crate::config::{BrokerConfig, InterBrokerTlsMode, ListenerTlsConfig};
use crate::network::{CloseReason, ConnectionInfo, Connections, TlsListener};
use ottla_security::tls::{
    ClientAuth, ClientTls, Demands, Fingerprint, KnownPeers, Link, Stores, TlsError, TlsSettings,
    client_verifier, explain, server_config,
};
use ottla_types::security::AUDIT_TARGET;
use ottla_types::{BrokerId, broker_key};
use rustls::pki_types::UnixTime;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

pub(super) struct Endpoints {
    pub name: String,
    pub settings: TlsSettings,
    client_auth: ClientAuth,
    /// `None` if this node only connects to the listener of others.
    pub server: Option<Arc<TlsListener>>,
    /// Set if this node connects to others with these stores.
    pub client: Option<ClientTls>,
}

impl Endpoints {
    /// As in Kafka, only a certificate for other nodes must be valid at the start.
    pub fn load(
        broker: &BrokerConfig,
        name: &str,
        config: &ListenerTlsConfig,
        now: SystemTime,
    ) -> Result<(Self, Reloader), TlsError> {
        let demands = demands(broker, name, config);
        let settings = demands.settings.clone();
        let is_listener = demands.is_listener;
        let is_link = demands.link.is_some();
        let reloader = Reloader::start(name, demands, Files::read(&settings))?;
        let mode = broker.tls_mode_of(name);
        let mut server = None;
        if is_listener {
            let verifier = client_verifier(&settings, &reloader.stores, config.client_auth, None)?;
            let rustls = server_config(&settings, &reloader.stores, verifier.clone())?;
            if let Some(endpoint) = broker.endpoint(name).filter(|_| is_link) {
                reloader.peer_stores().verify_for_inter_broker(
                    &settings,
                    config.client_auth,
                    &endpoint.host,
                    now,
                )?;
            }
            let listener =
                TlsListener::new(rustls, verifier, config.principals.clone(), broker.tls.handshakes)
                    .serving_brokers(is_link)
                    .keeping_chains(broker.controller_listener.as_ref().is_some_and(|it| it.name == name))
                    .accepting_plaintext(mode != InterBrokerTlsMode::Require);
            server = Some(Arc::new(listener));
        }
        let connects_with_tls = is_link && mode != InterBrokerTlsMode::Allow;
        let client = connects_with_tls
            .then(|| ClientTls::new(&settings, &reloader.connecting_stores()))
            .transpose()?;
        let client_auth = config.client_auth;
        Ok((Self { name: name.to_owned(), settings, client_auth, server, client }, reloader))
    }

    pub fn verifies_clients(&self) -> bool {
        self.server.is_some() && self.client_auth != ClientAuth::None
    }

    pub fn knows_certificates_of_nodes(&self) -> bool {
        self.server.as_ref().is_some_and(|server| !server.nodes.all().is_empty())
    }

    /// Gives the stores to new connections.
    pub fn switch_to(&self, reloader: &Reloader) -> Result<(), TlsError> {
        let stores = &reloader.stores;
        if let Some(server) = &self.server {
            let former = reloader.peer_trust.clone().filter(|former| Some(former) != stores.trusted.as_ref());
            let peers = former.map(|trusted| {
                let mut certificates = server.nodes.all();
                certificates.extend(
                    stores.keys.iter().flat_map(|keys| keys.leaves()).map(|der| Fingerprint::of(der)),
                );
                KnownPeers { certificates, trusted }
            });
            let verifier = client_verifier(&self.settings, stores, self.client_auth, peers)?;
            server.replace_config(server_config(&self.settings, stores, verifier.clone())?, verifier);
        }
        if let Some(client) = &self.client {
            client.replace_with(&ClientTls::new(&self.settings, &reloader.connecting_stores())?);
        }
        Ok(())
    }

    /// Fails if the listener admits one of `nodes` with `current`, but not with `renewed`. A controller has no
    /// connection to a broker on which it could try that.
    pub fn try_on_callers(
        &self,
        nodes: &BTreeSet<BrokerId>,
        current: &Stores,
        renewed: &Stores,
    ) -> Result<(), String> {
        let verifier_of = |stores: &Stores| {
            client_verifier(&self.settings, stores, self.client_auth, None).map_err(|error| error.to_string())
        };
        let Some(server) = &self.server else { return Ok(()) };
        let Some((before, after)) = verifier_of(current)?.zip(verifier_of(renewed)?) else { return Ok(()) };
        let now = UnixTime::now();
        for &node in nodes {
            if let Some([leaf, issuers @ ..]) = server.nodes.chain_of(node).as_deref()
                && let Err(error) = after.verify_client(leaf, issuers, now)
                && before.verify_client(leaf, issuers, now).is_ok()
            {
                return Err(format!("node {node} could not connect again: {}", explain(&error)));
            }
        }
        Ok(())
    }

    pub fn close_revoked(&self, connections: &Connections) {
        let Some(server) = &self.server else { return };
        let is_revoked = |connection: &ConnectionInfo| {
            *connection.listener == self.name
                && connection.certificate.get().is_some_and(|certificate| server.is_revoked(certificate))
        };
        for connection in connections.select(is_revoked) {
            tracing::info!(
                target: AUDIT_TARGET,
                principal = connection.principal().as_str(), host = %connection.peer.ip(), listener = self.name,
                "connection closed: its certificate was revoked"
            );
        }
        connections.close(CloseReason::CertificateRevoked, is_revoked);
    }
}

fn demands(broker: &BrokerConfig, name: &str, config: &ListenerTlsConfig) -> Demands {
    let values = broker.settings.for_listener(name);
    let mut settings = config.settings.clone();
    if let Some(host) = broker.quorum.shared_host() {
        settings = settings.with_name_for_addresses(host);
    }
    let is_listener = broker.tls.listeners.contains_key(name);
    let link = broker.connects_to(name).then(|| Link {
        asks_for_certificate: config.client_auth != ClientAuth::None,
        principals: config.principals.clone(),
        super_users: broker.authorizer.as_ref().map(|authorizer| authorizer.super_users.clone()),
        allows_other_principal: values.get(broker_key!("ssl.allow.dn.changes")),
    });
    let is_verified_by_peers = is_listener && link.is_some() && settings.verifies_host_name();
    let mut hosts = Vec::new();
    if is_verified_by_peers || !values.get::<bool>(broker_key!("ssl.allow.san.changes")) {
        hosts.extend(broker.endpoint(name).filter(|_| is_listener).map(|endpoint| endpoint.host.clone()));
    }
    let carries_quorum = broker.controller_listener.as_ref().is_none_or(|listener| listener.name == name);
    if is_verified_by_peers && carries_quorum {
        hosts.extend(broker.quorum.hosts_that_may_reach(broker.node_id).map(str::to_owned));
    }
    Demands { settings, is_listener, hosts, link }
}
