//! Handshakes, which identify the broker behind an address.

use super::plane::Plane;
use super::wire::{self, Handshake, HandshakeResponse};
use crate::network::RepeatLimit;
use ottla_client::{ClientError, ClientOptions, Connection};
use ottla_protocol::ApiKey;
use ottla_runtime::TcpStream;
use std::io;
use std::time::Duration;
use tokio::task::JoinSet;

const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Sends `request` to all addresses in parallel, each on a temporary connection. Returns the responses, ordered
/// by broker id. `timeout` applies to each step, because TLS and SASL add several round trips to a distant broker.
pub async fn all(
    plane: &Plane,
    addresses: &[String],
    request: &Handshake,
    timeout: Duration,
) -> Vec<(String, HandshakeResponse)> {
    attempt_all(plane, addresses, request, timeout).await.0
}

/// Like [`all`], and also describes each failure with its likely cause.
pub async fn attempt_all(
    plane: &Plane,
    addresses: &[String],
    request: &Handshake,
    timeout: Duration,
) -> (Vec<(String, HandshakeResponse)>, Vec<String>) {
    let options = plane.connector.secure(&ClientOptions {
        client_id: String::new(),
        connect_timeout: timeout,
        request_timeout: timeout,
        max_response_bytes: MAX_RESPONSE_BYTES,
        ..ClientOptions::default()
    });
    let mut attempts = JoinSet::new();
    for address in addresses {
        let (address, request, options) = (address.clone(), request.clone(), options.clone());
        attempts.spawn(async move {
            let response = attempt(&address, &options, &request, timeout).await?;
            Ok::<_, String>((address, response))
        });
    }
    let (mut responses, mut failures) = (Vec::new(), Vec::new());
    while let Some(attempt) = attempts.join_next().await {
        match attempt {
            Ok(Ok(response)) => responses.push(response),
            Ok(Err(failure)) => failures.push(failure),
            Err(_) => {}
        }
    }
    responses.sort_by_key(|(_, response)| response.node);
    failures.sort();
    (responses, failures)
}

async fn attempt(
    address: &str,
    options: &ClientOptions,
    request: &Handshake,
    timeout: Duration,
) -> Result<HandshakeResponse, String> {
    let silent = || format!("{address} does not answer: its host is down, or a firewall blocks the port");
    let stream = tokio::time::timeout(timeout, TcpStream::connect(address)).await.map_err(|_| silent())?;
    let connection = match stream {
        Ok(stream) => Connection::from_stream(stream, address.to_owned(), address, options).await,
        Err(error) => Err(ClientError::Connect { address: address.to_owned(), reason: error.to_string() }),
    };
    let connection = connection.inspect_err(warn_if_insecure).map_err(|error| match error {
        ClientError::TimedOut { .. } => silent(),
        error => error.to_string(),
    })?;
    exchange(&connection, request, timeout).await.map_err(|error| match error.kind() {
        io::ErrorKind::TimedOut => silent(),
        io::ErrorKind::PermissionDenied => format!("{address} does not authorize this node: see super.users"),
        _ => format!(
            "{address} accepts connections but not the quorum's requests: it is another listener or security \
             protocol, or not Ottla"
        ),
    })
}

/// An unreachable broker is expected during startup, but a TLS or SASL failure needs an administrator.
fn warn_if_insecure(error: &ClientError) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    if let ClientError::Tls { address, .. } | ClientError::Authentication { address, .. } = error
        && LIMIT.pass(address).is_some()
    {
        tracing::warn!(target: super::LOG_TARGET, "cannot connect to another broker: {error}");
    }
}

/// Performs a handshake on `connection`, which stays usable afterwards.
pub async fn exchange(
    connection: &Connection,
    request: &Handshake,
    timeout: Duration,
) -> io::Result<HandshakeResponse> {
    let body = connection.exchange_raw(ApiKey::PeerHandshake, 0, &wire::to_json(request), timeout).await;
    let body = body.map_err(|error| match error {
        ClientError::TimedOut { .. } => io::Error::new(io::ErrorKind::TimedOut, error),
        error => io::Error::other(error),
    })?;
    if wire::NotAuthorized::report(&body, &format!("the broker at {}", connection.address())) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Ok(wire::from_json(&body)?)
}
