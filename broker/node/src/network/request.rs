//! The interface between the network layer and the request handlers.

use super::grants::Grants;
use parking_lot::Mutex;
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use ottla_protocol::{ApiKey, RequestHeader};
use ottla_records::validate::Sampler;
use ottla_storage::LogSlice;
use ottla_types::security::Principal;

use super::observer::CloseReason;
use super::sasl::SaslState;
use super::throttle::{Acceptance, Throttle};

pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// What a handler keeps from one request of a connection to the next.
pub type HandlerState = Option<Box<dyn std::any::Any + Send>>;

/// Most responses have one part.
pub type Parts = smallvec::SmallVec<Part, 1>;

/// Handles the requests of all connections.
pub trait Handler: Send + Sync + 'static {
    /// Returns the future that produces the response.
    ///
    /// The future is polled once before the connection's next request is dispatched, so everything before its
    /// first suspension runs in arrival order. It is dropped if the peer disconnects.
    fn handle(&self, request: Request, kept: &mut HandlerState) -> BoxFuture<Response>;

    /// Whether the requests of this API wait by design, possibly for minutes.
    fn is_long_poll(&self, _key: ApiKey) -> bool {
        false
    }

    /// Called once per connection, before anything is read from it.
    fn accept(&self, _listener: &str, _address: IpAddr) -> Acceptance {
        Acceptance::Serve
    }

    /// Called when a connection of a SASL listener ends without an open session.
    fn login_ended(&self, _connection: &ConnectionInfo, _cause: &str, _is_malformed: bool) {}

    /// Called when a client's certificate is missing or refused.
    fn certificate_refused(&self, _connection: &ConnectionInfo, _reason: &str) {}

    /// Called once per connection, after its pending futures have been dropped.
    fn connection_closed(&self, _connection: &ConnectionInfo) {}
}

/// Per-connection state that handlers can access.
#[derive(Debug)]
pub struct ConnectionInfo {
    /// Unique within this process.
    pub id: u64,
    pub peer: SocketAddr,
    /// The name of the listener that accepted the connection.
    pub listener: Arc<str>,
    /// The client software's name and version, from ApiVersions (KIP-511).
    pub software: OnceLock<(String, String)>,
    /// Selects the compressed batches of this client that are decompressed for validation.
    pub sampler: Mutex<Sampler>,
    pub throttle: Throttle,
    pub grants: Grants,
    /// A write or a fetch was refused because the broker is cut off from the controller.
    pub was_turned_away: AtomicBool,
    /// The client is reading a backlog beside live traffic, and is therefore served on the threads for bulk work.
    pub is_bulk: AtomicBool,
    /// The client may be silent for this much longer than the idle timeout, because it works on a queue's records.
    pub job_ms: AtomicU64,
    pub certificate: OnceLock<Box<super::ClientCertificate>>,
    principal: OnceLock<Principal>,
    pub(super) sasl: OnceLock<Box<SaslState>>,
    is_broker: AtomicBool,
    is_paused: AtomicBool,
    awaits_disk: AtomicBool,
    /// The connection exceeds `max.connections` and has not yet proved to be a broker's.
    is_provisional: AtomicBool,
    /// The connection is one of a tool, and was accepted beyond the limit.
    is_tool: AtomicBool,
    retained_bytes: AtomicUsize,
    pub(super) close_reason: OnceLock<CloseReason>,
    /// Replaces this state from the next request on.
    pub(super) successor: OnceLock<Arc<Self>>,
}

impl ConnectionInfo {
    pub fn new(id: u64, peer: SocketAddr, listener: Arc<str>) -> Self {
        Self {
            id,
            // A dual-stack listener reports IPv4 clients as `::ffff:a.b.c.d`.
            peer: SocketAddr::new(peer.ip().to_canonical(), peer.port()),
            listener,
            software: OnceLock::new(),
            sampler: Mutex::default(),
            throttle: Throttle::default(),
            grants: Grants::default(),
            was_turned_away: AtomicBool::new(false),
            is_bulk: AtomicBool::new(false),
            job_ms: AtomicU64::new(0),
            certificate: OnceLock::new(),
            principal: OnceLock::new(),
            sasl: OnceLock::new(),
            is_broker: AtomicBool::new(false),
            is_paused: AtomicBool::new(false),
            awaits_disk: AtomicBool::new(false),
            is_provisional: AtomicBool::new(false),
            is_tool: AtomicBool::new(false),
            retained_bytes: AtomicUsize::new(0),
            close_reason: OnceLock::new(),
            successor: OnceLock::new(),
        }
    }

    /// The identity established by TLS or SASL, or else `User:ANONYMOUS`.
    pub fn principal(&self) -> &Principal {
        self.principal.get().unwrap_or(Principal::anonymous())
    }

    /// Records the authenticated identity. Returns `false` if the connection already has a different one.
    pub fn authenticate_as(&self, principal: &Principal) -> bool {
        self.principal.get_or_init(|| principal.clone()) == principal
    }

    pub fn job_time(&self) -> std::time::Duration {
        std::time::Duration::from_millis(self.job_ms.load(Relaxed))
    }

    /// True once the broker has closed the connection for a reason of its own.
    pub fn is_ended_by_broker(&self) -> bool {
        matches!(self.close_reason.get(), Some(CloseReason::Shutdown | CloseReason::Memory))
    }

    /// Moves the connection to the inter-broker budget, so that it does not wait behind clients.
    pub fn mark_as_broker(&self) {
        if self.is_broker() {
            return;
        }
        self.is_broker.store(true, Relaxed);
        if let Some(certificate) = self.certificate.get() {
            certificate.note_as_node();
        }
    }

    /// True once the connection has carried a follower's fetch or a message between brokers.
    pub fn is_broker(&self) -> bool {
        self.is_broker.load(Relaxed)
    }

    /// Awaits `turn` with dispatching paused, so that no later request on this connection overtakes the
    /// caller.
    pub async fn in_order<T>(&self, turn: impl Future<Output = T>) -> T {
        self.is_paused.store(true, Relaxed);
        let output = turn.await;
        self.is_paused.store(false, Relaxed);
        output
    }

    /// Like [`Self::in_order`], but the request keeps its part of the request budget, which slows the senders down.
    pub async fn await_disk<T>(&self, turn: impl Future<Output = T>) -> T {
        self.awaits_disk.store(true, Relaxed);
        let output = self.in_order(turn).await;
        self.awaits_disk.store(false, Relaxed);
        output
    }

    /// Dispatches no further request. The caller must respond with [`Response::Close`].
    pub fn stop_reading(&self) {
        self.is_paused.store(true, Relaxed);
    }

    pub(super) fn awaits_disk(&self) -> bool {
        self.awaits_disk.load(Relaxed)
    }

    pub(super) fn is_provisional(&self) -> bool {
        self.is_provisional.load(Relaxed) && !self.is_broker()
    }

    pub(super) fn set_provisional(&self, is_provisional: bool) {
        self.is_provisional.store(is_provisional, Relaxed);
    }

    pub(super) fn is_tool(&self) -> bool {
        self.is_tool.load(Relaxed)
    }

    pub(super) fn mark_as_tool(&self) {
        self.is_tool.store(true, Relaxed);
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused.load(Relaxed) || self.throttle.is_muted()
    }

    pub(super) fn retained_bytes(&self) -> usize {
        self.retained_bytes.load(Relaxed)
    }
}

/// Counts a parked request's memory against the backlog until dropped.
#[derive(Debug)]
pub struct Retained {
    connection: Arc<ConnectionInfo>,
    bytes: AtomicUsize,
}

impl Retained {
    /// Uses the size of the request body as the initial estimate.
    pub fn of(request: &Request) -> Self {
        let retained = Self { connection: Arc::clone(&request.connection), bytes: AtomicUsize::new(0) };
        retained.set(request.body.len());
        retained
    }

    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Replaces the estimate, adding a fixed allowance for the handler's own state.
    pub fn set(&self, bytes: usize) {
        const HANDLER_BYTES: usize = 1024;
        // Only the request's own handler changes its estimate.
        let before = self.bytes();
        self.bytes.store(HANDLER_BYTES + bytes, Relaxed);
        self.connection.retained_bytes.fetch_add((HANDLER_BYTES + bytes).wrapping_sub(before), Relaxed);
    }
}

impl Drop for Retained {
    fn drop(&mut self) {
        self.connection.retained_bytes.fetch_sub(*self.bytes.get_mut(), Relaxed);
    }
}

/// One request frame, its header already parsed.
#[derive(Debug)]
pub struct Request {
    pub header: RequestHeader,
    /// A slice of the frame's buffer; holding it keeps the whole buffer alive.
    pub body: Bytes,
    pub connection: Arc<ConnectionInfo>,
}

impl Request {
    pub fn peer(&self) -> SocketAddr {
        self.connection.peer
    }

    pub fn listener(&self) -> &str {
        &self.connection.listener
    }

    /// Drops the header, leaving the body as the only reference to the frame's buffer.
    pub fn into_body(self) -> Bytes {
        self.body
    }
}

#[derive(Debug)]
pub enum Response {
    /// Nothing is sent (Produce with `acks=0`).
    None,
    /// Closes the connection after all earlier responses have been sent.
    Close,
    /// A complete frame. The first part starts with the length prefix and the response header.
    Parts(Parts),
}

impl Response {
    pub fn bytes(bytes: Bytes) -> Self {
        Self::Parts([Part::Bytes(bytes)].into())
    }
}

/// A contiguous piece of a response frame.
#[derive(Debug)]
pub enum Part {
    Bytes(Bytes),
    /// A range of a log segment, sent with `sendfile`.
    File(LogSlice),
}

impl Part {
    /// The size on the wire, in bytes.
    pub fn len(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::File(slice) => slice.bytes,
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + if let Self::Bytes(bytes) = self { bytes.len() } else { 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
