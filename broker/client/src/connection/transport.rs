//! Prepares a connected socket: sets its options and performs the TLS handshake.

use crate::error::ClientError;
use crate::options::ClientOptions;
use bytes::Bytes;
use ottla_runtime::{ReadHalf, TcpStream, WriteHalf};
use std::io;
use tokio::io::BufReader;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, AlertDescription};

/// The buffer for ciphertext. Without it, rustls would make a system call for every 4 KiB.
const TLS_READ_BYTES: usize = 64 << 10;

pub(super) struct Transport {
    pub(super) halves: (ReadHalf, WriteHalf),
    pub(super) peer_certificate: Option<Bytes>,
}

pub(super) async fn establish(
    stream: TcpStream,
    address: &str,
    options: &ClientOptions,
) -> Result<Transport, ClientError> {
    let _ = stream.set_options(|socket| socket.set_tcp_nodelay(true));
    if let Some(after) = options.silence_timeout {
        stream.set_user_timeout(after).map_err(|error| ClientError::Connect {
            address: address.to_owned(),
            reason: error.to_string(),
        })?;
    }
    let Some(tls) = &options.tls else {
        // With the buffer, a small response takes one system call instead of three.
        let (reading, writing) = stream.into_split();
        return Ok(Transport {
            halves: (Box::new(BufReader::new(reading)), writing),
            peer_certificate: None,
        });
    };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned())
        .map_err(|error| ClientError::Tls { address: address.to_owned(), reason: error.to_string() })?;
    let handshake =
        TlsConnector::from(tls.config()).connect(name, BufReader::with_capacity(TLS_READ_BYTES, stream));
    let stream = tokio::time::timeout(options.connect_timeout, handshake)
        .await
        .map_err(|_| ClientError::TimedOut {
            address: address.to_owned(),
            what: "the TLS handshake".to_owned(),
            after: options.connect_timeout,
        })?
        .map_err(|error| handshake_error(address, &error))?;
    let peer_certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let peer_certificate = peer_certificate.map(|der| Bytes::copy_from_slice(der));
    let (reading, writing) = tokio::io::split(stream);
    Ok(Transport { halves: (Box::new(reading), Box::new(writing)), peer_certificate })
}

/// A socket error is retriable, because the broker may be restarting.
fn handshake_error(address: &str, error: &io::Error) -> ClientError {
    const PLAINTEXT: &str = "check that the listener uses TLS";
    let address = address.to_owned();
    let hint = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        None => {
            let reason = Some(format!("{error} during the TLS handshake; {PLAINTEXT}"));
            return ClientError::Closed { address, reason };
        }
        Some(
            rustls::Error::InvalidMessage(_)
            | rustls::Error::AlertReceived(AlertDescription::UnexpectedMessage),
        ) => PLAINTEXT,
        Some(cause) => return ClientError::Tls { address, reason: ottla_security::tls::explain(cause) },
    };
    ClientError::Tls { address, reason: format!("{error}; {hint}") }
}
