//! The hooks through which the network layer reports metrics.

use std::time::Duration;

/// Sizes and timings of a completed request, broken down as in Kafka's `RequestChannel`.
#[derive(Debug, Clone, Copy)]
pub struct RequestDone {
    pub api_key: i16,
    pub api_version: i16,
    /// Request frame without its length prefix.
    pub request_bytes: u64,
    /// Response frame with its length prefix.
    pub response_bytes: u64,
    /// From the start of the read that completed the frame to the handler's start.
    pub queue: Duration,
    /// The handler's first poll.
    pub local: Duration,
    /// Time spent waiting for replication, new records or other brokers.
    pub remote: Duration,
    /// Time spent behind the responses to earlier requests.
    pub response_queue: Duration,
    /// Time spent writing to the socket.
    pub send: Duration,
    pub total: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CloseReason {
    /// The peer closed or reset the connection.
    Peer,
    /// No traffic for `connections.max.idle.ms`.
    Idle,
    /// A partial frame stopped making progress.
    SlowSender,
    /// The client did not authenticate within `ottla.sasl.authentication.timeout.ms`.
    SaslTimeout,
    /// A length that is negative or above `socket.request.max.bytes`.
    BadLength,
    /// A frame without a valid request header.
    BadHeader,
    /// The handler returned `Response::Close`.
    Handler,
    /// A log file was shorter than the range to send, or could not be read.
    File,
    /// The connection exceeded `max.connections.per.ip` or `max.connections`.
    TooMany,
    /// The connection was evicted to free memory.
    Memory,
    /// The TLS handshake failed, or the client's certificate maps to no principal.
    TlsHandshake,
    Shutdown,
    /// An administrator has ended the connections of the principal.
    Administrator,
    /// A transactional producer may be waiting for a former group coordinator, until it reconnects.
    StalledTransaction,
    /// A revocation list has named the client's certificate, or one of its CAs.
    CertificateRevoked,
}

impl CloseReason {
    /// Every reason, in the order of their discriminants.
    pub const ALL: [Self; 15] = [
        Self::Peer,
        Self::Idle,
        Self::SlowSender,
        Self::SaslTimeout,
        Self::BadLength,
        Self::BadHeader,
        Self::Handler,
        Self::File,
        Self::TooMany,
        Self::Memory,
        Self::TlsHandshake,
        Self::Shutdown,
        Self::Administrator,
        Self::StalledTransaction,
        Self::CertificateRevoked,
    ];

    /// The label used in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Peer => "peer",
            Self::Idle => "idle",
            Self::SlowSender => "slow_sender",
            Self::SaslTimeout => "sasl_timeout",
            Self::BadLength => "bad_length",
            Self::BadHeader => "bad_header",
            Self::Handler => "handler",
            Self::File => "file",
            Self::TooMany => "too_many",
            Self::Memory => "memory_limit",
            Self::TlsHandshake => "tls_handshake",
            Self::Shutdown => "shutdown",
            Self::Administrator => "administrator",
            Self::StalledTransaction => "stalled_transaction",
            Self::CertificateRevoked => "certificate_revoked",
        }
    }
}

/// Receives network events. Methods run on the connection tasks and must not block.
pub trait Observer: Send + Sync + 'static {
    fn connection_opened(&self, listener: &str);
    fn connection_closed(&self, listener: &str, reason: CloseReason);
    /// Called once the whole response has been handed to the kernel.
    fn request_done(&self, done: &RequestDone);
}

/// An observer that discards all events.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoObserver;

impl Observer for NoObserver {
    fn connection_opened(&self, _listener: &str) {}
    fn connection_closed(&self, _listener: &str, _reason: CloseReason) {}
    fn request_done(&self, _done: &RequestDone) {}
}
