//! All that the web console gets from its broker: logins, and connections in the name of a user.
//!
//! The console is the crate `ottla-console`. It has no other access to the cluster, and so no rights of its own.

mod entrance;
mod http;
mod listings;
pub mod peer;
pub mod sessions;

pub use entrance::Entrance;
pub use http::HttpConnection;
pub use listings::{Listing, PageMemory};
pub use sessions::SESSION_LIFETIME_MS;

use ottla_client::{Client, ClientError, ClientOptions};
use ottla_node::config::{ConsoleConfig, Endpoint, MemoryBudget};
use ottla_replication::membership::lease::Lease;
use ottla_replication::replicas::Replicas;
use ottla_types::security::Principal;
use std::net::SocketAddr;
use std::sync::Arc;

/// Fetches with this client id leave the cache of the bucket to consumers.
pub const CLIENT_ID: &str = "ottla-console";

/// Starts serving the console in the background.
pub type Start = fn(std::net::TcpListener, Arc<Gateway>) -> std::io::Result<()>;

#[derive(Debug)]
pub struct Gateway {
    pub config: ConsoleConfig,
    pub entrance: Arc<Entrance>,
    pub sessions: Arc<sessions::Sessions>,
    pub replicas: Arc<Replicas>,
    pub lease: Arc<Lease>,
    pub searching_session: tokio::sync::Mutex<()>,
}

impl std::ops::Deref for Gateway {
    type Target = Entrance;

    fn deref(&self) -> &Entrance {
        &self.entrance
    }
}

impl Gateway {
    /// See [`Entrance::connect`].
    pub async fn connect(
        &self,
        principal: Principal,
        peer: SocketAddr,
        options: ClientOptions,
    ) -> Result<Client, ClientError> {
        self.entrance.connect(principal, peer, options).await
    }

    pub fn broker_id(&self) -> i32 {
        self.broker.node_id.0
    }

    /// The addresses at which Kafka clients reach this broker.
    pub fn client_addresses(&self) -> Vec<String> {
        self.broker
            .client_listeners()
            .into_iter()
            .filter_map(|name| self.broker.endpoint(name))
            .map(Endpoint::address)
            .collect()
    }

    /// Whether this broker has received records within the last second or two.
    pub fn has_producers(&self) -> bool {
        self.replicas.pacing.has_producers(self.clock.now_ms())
    }

    /// Whether the cluster may have changed, or replaced this broker, without its knowledge.
    pub fn is_cut_off(&self) -> bool {
        self.lease.check(&self.metadata.image()).is_err()
    }

    /// The number of partitions of an internal topic whose coordinator is missing.
    pub fn count_leaderless(&self, topic: &str) -> usize {
        let image = self.metadata.image();
        let partitions = image.topic_by_name(topic).into_iter().flat_map(|topic| topic.partitions.iter());
        partitions.filter(|partition| partition.leader.is_none()).count()
    }

    pub fn memory(&self) -> &MemoryBudget {
        &self.broker.memory
    }
}
