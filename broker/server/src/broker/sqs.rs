//! Binds the port of the SQS listener, and lets that finish its requests before the broker stops.

use super::Broker;
use ottla_access::gateway::Entrance;
use ottla_node::config::{BrokerConfig, Endpoint};
use ottla_node::network::delegation::SQS;
use ottla_node::network::{BindError, BoundListener, BoxFuture};
use ottla_queues::Queues;
use ottla_tiering::Tier;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::timeout;

/// A client repeats a request that takes longer at another broker.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// Starts serving the SQS API in the background. Awaiting the result stops that.
pub type StartSqs = fn(TcpListener, Arc<Entrance>, Arc<Queues>, Option<Arc<Tier>>) -> BoxFuture<()>;

pub(super) fn bind(config: &BrokerConfig) -> Result<Option<BoundListener>, BindError> {
    let endpoint = config.sqs.as_ref().map(|sqs| &sqs.endpoint);
    endpoint.map(|at| BoundListener::bind(SQS, &at.host, at.port, config.net.backlog)).transpose()
}

pub(super) async fn stop(stopping: Option<BoxFuture<()>>) {
    if let Some(stopping) = stopping {
        _ = timeout(STOP_TIMEOUT, stopping).await;
    }
}

impl Broker {
    /// Returns the listener's URL.
    pub(super) fn start_sqs(
        &mut self,
        listener: Option<BoundListener>,
        start: StartSqs,
    ) -> std::io::Result<Option<String>> {
        let services = &self.services;
        let Some((listener, config)) = listener.zip(services.config.sqs.as_ref()) else { return Ok(None) };
        let address = listener.address();
        let host = if address.ip().is_unspecified() { "localhost" } else { &config.endpoint.host };
        let endpoint = Endpoint { host: host.to_owned(), port: address.port(), ..config.endpoint.clone() };
        let url = format!("{}://{}", config.scheme(), endpoint.address());
        let socket = listener.into_socket()?;
        *self.stop_sqs.get_mut() =
            Some(start(socket, self.entrance(SQS), services.queues.clone(), services.tier.clone()));
        Ok(Some(url))
    }
}
