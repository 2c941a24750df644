//! Accepts HTTP/1.1 connections within limits on their number, size and age.
//!
//! Invariant: idle or slow connections cannot lock out another client. At the limit, the server evicts the oldest
//! connection of the address that holds the most, instead of queueing the new one.

use crate::BoxError;
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::server::TlsStream;

const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The limits of one listener.
#[derive(Debug, Clone, Copy)]
pub struct Server {
    pub max_connections: usize,
    pub max_header_bytes: usize,
    /// The time for a TLS handshake, and for the headers of a request.
    pub receive_timeout: Duration,
    /// An older connection takes no further request.
    pub max_connection_age: Duration,
    /// The further time that such a connection has for its last response.
    pub closing_timeout: Duration,
}

/// The two ends of a connection. IPv4 addresses are never mapped to IPv6.
#[derive(Debug, Clone, Copy)]
pub struct Ends {
    pub peer: SocketAddr,
    pub local: IpAddr,
}

/// A connection with or without TLS. Both share the code of one server.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Server {
    /// Passes each connection to `spawn`, which starts its task, until the future is dropped.
    pub async fn accept(
        self,
        listener: TcpListener,
        mut spawn: impl FnMut(TcpStream, Ends) -> JoinHandle<()>,
    ) {
        let mut connections = Vec::new();
        loop {
            let (stream, ends) = next_connection(&listener).await;
            evict_if_full(&mut connections, self.max_connections);
            connections.push((ends.peer.ip(), spawn(stream, ends)));
            // The new connection runs before a flood of others can evict it.
            tokio::task::yield_now().await;
        }
    }

    pub async fn handshake(
        self,
        stream: TcpStream,
        config: Arc<ServerConfig>,
    ) -> io::Result<TlsStream<TcpStream>> {
        timeout(self.receive_timeout, TlsAcceptor::from(config).accept(stream)).await?
    }

    /// Passes the requests of one connection to `handler`.
    pub async fn respond<F, B>(self, stream: Box<dyn Stream>, handler: impl Fn(Request<Incoming>) -> F)
    where
        F: Future<Output = Response<B>>,
        B: Body + 'static,
        B::Error: Into<BoxError>,
    {
        self.respond_until(stream, handler, std::future::pending()).await;
    }

    /// Like [`Self::respond`], but takes no further request once `stop` is ready.
    pub async fn respond_until<F, B>(
        self,
        stream: Box<dyn Stream>,
        handler: impl Fn(Request<Incoming>) -> F,
        stop: impl Future<Output = ()>,
    ) where
        F: Future<Output = Response<B>>,
        B: Body + 'static,
        B::Error: Into<BoxError>,
    {
        let service = service_fn(move |request| {
            let response = handler(request);
            async { Ok::<_, Infallible>(response.await) }
        });
        let mut builder = http1::Builder::new();
        builder
            .timer(TokioTimer::new())
            .max_buf_size(self.max_header_bytes)
            .header_read_timeout(self.receive_timeout);
        let mut serving = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
        tokio::select! {
            biased;
            served = &mut serving => {
                return served.unwrap_or_else(|error| tracing::debug!(%error, "HTTP connection failed"));
            }
            _ = timeout(self.max_connection_age, stop) => serving.as_mut().graceful_shutdown(),
        }
        _ = timeout(self.closing_timeout, serving).await;
    }
}

/// For a listener that limits its connections by other means than [`Server::accept`].
pub async fn next_connection(listener: &TcpListener) -> (TcpStream, Ends) {
    loop {
        match try_accept(listener).await {
            Ok(accepted) => return accepted,
            Err(error) => tracing::debug!(%error, "HTTP accept failed"),
        }
        // The usual cause is a lack of file descriptors, so retrying immediately would spin.
        tokio::time::sleep(ACCEPT_BACKOFF).await;
    }
}

async fn try_accept(listener: &TcpListener) -> io::Result<(TcpStream, Ends)> {
    let (stream, peer) = listener.accept().await?;
    // This fails on some systems if the peer has left already, which must not pause the listener.
    _ = stream.set_nodelay(true);
    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
    let local = stream.local_addr()?.ip().to_canonical();
    Ok((stream, Ends { peer, local }))
}

/// Makes room for one more of the connections, which are listed oldest first.
fn evict_if_full(connections: &mut Vec<(IpAddr, JoinHandle<()>)>, limit: usize) {
    connections.retain(|(_, task)| !task.is_finished());
    let from_same_ip =
        |index: &usize| connections.iter().filter(|(ip, _)| *ip == connections[*index].0).count();
    // `max_by_key` returns the last maximum, which in reverse order is the oldest connection.
    if connections.len() >= limit
        && let Some(oldest) = (0..connections.len()).rev().max_by_key(from_same_ip)
    {
        connections.remove(oldest).1.abort();
    }
}
