//! Who answers requests while a broker starts: other brokers are answered at once, clients when it may lead.

use super::inter_broker::{Cluster, is_for_brokers};
use crate::api::services::Broker;
use crate::network::{BoxFuture, ConnectionInfo, Handler, Request, Response};
use crate::observability::http::Health;
use ottla_protocol::ApiKey;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// How long a client's request waits for the broker to be ready before its connection is closed, so that the client
/// looks for another.
const PATIENCE: Duration = Duration::from_secs(2);

/// Stands before the broker.
#[derive(Debug)]
pub struct Gate {
    cluster: Arc<Cluster>,
    broker: OnceLock<Arc<Broker>>,
    open: watch::Sender<bool>,
}

impl Gate {
    /// A closed gate.
    pub fn new(cluster: Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self { cluster, broker: OnceLock::new(), open: watch::channel(false).0 })
    }

    /// Lets clients in.
    pub fn open(&self, broker: Arc<Broker>) {
        let _ = self.broker.set(broker);
        self.open.send_replace(true);
    }

    async fn wait(&self) -> Option<&Arc<Broker>> {
        let mut open = self.open.subscribe();
        let opened = tokio::time::timeout(PATIENCE, open.wait_for(|open| *open)).await;
        drop(opened);
        self.broker.get()
    }
}

impl Handler for Gate {
    fn handle(self: Arc<Self>, request: Request) -> BoxFuture<Response> {
        if request.header.api_key == ApiKey::PeerProgress {
            return Box::pin(self.cluster.clone().tell_progress(self.broker.get().cloned(), request));
        }
        if is_for_brokers(request.header.api_key) {
            return Box::pin(self.cluster.clone().answer(request));
        }
        if let Some(broker) = self.broker.get() {
            return broker.clone().handle(request);
        }
        if request.header.api_key == ApiKey::Produce {
            // A request that waited here could be overtaken by the producer's next one.
            return Box::pin(std::future::ready(Response::Close));
        }
        Box::pin(async move {
            match self.wait().await {
                Some(broker) => broker.clone().handle(request).await,
                None => Response::Close,
            }
        })
    }

    fn connection_closed(&self, connection: &ConnectionInfo) {
        self.cluster.connection_closed(connection.id);
        if let Some(broker) = self.broker.get() {
            broker.connection_closed(connection);
        }
    }
}

impl Health for Gate {
    fn live(&self) -> Result<(), String> {
        self.broker.get().map_or(Ok(()), |broker| broker.live())
    }

    fn ready(&self) -> Result<(), String> {
        let phase = match self.broker.get() {
            Some(broker) => return broker.ready(),
            None if self.cluster.peers.cluster_id().is_none() => {
                "looking for the other brokers of controller.quorum.voters or controller.quorum.bootstrap.servers"
            }
            None if self.cluster.epoch().is_none() => "loading logs, or waiting for a controller",
            None => "registered but fenced; the controller must be able to reach advertised.listeners",
        };
        Err(format!("starting: {phase}"))
    }
}
