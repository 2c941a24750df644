//! Opens connections to other brokers, even while DNS is unavailable.
//!
//! If the lookup of a name fails or hangs, its last known address is used. Another broker may own that
//! address by then, so such a connection is first verified with a handshake.

use super::handshake;
use super::link::Lost;
use super::wire::Handshake;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;

/// The head start that a lookup gets before the last known address is tried in parallel.
const LOOKUP_HEAD_START: Duration = Duration::from_millis(300);

/// Connects to brokers and caches the last known socket address of each `host:port`.
#[derive(Debug)]
pub struct Connector {
    addresses: Mutex<BTreeMap<String, SocketAddr>>,
    head_start: Duration,
}

impl Default for Connector {
    fn default() -> Self {
        Self { addresses: Mutex::default(), head_start: LOOKUP_HEAD_START }
    }
}

impl Connector {
    /// Connects to `peer` at `address` within `options.connect_timeout`, without negotiating API versions.
    pub async fn connect(
        &self,
        peer: BrokerId,
        address: &str,
        handshake: &Handshake,
    ) -> io::Result<TcpStream> {
        let lookup = async { Ok(tokio::net::lookup_host(address).await?.collect()) };
        self.connect_with(peer, address, handshake, lookup).await
    }

    /// Drops the cached addresses of names that are no longer in use.
    pub fn retain(&self, is_known: impl Fn(&str) -> bool) {
        self.addresses.lock().retain(|address, _| is_known(address));
    }

    async fn connect_with(
        &self,
        peer: BrokerId,
        address: &str,
        handshake: &Handshake,
        lookup: impl Future<Output = io::Result<Vec<SocketAddr>>>,
    ) -> io::Result<TcpStream> {
        let mut lookup = std::pin::pin!(lookup);
        let last_known = self.addresses.lock().get(address).copied();
        let Some(last_known) = last_known else {
            return self.connect_resolved(address, &lookup.await?).await;
        };
        match tokio::time::timeout(self.head_start, lookup.as_mut()).await {
            Ok(Ok(found)) => self.connect_resolved(address, &found).await,
            Ok(Err(_)) => connect_verified(peer, last_known, handshake).await,
            Err(_) => tokio::select! {
                biased;
                Ok(found) = lookup.as_mut() => self.connect_resolved(address, &found).await,
                Ok(stream) = connect_verified(peer, last_known, handshake) => Ok(stream),
                else => Err(io::ErrorKind::NotConnected.into()),
            },
        }
    }

    async fn connect_resolved(&self, address: &str, found: &[SocketAddr]) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(found).await?;
        self.addresses.lock().insert(address.to_owned(), stream.peer_addr()?);
        Ok(stream)
    }
}

async fn connect_verified(peer: BrokerId, at: SocketAddr, handshake: &Handshake) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(at).await?;
    let answer = handshake::over(&mut stream, handshake).await.map_err(|Lost| io::ErrorKind::InvalidData)?;
    if answer.node != peer || answer.cluster_id != handshake.cluster_id {
        return Err(io::Error::other(format!("broker {} is there now", answer.node)));
    }
    Ok(stream)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test that cannot go on should stop")]

    use super::*;
    use crate::rpc::wire::{self, HandshakeResponse};
    use bytes::{BufMut, BytesMut};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    const ADDRESS: &str = "broker-1.test:9092";

    fn handshake() -> Handshake {
        Handshake { from: BrokerId(2), cluster_id: Some("c".to_owned()), candidate: None, wants_grant: false }
    }

    /// Starts a fake broker that responds to handshakes with `id`.
    async fn broker(id: i32) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let length = stream.read_i32().await.unwrap();
                    let mut call = vec![0; length as usize];
                    stream.read_exact(&mut call).await.unwrap();
                    let answer = wire::to_json(&HandshakeResponse {
                        node: BrokerId(id),
                        cluster_id: Some("c".to_owned()),
                        candidate: None,
                        granted: false,
                        leader: None,
                        addresses: BTreeMap::new(),
                    });
                    let mut frame = BytesMut::new();
                    frame.put_i32(4 + answer.len() as i32);
                    frame.put_i32(1);
                    frame.put_slice(&answer);
                    stream.write_all(&frame).await.unwrap();
                });
            }
        });
        at
    }

    fn without_head_start() -> Connector {
        Connector { head_start: Duration::ZERO, ..Connector::default() }
    }

    async fn failed_lookup() -> io::Result<Vec<SocketAddr>> {
        Err(io::ErrorKind::NotFound.into())
    }

    #[tokio::test]
    async fn a_failed_lookup_falls_back_to_the_last_known_address() {
        let (connector, at) = (without_head_start(), broker(1).await);
        let connect = async |lookup: std::pin::Pin<Box<dyn Future<Output = _>>>| {
            let stream = connector.connect_with(BrokerId(1), ADDRESS, &handshake(), lookup).await?;
            stream.peer_addr()
        };
        assert!(connect(Box::pin(failed_lookup())).await.is_err());
        assert_eq!(connect(Box::pin(async move { Ok(vec![at]) })).await.unwrap(), at);
        assert_eq!(connect(Box::pin(failed_lookup())).await.unwrap(), at);
        assert_eq!(connect(Box::pin(std::future::pending())).await.unwrap(), at);
        // A successful lookup wins, even if its address refuses connections.
        let refusing = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        assert!(connect(Box::pin(async move { Ok(vec![refusing]) })).await.is_err());
        connector.retain(|_| false);
        assert!(connect(Box::pin(failed_lookup())).await.is_err());
    }

    #[tokio::test]
    async fn another_broker_at_the_last_known_address_is_rejected() {
        let (connector, other) = (without_head_start(), broker(3).await);
        let lookup = async move { Ok(vec![other]) };
        connector.connect_with(BrokerId(1), ADDRESS, &handshake(), lookup).await.unwrap();
        let error =
            connector.connect_with(BrokerId(1), ADDRESS, &handshake(), failed_lookup()).await.unwrap_err();
        assert_eq!(error.to_string(), "broker 3 is there now");
    }

    #[tokio::test]
    async fn a_slow_lookup_still_finds_a_broker_that_has_moved() {
        let (connector, now) = (without_head_start(), broker(1).await);
        let last_known = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = last_known.local_addr().unwrap();
        let lookup = async move { Ok(vec![at]) };
        connector.connect_with(BrokerId(1), ADDRESS, &handshake(), lookup).await.unwrap();
        drop(last_known);
        let slow = async move {
            tokio::task::yield_now().await;
            Ok(vec![now])
        };
        let stream = connector.connect_with(BrokerId(1), ADDRESS, &handshake(), slow).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), now);
    }
}
