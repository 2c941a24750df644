//! The reasons why a connection ends, and how each is logged and shown to the peer.

use std::io;
use std::time::Duration;

use ottla_protocol::HeaderError;
use ottla_runtime::TcpStream;

use super::log_limit::RepeatLimit;
use super::observer::CloseReason;
use super::reader::BadLength;
use super::request::{ConnectionInfo, Handler};
use super::tls::{HandshakeError, UNEXPECTED_MESSAGE_ALERT};
use super::writer::WriteError;

/// How long a graceful close waits for the peer to close its side.
const LINGER: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
pub(super) enum Disconnect {
    #[error("peer closed the connection")]
    PeerClosed,
    #[error("{0}")]
    Signalled(&'static str, CloseReason),
    #[error("{0}")]
    Length(#[from] BadLength),
    #[error("{0}")]
    Header(#[from] HeaderError),
    #[error("{0}")]
    Read(#[source] io::Error),
    #[error("{0}")]
    Write(#[from] WriteError),
    #[error("{0}")]
    Handshake(#[from] HandshakeError),
    #[error("closed by the request handler")]
    Handler,
    #[error(
        "max.connections or the memory limit for connections is reached, and the remaining slots are reserved for brokers"
    )]
    TooMany,
    #[error("drained")]
    Drained,
}

impl Disconnect {
    pub(super) fn reason(&self) -> CloseReason {
        match self {
            Self::PeerClosed | Self::Read(_) | Self::Write(WriteError::Socket(_)) => CloseReason::Peer,
            Self::Signalled(_, reason) => *reason,
            Self::Length(_) => CloseReason::BadLength,
            Self::Header(_) => CloseReason::BadHeader,
            Self::Write(_) => CloseReason::File,
            Self::Handshake(error) => error.reason(),
            Self::Handler => CloseReason::Handler,
            Self::TooMany => CloseReason::TooMany,
            Self::Drained => CloseReason::Shutdown,
        }
    }

    /// The last bytes to send if the peer must receive everything before the close; `None` closes at once.
    pub(super) fn final_bytes(&self) -> Option<&'static [u8]> {
        match self {
            Self::Length(length) if length.is_tls_handshake() => Some(&UNEXPECTED_MESSAGE_ALERT),
            Self::Drained | Self::Handler | Self::Handshake(HandshakeError::Io(_)) => Some(&[]),
            _ => None,
        }
    }

    pub(super) fn log(&self, info: &ConnectionInfo, handler: &dyn Handler) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        if let (Self::Handshake(error), CloseReason::TlsHandshake) = (self, self.reason()) {
            return error.audit(info, handler);
        }
        if info.session().is_some_and(|session| !session.lock().is_open()) {
            handler.login_ended(info, &self.to_string(), matches!(self, Self::Length(_) | Self::Header(_)));
        }
        let (peer, listener) = (info.peer, &*info.listener);
        match self.reason() {
            CloseReason::Peer | CloseReason::Shutdown | CloseReason::Handler | CloseReason::Idle => {
                tracing::debug!(target: super::LOG_TARGET, %peer, listener, "connection ended: {self}");
            }
            CloseReason::File => {
                tracing::error!(target: super::LOG_TARGET, %peer, listener, "connection closed: {self}")
            }
            reason => {
                let cause = if let Self::Length(bad) = self { bad.likely_cause() } else { "" };
                if let Some(suppressed) = LIMIT.pass((peer.ip(), reason as u8, cause)) {
                    tracing::warn!(target: super::LOG_TARGET, %peer, listener, suppressed, "connection closed: {self}");
                }
            }
        }
    }
}

/// Sends `final_bytes`, then discards input until the peer closes or [`LINGER`] expires.
pub(super) async fn linger(mut stream: TcpStream, final_bytes: &[u8]) {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let drain = async {
        let mut rest = [0; 4096];
        if stream.write_all(final_bytes).await.is_ok() && stream.shutdown().await.is_ok() {
            while matches!(stream.read(&mut rest).await, Ok(bytes) if bytes > 0) {}
        }
    };
    let _ = tokio::time::timeout(LINGER, drain).await;
}
