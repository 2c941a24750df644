//! What a listener for HTTP needs in order to act for its users: TLS, their credentials, and clients in their names.

use super::peer::{Call, Reply};
use crate::authentication::Authenticator;
use futures::future::BoxFuture;
use ottla_client::{Client, ClientError, ClientOptions, Connection, Dialer};
use ottla_metadata::memory::Use;
use ottla_node::authorization::Authorization;
use ottla_node::config::{BrokerConfig, Endpoint};
use ottla_node::metadata::Metadata;
use ottla_node::network::delegation::{LocalConnector, SQS};
use ottla_node::network::{ConnectionInfo, TlsListener};
use ottla_node::process::clock::Clock;
use ottla_node::process::response_memory::response_memory;
use ottla_node::quotas::ClientUsage;
use ottla_node::rpc::Peers;
use ottla_types::security::Principal;
use std::net::SocketAddr;
use std::sync::Arc;

#[derive(Debug)]
pub struct Entrance {
    /// The name under which the audit log shows the users' requests.
    pub listener: &'static str,
    pub broker: Arc<BrokerConfig>,
    pub clock: Clock,
    pub authenticator: Arc<Authenticator>,
    pub authorization: Arc<Authorization>,
    pub usage: Arc<ClientUsage>,
    pub peers: Arc<Peers>,
    pub metadata: Arc<Metadata>,
    pub local: LocalConnector,
    pub tls: Option<Arc<TlsListener>>,
}

impl Entrance {
    pub fn cluster_id(&self) -> &str {
        self.peers.cluster_id().unwrap_or_default()
    }

    /// The current certificate and trust store; `None` without TLS.
    pub fn tls_config(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.tls.as_ref().map(|tls| tls.config())
    }

    /// The principal of a verified client certificate. One that maps to none is audited and ignored.
    pub(super) fn principal_of_certificate(
        &self,
        tls: &rustls::CommonState,
        peer: SocketAddr,
    ) -> Option<Principal> {
        self.tls
            .as_ref()?
            .principal_of(tls)
            .inspect_err(|error| self.certificate_refused(peer, &error.to_string()))
            .ok()?
    }

    /// Returns a future that resolves once the certificate of this connection is revoked.
    pub(super) fn revocation(
        &self,
        tls: &rustls::CommonState,
    ) -> std::io::Result<impl Future<Output = ()> + use<>> {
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

    pub(super) fn certificate_refused(&self, peer: SocketAddr, reason: &str) {
        self.authenticator.certificate_refused(&ConnectionInfo::new(0, peer, self.listener.into()), reason);
    }

    /// Returns a client that every broker treats as `principal` at the address `peer`.
    pub async fn connect(
        self: &Arc<Self>,
        principal: Principal,
        peer: SocketAddr,
        mut options: ClientOptions,
    ) -> Result<Client, ClientError> {
        options.response_memory = Some(response_memory(&self.broker.memory.ledger, Use::Console));
        let own_address = self
            .broker
            .endpoint(&self.broker.inter_broker_listener)
            .map(Endpoint::address)
            .unwrap_or_default();
        let dialer = UserDialer { entrance: self.clone(), own_address: own_address.clone(), principal, peer };
        Client::connect_through(Some(Arc::new(dialer)), &own_address, options).await
    }
}

#[derive(Debug)]
struct UserDialer {
    entrance: Arc<Entrance>,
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
                .entrance
                .local
                .connect(self.entrance.listener, &self.principal, self.peer)
                .map_err(|error| closed(error.to_string()))?;
            return Connection::from_stream(stream, address.to_owned(), address, options).await;
        }
        let call = Call::Delegate {
            user: self.principal.name().to_owned(),
            address: self.peer,
            is_sqs: self.entrance.listener == SQS,
        };
        match self.entrance.call(address, options, call).await {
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
