//! Tells a broker that is reconnecting from one that has exited or vanished.
//!
//! A probe opens a TCP connection and sends nothing. That takes one round trip and no credentials, whereas the
//! broker needs up to eight for its next heartbeat.

use super::{PeerFailure, Peers};
use ottla_runtime::{TcpStream, pooled};
use ottla_types::BrokerId;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

/// An address is silent if it has not accepted a connection in this time,
const MIN_PATIENCE: Duration = Duration::from_millis(300);
/// or in this multiple of the time that the last connection took.
const PATIENCE_FACTOR: u32 = 3;

impl Peers {
    /// Reports [`PeerFailure::Unreachable`] unless the address of `peer` accepts a connection and keeps it open.
    /// This replaces an earlier probe of the same peer.
    pub fn probe(&self, peer: BrokerId) {
        let listener = self.addresses().address(peer);
        let known = listener.as_deref().and_then(|address| self.control.connector.last_known(address));
        let (address, connect_time) = match self.mailboxes.probe_target(peer) {
            // A firewall may hide a polling broker from the controllers, so its patience covers a whole login.
            Some(target) if listener.is_none() => {
                (Some(target.address), Duration::from_millis(target.connect_ms))
            }
            _ => (listener, known.map_or(Duration::ZERO, |known| known.connect_time)),
        };
        let patience = connect_time.saturating_mul(PATIENCE_FACTOR).max(MIN_PATIENCE);
        let watch_time = self.reconnect_timeout;
        let failures = self.failures.clone();
        let task = self.runtime.spawn(pooled(async move {
            let found = match known {
                Some(known) => vec![known.at],
                None => resolve(address, patience).await,
            };
            if timeout(watch_time, until_unreachable(&found, patience)).await.is_ok() {
                let _ = failures.send(PeerFailure::Unreachable(peer));
            }
        }));
        let mut probes = self.probes.lock();
        probes.retain(|_, probe| !probe.is_finished());
        if let Some(earlier) = probes.insert(peer, task.abort_handle()) {
            earlier.abort();
        }
    }
}

/// Returns nothing if the address is unknown, or if its lookup fails or takes longer than `patience`.
async fn resolve(address: Option<String>, patience: Duration) -> Vec<SocketAddr> {
    let Some(address) = address else { return Vec::new() };
    match timeout(patience, tokio::net::lookup_host(address)).await {
        Ok(Ok(found)) => found.collect(),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

/// Resolves when the address has refused a connection, ignored one for `patience`, or closed two.
async fn until_unreachable(found: &[SocketAddr], patience: Duration) {
    if found.is_empty() {
        return tokio::time::sleep(patience).await;
    }
    // A proxy accepts a connection for a dead broker, and then closes it. Only the second close counts, because
    // the first may have the same cause as the break.
    for _ in 0..2 {
        let Ok(Ok(mut stream)) = timeout(patience, TcpStream::connect(found)).await else { return };
        // A broker never speaks first, so any result of the read ends the attempt.
        let _ = stream.read_u8().await;
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "these tests have no pool")]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

    use super::*;
    use tokio::net::TcpListener;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn an_address_is_unreachable_once_it_has_closed_two_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let probe = tokio::spawn(async move { until_unreachable(&[at], PATIENCE).await });
        drop(listener.accept().await.unwrap());
        let second = listener.accept().await.unwrap();
        assert!(!probe.is_finished());
        drop(second);
        probe.await.unwrap();
    }

    #[tokio::test]
    async fn a_refusal_needs_no_patience() {
        let at = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        timeout(PATIENCE / 2, until_unreachable(&[at], PATIENCE)).await.unwrap();
    }
}
