//! The broker's HTTP endpoints. Connection limits are enforced by [`ottla_observability::http`].
//!
//! - `GET /metrics`: all metrics in the Prometheus text format.
//! - `GET /livez`: 200, or 503 with a reason if the broker needs a restart.
//! - `GET /readyz`: 200 if the broker is registered and in sync, otherwise 503 with a reason.
//! - `GET /loglevel`: the current filter directives. `PUT` replaces them, from localhost only, and not on a
//!   secured broker.

mod routes;

#[cfg(test)]
mod tests;

pub use routes::{Health, HttpState};

use std::net::SocketAddr;
use std::sync::Arc;

use ottla_observability::http;

use tokio::task::JoinHandle;

use ottla_node::network::BoundListener;

const MAX_BODY_BYTES: usize = 4096;

/// A running HTTP server, which stops accepting connections when dropped.
#[derive(Debug)]
pub struct HttpServer {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl HttpServer {
    /// Starts serving on the current tokio runtime. Fails if the socket cannot be registered with it.
    #[expect(clippy::disallowed_methods, reason = "the responses run on the pool")]
    pub fn start(listener: BoundListener, state: HttpState) -> std::io::Result<Self> {
        let address = listener.address();
        let socket = listener.into_socket()?;
        let scrapes = Arc::new(routes::Scrapes::default());
        let handler = move |request, peer| {
            ottla_runtime::pooled(routes::respond(state.clone(), Arc::clone(&scrapes), peer, request))
        };
        Ok(Self { address, task: tokio::spawn(http::serve(socket, handler)) })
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
