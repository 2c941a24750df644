//! Handshakes, which identify the broker behind an address.

use super::Peers;
use super::wire::{self, Handshake, HandshakeResponse};
use crate::network::RepeatLimit;
use ottla_client::{ClientError, ClientOptions, Connection};
use ottla_protocol::ApiKey;
use std::io;
use std::time::Duration;
use tokio::task::JoinSet;

const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Sends `request` to all addresses in parallel, each on a temporary connection. Returns the responses that
/// arrive within `timeout`, ordered by broker id.
pub async fn all(
    peers: &Peers,
    addresses: &[String],
    request: &Handshake,
    timeout: Duration,
) -> Vec<(String, HandshakeResponse)> {
    let options = peers.connector.secure(&ClientOptions {
        client_id: String::new(),
        max_response_bytes: MAX_RESPONSE_BYTES,
        ..ClientOptions::default()
    });
    let mut attempts = JoinSet::new();
    for address in addresses {
        let (address, request, options) = (address.clone(), request.clone(), options.clone());
        attempts.spawn(tokio::time::timeout(timeout, async move {
            let connection =
                Connection::open_raw(&address, &options).await.inspect_err(warn_if_insecure).ok()?;
            Some((address, exchange(&connection, &request, timeout).await.ok()?))
        }));
    }
    let mut responses = Vec::new();
    while let Some(attempt) = attempts.join_next().await {
        if let Ok(Ok(response)) = attempt {
            responses.extend(response);
        }
    }
    responses.sort_by_key(|(_, response)| response.node);
    responses
}

/// An unreachable broker is expected during startup, but a TLS or SASL failure needs an administrator.
fn warn_if_insecure(error: &ClientError) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    if let ClientError::Tls { address, .. } | ClientError::Authentication { address, .. } = error
        && LIMIT.pass(address).is_some()
    {
        tracing::warn!("cannot connect to another broker: {error}");
    }
}

/// Performs a handshake on `connection`, which stays usable afterwards.
pub async fn exchange(
    connection: &Connection,
    request: &Handshake,
    timeout: Duration,
) -> io::Result<HandshakeResponse> {
    let body = connection.exchange_raw(ApiKey::PeerHandshake, 0, &wire::to_json(request), timeout).await;
    let body = body.map_err(io::Error::other)?;
    if wire::NotAuthorized::report(&body, &format!("the broker at {}", connection.address())) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Ok(wire::from_json(&body)?)
}
