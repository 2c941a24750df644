//! All that the web console gets from its broker: logins, and connections in the name of a user.
//!
//! The console is the crate `ottla-console`. It has no other access to the cluster, and so no rights of its own.

mod http;
mod listings;
pub mod peer;
pub mod sessions;

pub use http::HttpConnection;
pub use listings::{Listing, PageMemory};
pub use sessions::SESSION_LIFETIME_MS;

use crate::authentication::Authenticator;
use futures::future::BoxFuture;
use ottla_client::{Client, ClientError, ClientOptions, Connection, Dialer};
use ottla_metadata::memory::Use;
use ottla_node::config::{BrokerConfig, ConsoleConfig, Endpoint, MemoryBudget};
use ottla_node::metadata::Metadata;
use ottla_node::network::delegation::{CONSOLE, LocalConnector};
use ottla_node::network::{ConnectionInfo, TlsListener};
use ottla_node::process::clock::Clock;
use ottla_node::process::response_memory::response_memory;
use ottla_node::rpc::Peers;
use ottla_replication::membership::lease::Lease;
use ottla_replication::replicas::Replicas;
use ottla_types::security::Principal;
use peer::{Call, Reply};
use std::net::SocketAddr;
use std::sync::Arc;

/// Fetches with this client id leave the cache of the bucket to consumers.
pub const CLIENT_ID: &str = "ottla-console";

/// Starts serving the console in the background.
pub type Start = fn(std::net::TcpListener, Arc<Gateway>) -> std::io::Result<()>;

#[derive(Debug)]
pub struct Gateway {
    pub config: ConsoleConfig,
    pub broker: Arc<BrokerConfig>,
    pub clock: Clock,
    pub authenticator: Arc<Authenticator>,
    pub sessions: Arc<sessions::Sessions>,
    pub peers: Arc<Peers>,
    pub replicas: Arc<Replicas>,
    pub lease: Arc<Lease>,
    pub metadata: Arc<Metadata>,
    pub local: LocalConnector,
    pub tls: Option<Arc<TlsListener>>,
    pub searching_session: tokio::sync::Mutex<()>,
}

impl Gateway {
    pub fn cluster_id(&self) -> &str {
        self.peers.cluster_id().unwrap_or_default()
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

    pub fn memory(&self) -> &MemoryBudget {
        &self.broker.memory
    }

    /// The current certificate and trust store; `None` without TLS.
    pub fn tls_config(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.tls.as_ref().map(|tls| tls.config())
    }

    /// The principal of a verified client certificate. One that maps to none is audited and ignored.
    fn principal_of_certificate(&self, tls: &rustls::CommonState, peer: SocketAddr) -> Option<Principal> {
        self.tls
            .as_ref()?
            .principal_of(tls)
            .inspect_err(|error| self.certificate_refused(peer, &error.to_string()))
            .ok()?
    }

    /// Returns a future that resolves once the certificate of this connection is revoked.
    fn revocation(&self, tls: &rustls::CommonState) -> std::io::Result<impl Future<Output = ()> + use<>> {
        const INTERVAL: std::time::Duration = std::time::Duration::from_millis(250);
        let certificate =
            self.tls.as_ref().map(|listener| listener.certificate_of(tls)).transpose()?.flatten();
        let watched = self.tls.clone().zip(certificate);
        Ok(async move {
            let Some((listener, certificate)) = watched else { return std::future::pending().await };
            while !listener.is_revoked(&certificate) {
                tokio::time::sleep(INTERVAL).await;
            }
        })
    }

    fn certificate_refused(&self, peer: SocketAddr, reason: &str) {
        self.authenticator.certificate_refused(&ConnectionInfo::new(0, peer, CONSOLE.into()), reason);
    }

    /// Returns a client that every broker treats as `principal` at the address `peer`.
    pub async fn connect(
        self: &Arc<Self>,
        principal: Principal,
        peer: SocketAddr,
        mut options: ClientOptions,
    ) -> Result<Client, ClientError> {
        options.response_memory = Some(response_memory(&self.memory().ledger, Use::Console));
        let own_address = self
            .broker
            .endpoint(&self.broker.inter_broker_listener)
            .map(Endpoint::address)
            .unwrap_or_default();
        let dialer = UserDialer { gateway: self.clone(), own_address: own_address.clone(), principal, peer };
        Client::connect_through(Some(Arc::new(dialer)), &own_address, options).await
    }
}

#[derive(Debug)]
struct UserDialer {
    gateway: Arc<Gateway>,
    own_address: String,
    principal: Principal,
    peer: SocketAddr,
}

impl UserDialer {
    async fn open(&self, address: &str, options: &ClientOptions) -> Result<Connection, ClientError> {
        let closed =
            |reason: String| ClientError::Closed { address: address.to_owned(), reason: Some(reason) };
        if address == self.own_address {
            let stream = self
                .gateway
                .local
                .connect(&self.principal, self.peer)
                .map_err(|error| closed(error.to_string()))?;
            return Connection::from_stream(stream, address.to_owned(), address, options).await;
        }
        let call = Call::Delegate { user: self.principal.name().to_owned(), address: self.peer };
        match self.gateway.call(address, options, call).await {
            Ok((connection, Reply::Delegated)) => Ok(connection.without_reauthentication()),
            Ok(_) => Err(closed("it is still starting".to_owned())),
            Err(ClientError::TimedOut { address, after, .. }) => {
                Err(ClientError::TimedOut { address, what: "the console".to_owned(), after })
            }
            Err(error) => Err(error),
        }
    }
}

impl Dialer for UserDialer {
    fn dial<'a>(
        &'a self,
        address: &'a str,
        options: &'a ClientOptions,
    ) -> BoxFuture<'a, Result<Connection, ClientError>> {
        Box::pin(async { self.open(address, options).await?.negotiate().await })
    }
}
