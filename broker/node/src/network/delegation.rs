//! Connections that act for a user whom the console or the SQS listener has authenticated.
//!
//! Such a connection has the user's principal and address, so ACLs, quotas and the audit log treat it like a client's.

use super::connection::{Connection, Shared};
use super::registry::Registration;
use super::{ConnectionInfo, Server};
use ottla_runtime::TcpStream;
use ottla_types::security::Principal;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;

/// The listeners of these connections. No configured listener has these names, because theirs are in upper case.
pub const CONSOLE: &str = "console";
pub const SQS: &str = "sqs";
const SEND_BUFFER_BYTES: usize = 1 << 20;

impl ConnectionInfo {
    pub fn of_user(id: u64, listener: &str, principal: &Principal, peer: SocketAddr) -> Arc<Self> {
        let info = Self::new(id, peer, listener.into());
        info.authenticate_as(principal);
        Arc::new(info)
    }

    /// Gives up this connection's own identity for good. The caller must have authorized that.
    pub fn delegate_to(&self, listener: &str, principal: &Principal, peer: SocketAddr) {
        self.successor.get_or_init(|| Self::of_user(self.id, listener, principal, peer));
    }

    pub fn is_delegated(&self) -> bool {
        [CONSOLE, SQS].contains(&&*self.listener)
    }
}

/// Connects to a server from within its process, on any runtime.
#[derive(Debug)]
pub struct LocalConnector {
    shared: Weak<Shared>,
    runtime: Handle,
}

impl LocalConnector {
    /// Must be called on the server's runtime.
    pub fn new(server: &Server) -> Self {
        Self { shared: Arc::downgrade(&server.shared), runtime: Handle::current() }
    }

    fn join(&self, peer: SocketAddr) -> io::Result<(Arc<Shared>, Registration)> {
        let shared = self.shared.upgrade().ok_or_else(|| io::Error::other("the broker is stopping"))?;
        let registration = shared.registry.join(peer.ip()).filter(|_| !shared.is_over_connection_limit());
        let registration = registration
            .ok_or_else(|| io::Error::other("max.connections or max.connections.per.ip is reached"))?;
        Ok((shared, registration))
    }

    /// Counts a connection of another protocol towards the server's limits, until the result is dropped.
    pub fn admit(&self, peer: SocketAddr) -> io::Result<impl Send + use<>> {
        Ok(self.join(peer)?.1)
    }

    pub fn connect(&self, listener: &str, principal: &Principal, peer: SocketAddr) -> io::Result<TcpStream> {
        let (shared, registration) = self.join(peer)?;
        let info = ConnectionInfo::of_user(registration.id, listener, principal, peer);
        *registration.entry.info.lock() = Arc::downgrade(&info);
        let (client, server) = Socket::pair(Domain::UNIX, Type::STREAM, None)?;
        _ = server.set_send_buffer_size(SEND_BUFFER_BYTES);
        self.runtime.spawn(async move {
            if let Ok(stream) = register(server) {
                ottla_runtime::spawn(Connection::new(shared, stream, info, registration).run());
            }
        });
        register(client)
    }
}

/// No other process can reach a socket pair, and it supports every call that a connection makes on a TCP socket.
fn register(socket: Socket) -> io::Result<TcpStream> {
    socket.set_nonblocking(true)?;
    tokio::net::TcpStream::from_std(socket.into()).map(TcpStream::Os)
}
