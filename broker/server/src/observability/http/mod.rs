//! The broker's HTTP endpoints. Connection limits are enforced by [`ottla_observability::http`].
//!
//! - `GET /metrics`: all metrics in the Prometheus text format.
//! - `GET /livez`: 200, or 503 with a reason if the broker needs a restart.
//! - `GET /readyz`: 200 if the broker is registered and in sync, otherwise 503 with a reason.
//! - `GET /loglevel`: the current filter directives. `PUT` replaces them, from localhost only.

mod routes;

#[cfg(test)]
mod tests;

pub use routes::{Health, HttpState};

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::network::BoundListener;

/// Connections served at a time. A further one replaces the oldest of the address that has the most.
const CONNECTIONS: usize = 48;
/// The largest head of a request.
const HEAD_BYTES: usize = 32 << 10;
/// Time a client has to send a request's head.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest life of one connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(300);
/// Largest body of a request.
const MAX_BODY_BYTES: usize = 4096;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A running HTTP server, which stops accepting connections when dropped.
#[derive(Debug)]
pub struct HttpServer {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl HttpServer {
    /// Starts serving on the current tokio runtime. Fails if the socket cannot be registered with it.
    pub fn start(listener: BoundListener, state: HttpState) -> std::io::Result<Self> {
        let address = listener.address();
        let socket = TcpListener::from_std(listener.into_socket())?;
        Ok(Self { address, task: tokio::spawn(accept_loop(socket, Arc::new(state))) })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept_loop(socket: TcpListener, state: Arc<HttpState>) {
    let scrapes = Arc::new(routes::Scrapes::default());
    let mut open: Vec<(IpAddr, JoinHandle<()>)> = Vec::new();
    loop {
        let Ok((stream, peer)) = socket.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        open.retain(|(_, task)| !task.is_finished());
        let count_of = |at: &usize| open.iter().filter(|(ip, _)| *ip == open[*at].0).count();
        if open.len() >= CONNECTIONS
            && let Some(oldest) = (0..open.len()).rev().max_by_key(count_of)
        {
            open.remove(oldest).1.abort();
        }
        let serving = tokio::time::timeout(
            CONNECTION_TIMEOUT,
            serve(stream, peer, Arc::clone(&state), Arc::clone(&scrapes)),
        );
        open.push((peer.ip(), tokio::spawn(async move { _ = serving.await })));
        // A probe gets its turn before a flood of connections can replace it.
        tokio::task::yield_now().await;
    }
}

async fn serve(stream: TcpStream, peer: SocketAddr, state: Arc<HttpState>, scrapes: Arc<routes::Scrapes>) {
    // Sidecar proxies forward remote clients from other loopback addresses, such as 127.0.0.6.
    let is_local =
        peer.ip().to_canonical().is_loopback() && stream.local_addr().is_ok_and(|own| own.ip() == peer.ip());
    let service = service_fn(|request| routes::respond(&state, &scrapes, is_local, request));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .max_buf_size(HEAD_BYTES)
        .header_read_timeout(HEAD_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = connection.await {
        tracing::debug!("an HTTP connection ended: {error}");
    }
}
