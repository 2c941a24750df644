//! The socket that accepts TCP connections.

use crate::TcpStream;
use crate::simulated::{Listener, platform};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;

#[derive(Debug)]
pub enum TcpListener {
    Os(tokio::net::TcpListener),
    Simulated(Box<dyn Listener>, SocketAddr),
}

impl TcpListener {
    /// Listens on `address`. Outside of a simulation, `bind` creates the non-blocking socket with the
    /// caller's options. Must be called on a Tokio runtime.
    pub fn bind_with(
        address: SocketAddr,
        bind: impl FnOnce(SocketAddr) -> io::Result<std::net::TcpListener>,
    ) -> io::Result<Self> {
        match platform() {
            Some(platform) => Ok(Self::Simulated(platform.listen(address), address)),
            None => tokio::net::TcpListener::from_std(bind(address)?).map(Self::Os),
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Os(listener) => listener.local_addr(),
            Self::Simulated(_, address) => Ok(*address),
        }
    }

    /// Returns the next connection and the address of its peer. Cancel safe.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Os(listener) => listener.accept().await.map(|(stream, peer)| (TcpStream::Os(stream), peer)),
            Self::Simulated(listener, _) => {
                let socket = poll_fn(|cx| listener.poll_accept(cx)).await;
                let peer = socket.peer_addr();
                Ok((TcpStream::Simulated(socket), peer))
            }
        }
    }
}
