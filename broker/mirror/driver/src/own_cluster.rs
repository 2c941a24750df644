//! Lets a mirror read its own cluster with the same client as its source.

use super::{Dependencies, Mirrors};
use futures::future::BoxFuture;
use ottla_client::{Admin, Client, ClientError, ClientOptions, Connection, Dialer};
use ottla_metadata::memory::Use;
use ottla_node::network::delegation::{CONSOLE, LocalConnector};
use ottla_node::process::response_memory::response_memory;
use ottla_types::security::Principal;
use std::net::Ipv4Addr;
use std::sync::Arc;

#[derive(Debug)]
struct InProcess {
    connector: LocalConnector,
    principal: Principal,
}

impl Dialer for InProcess {
    fn dial<'a>(
        &'a self,
        address: &'a str,
        options: &'a ClientOptions,
    ) -> BoxFuture<'a, Result<Connection, ClientError>> {
        Box::pin(async move {
            let stream = self.connector.connect(CONSOLE, &self.principal, (Ipv4Addr::LOCALHOST, 0).into());
            let stream = stream.map_err(|error| ClientError::Closed {
                address: address.to_owned(),
                reason: Some(error.to_string()),
            })?;
            Connection::from_stream(stream, address.to_owned(), address, options).await?.negotiate().await
        })
    }
}

impl Mirrors {
    /// A single broker needs no inter-broker login, and may not reach the address that it advertises. It therefore
    /// connects within its process, and as a super user, which the brokers of a larger cluster are too.
    pub fn connect_in_process(&self, connector: LocalConnector) {
        let super_user = self
            .broker
            .config
            .authorizer
            .as_ref()
            .and_then(|authorizer| authorizer.super_users.iter().next());
        let principal = super_user.unwrap_or(Principal::anonymous()).clone();
        self.broker.in_process.get_or_init(|| Arc::new(InProcess { connector, principal }));
    }
}

impl Dependencies {
    pub(super) async fn own_cluster(&self) -> Result<Admin, ClientError> {
        let address = self
            .config
            .endpoint(&self.config.inter_broker_listener)
            .map(|at| at.address())
            .unwrap_or_default();
        let options = ClientOptions {
            client_id: "ottla-mirror".to_owned(),
            response_memory: Some(response_memory(&self.config.memory.ledger, Use::Mirrors)),
            ..ClientOptions::default()
        };
        let is_alone = self.metadata.image().data_brokers().count() == 1;
        let dialer = self.in_process.get().filter(|_| is_alone).cloned();
        let options = if dialer.is_some() { options } else { self.peers.data.connector.secure(&options) };
        Ok(Admin::new(Client::connect_through(dialer, &address, options).await?))
    }
}
