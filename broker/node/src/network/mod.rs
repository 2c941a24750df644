//! The network layer: accepts connections, reads request frames and writes responses.
//!
//! One task owns each connection. It passes frames to the [`Handler`] and polls the handler's futures itself,
//! so a request that completes on its first poll needs no task switch.
//!
//! Invariants:
//! - A plaintext frame is copied once, from the socket into the buffer that the handler sees.
//! - An idle connection holds no buffer.
//! - Partial frames, parked requests and unsent responses stay within the limit for responses in [`NetConfig::memory`].
//! - Large frames being received stay within one budget plus one maximum-size frame (see [`budget`]).
//! - A connection with [`NetConfig::max_in_flight`] outstanding requests is not read.
//! - Responses are sent in request order, and are cut short only if the connection closes.

mod budget;
mod connection;
pub mod delegation;
mod descriptors;
mod disconnect;
mod frame_pool;
pub mod grants;
mod listener;
mod log_limit;
pub mod login_state;
mod observer;
mod pressure;
mod reader;
mod registry;
mod request;
mod reserve;
mod sasl;
mod slot;
mod stuck;
mod throttle;
mod tls;
mod transport;
mod writer;

#[cfg(test)]
mod tests;

pub use descriptors::{connections_within, idle_files_within, raise_descriptor_limit};
pub use listener::{BindError, BoundListener, Server};
pub use log_limit::{LogLimit, RepeatLimit};
pub use observer::{CloseReason, NoObserver, Observer, RequestDone};
pub use reader::OWN_BUFFER_BYTES;
pub use registry::Connections;
pub use request::{
    BoxFuture, ConnectionInfo, Handler, HandlerState, Part, Parts, Request, Response, Retained,
};
pub use sasl::SaslLimits;
pub use stuck::STUCK_WRITE;
pub use throttle::{Acceptance, Throttle};
pub use tls::{ClientCertificate, HandshakeLimits, TlsListener};

use ottla_metadata::memory::Ledger;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The manual names this log target, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_server::network";

/// Limits and socket options of the network layer. [`Server::resizer`] can change the first two.
#[derive(Debug, Clone)]
pub struct NetConfig {
    /// Largest request frame without its length prefix (`socket.request.max.bytes`).
    pub max_request_bytes: usize,
    /// Budget for request frames in flight over all connections (`queued.max.request.bytes`, else a
    /// share of the memory limit).
    pub request_memory_bytes: usize,
    /// Limits the connections, and their backlog of partial small frames, waiting requests and unsent responses.
    /// Beyond the limit of the backlog, the connections that have held the most for the longest are closed.
    pub memory: Arc<Ledger>,
    /// Limit on outstanding requests per connection.
    pub max_in_flight: usize,
    /// Closes connections without traffic (`connections.max.idle.ms`); `None` disables the timeout.
    pub idle_timeout: Option<Duration>,
    /// A partial frame must complete or grow by [`reader::PROGRESS_BYTES`] within this time.
    pub slow_sender_timeout: Duration,
    /// Limit across all listeners (`max.connections`). Further connections wait in the accept queue.
    pub max_connections: usize,
    /// The listeners to which other nodes connect, with slots beyond `max_connections` for them.
    pub peer_listeners: Vec<String>,
    /// The listeners whose clients must authenticate with SASL, by name.
    pub sasl: BTreeMap<String, SaslLimits>,
    /// Limit per client address (`max.connections.per.ip`). Further connections are closed immediately.
    pub max_connections_per_ip: usize,
    /// Exceptions from `max_connections_per_ip` (`max.connections.per.ip.overrides`).
    pub max_connections_per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// `SO_SNDBUF` in bytes; `None` lets the kernel tune it (`socket.send.buffer.bytes`).
    pub send_buffer_bytes: Option<usize>,
    /// `SO_RCVBUF` in bytes; `None` lets the kernel tune it (`socket.receive.buffer.bytes`).
    pub receive_buffer_bytes: Option<usize>,
    /// Connections the kernel may hold before they are accepted (`socket.listen.backlog.size`).
    pub backlog: i32,
    /// The listeners that use TLS, by name.
    pub tls: BTreeMap<String, Arc<TlsListener>>,
}

impl Default for NetConfig {
    fn default() -> Self {
        Self {
            max_request_bytes: 100 * 1024 * 1024,
            request_memory_bytes: 128 * 1024 * 1024,
            memory: Arc::default(),
            max_in_flight: 32,
            idle_timeout: Some(Duration::from_secs(600)),
            slow_sender_timeout: Duration::from_secs(30),
            max_connections: i32::MAX as usize,
            peer_listeners: Vec::new(),
            sasl: BTreeMap::new(),
            max_connections_per_ip: i32::MAX as usize,
            max_connections_per_ip_overrides: BTreeMap::new(),
            send_buffer_bytes: None,
            receive_buffer_bytes: None,
            backlog: 512,
            tls: BTreeMap::new(),
        }
    }
}
