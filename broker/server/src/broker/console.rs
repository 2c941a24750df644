//! Binds the console's port, and hands it over together with a gateway to the broker.

use super::Broker;
use ottla_access::gateway::{Entrance, Gateway, Start};
use ottla_node::config::{ConsoleConfig, Endpoint};
use ottla_node::network::delegation::{CONSOLE, LocalConnector};
use ottla_node::network::{BindError, BoundListener};
use std::sync::Arc;

/// The number of ports that are tried, beginning with the default one.
const DEFAULT_PORTS: u16 = 10;
const BACKLOG: i32 = 128;

/// Binds a configured address. A default one waits until the broker has all its other ports.
pub(super) fn bind_explicit(config: Option<&ConsoleConfig>) -> Result<Option<BoundListener>, BindError> {
    let bind =
        |it: &ConsoleConfig| BoundListener::bind(CONSOLE, &it.endpoint.host, it.endpoint.port, BACKLOG);
    config.filter(|config| config.is_explicit).map(bind).transpose()
}

fn bind_default(Endpoint { host, port, .. }: &Endpoint) -> Option<BoundListener> {
    let bound = (*port..port.saturating_add(DEFAULT_PORTS))
        .find_map(|port| BoundListener::bind(CONSOLE, host, port, BACKLOG).ok());
    if bound.is_none() {
        tracing::info!(
            "running without a console, because its default ports are taken; set ottla.console.listener"
        );
    }
    bound
}

impl Broker {
    pub(super) fn entrance(&self, listener: &'static str) -> Arc<Entrance> {
        let services = &self.services;
        Arc::new(Entrance {
            listener,
            broker: services.config.clone(),
            clock: services.clock,
            authenticator: services.authenticator.clone(),
            authorization: services.authorization.clone(),
            usage: services.usage.clone(),
            peers: self.peers.clone(),
            metadata: services.metadata.clone(),
            local: LocalConnector::new(&self.server),
            tls: self.server.tls_of(listener),
        })
    }

    /// Returns the console's URL. A console that fails to start does not stop the broker.
    pub(super) fn start_console(&self, explicit: Option<BoundListener>, start: Start) -> Option<String> {
        let services = &self.services;
        let config = services.config.console.clone()?;
        let listener = explicit.or_else(|| bind_default(&config.endpoint))?;
        let (address, scheme) = (listener.address(), if config.uses_tls { "https" } else { "http" });
        let host =
            if address.ip().is_unspecified() { "localhost".to_owned() } else { config.endpoint.host.clone() };
        let url = format!(
            "{scheme}://{}",
            Endpoint { host, port: address.port(), ..config.endpoint.clone() }.address()
        );
        let gateway = Gateway {
            config,
            entrance: self.entrance(CONSOLE),
            sessions: services.console_sessions.clone(),
            replicas: services.replicas.clone(),
            lease: services.registration.lease.clone(),
            searching_session: Default::default(),
        };
        services.activity.enable();
        let started = listener.into_socket().and_then(|socket| start(socket.into_std()?, Arc::new(gateway)));
        started.map(|()| url).inspect_err(|error| tracing::error!(%error, "cannot start the console")).ok()
    }
}
