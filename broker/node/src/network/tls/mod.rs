//! The server side of TLS: the handshake of a new connection, and the encryption of an established one.

mod handshake;
mod node_certificates;
mod session;

pub(super) use handshake::HandshakeError;
pub use handshake::{ClientCertificate, HandshakeLimits, TlsListener};
pub(super) use session::{Session, WRITE_BYTES};

/// The first byte of a TLS connection. As the start of a frame's length it would announce more than 350 MB.
pub(super) const HANDSHAKE_RECORD: u8 = 0x16;
/// A fatal `unexpected_message` alert, which makes a TLS client on a plaintext listener fail at once.
pub(super) const UNEXPECTED_MESSAGE_ALERT: [u8; 7] = [0x15, 3, 3, 0, 2, 2, 10];
