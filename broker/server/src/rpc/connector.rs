//! Opens connections to other brokers, even while DNS is unavailable.
//!
//! If the lookup of a name fails or hangs, its last known address is used. Another broker may own that
//! address by then, so such a connection is first verified with a handshake.

use super::address_book::AddressBook;
use super::handshake;
use super::wire::Handshake;
use ottla_client::{ClientOptions, ClientTls, Connection, Login};
use ottla_runtime::TcpStream;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// An inter-broker connection is closed once the peer's host has acknowledged nothing for this long.
pub const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);
/// The head start that a lookup gets before the last known address is tried in parallel.
const LOOKUP_HEAD_START: Duration = Duration::from_millis(300);

/// The last TCP connection that a `host:port` accepted.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastKnown {
    pub at: SocketAddr,
    /// The time that the TCP handshake took, which is about one round trip.
    pub connect_time: Duration,
}

/// Connects to brokers and caches the last known socket address of each `host:port`.
#[derive(Debug)]
pub struct Connector {
    pub book: AddressBook,
    last_known: Mutex<BTreeMap<String, LastKnown>>,
    head_start: Duration,
    /// The limit for all steps of a connection together, from the lookup to the login.
    setup_timeout: Duration,
    tls: Option<ClientTls>,
    login: Option<Login>,
}

impl Connector {
    pub fn new(tls: Option<ClientTls>, login: Option<Login>, setup_timeout: Duration) -> Self {
        Self {
            book: AddressBook::default(),
            last_known: Mutex::default(),
            head_start: LOOKUP_HEAD_START,
            setup_timeout,
            tls,
            login,
        }
    }

    /// Adds the listener's security to `options`. Every connection to a broker needs it.
    pub fn secure(&self, options: &ClientOptions) -> ClientOptions {
        ClientOptions { tls: self.tls.clone(), sasl: self.login.clone(), ..options.clone() }
    }

    /// Connects to `peer` without negotiating API versions. `options.connect_timeout` applies to each of the TCP and
    /// TLS handshakes, so that an absent host is given up sooner than a distant one.
    pub async fn connect(
        &self,
        peer: BrokerId,
        handshake: &Handshake,
        options: &ClientOptions,
    ) -> io::Result<Connection> {
        let address = &*self.book.address(peer).ok_or_else(|| io::Error::other("the address is unknown"))?;
        let options = &self.secure(options);
        let connecting = async {
            let lookup = async { Ok(tokio::net::lookup_host(address).await?.collect()) };
            let connection = self.connect_with(peer, address, handshake, options, lookup).await?;
            // In TLS 1.3, only a response shows that the peer has accepted this broker's certificate.
            if options.tls.is_some() {
                handshake::exchange(&connection, handshake, options.connect_timeout).await?;
            }
            Ok(connection)
        };
        timeout(self.setup_timeout.max(options.connect_timeout), connecting).await?
    }

    pub(super) fn last_known(&self, address: &str) -> Option<LastKnown> {
        self.last_known.lock().get(address).copied()
    }

    /// Drops the cached addresses of names that are no longer in use.
    pub fn retain(&self, is_known: impl Fn(&str) -> bool) {
        self.last_known.lock().retain(|address, _| is_known(address));
    }

    async fn connect_with(
        &self,
        peer: BrokerId,
        address: &str,
        handshake: &Handshake,
        options: &ClientOptions,
        lookup: impl Future<Output = io::Result<Vec<SocketAddr>>>,
    ) -> io::Result<Connection> {
        let mut lookup = std::pin::pin!(lookup);
        let Some(LastKnown { at: last_known, .. }) = self.last_known(address) else {
            return self.connect_resolved(address, options, &lookup.await?).await;
        };
        match timeout(self.head_start, lookup.as_mut()).await {
            Ok(Ok(found)) => self.connect_resolved(address, options, &found).await,
            Ok(Err(_)) => connect_verified(peer, address, last_known, handshake, options).await,
            Err(_) => tokio::select! {
                biased;
                Ok(found) = lookup.as_mut() => self.connect_resolved(address, options, &found).await,
                Ok(connection) = connect_verified(peer, address, last_known, handshake, options) => Ok(connection),
                else => Err(io::ErrorKind::NotConnected.into()),
            },
        }
    }

    async fn connect_resolved(
        &self,
        address: &str,
        options: &ClientOptions,
        found: &[SocketAddr],
    ) -> io::Result<Connection> {
        let started = Instant::now();
        let stream = timeout(options.connect_timeout, TcpStream::connect(found)).await??;
        let at = stream.peer_addr()?;
        self.last_known.lock().insert(address.to_owned(), LastKnown { at, connect_time: started.elapsed() });
        Connection::from_stream(stream, at.to_string(), address, options).await.map_err(io::Error::other)
    }
}

async fn connect_verified(
    peer: BrokerId,
    address: &str,
    at: SocketAddr,
    handshake: &Handshake,
    options: &ClientOptions,
) -> io::Result<Connection> {
    let stream = timeout(options.connect_timeout, TcpStream::connect(at)).await??;
    let connection =
        Connection::from_stream(stream, at.to_string(), address, options).await.map_err(io::Error::other)?;
    let response = handshake::exchange(&connection, handshake, options.connect_timeout).await?;
    if response.node != peer || response.cluster_id != handshake.cluster_id {
        return Err(io::Error::other(format!(
            "the last known address now belongs to broker {}",
            response.node
        )));
    }
    Ok(connection)
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "these tests have no pool")]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

    use super::*;
    use crate::rpc::wire::{self, HandshakeResponse};
    use ottla_protocol::{RequestHeader, encode_raw_response};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    const ADDRESS: &str = "broker-1.test:9092";

    /// Connects to broker 1 and returns the address that was used.
    async fn connect(
        connector: &Connector,
        lookup: impl Future<Output = io::Result<Vec<SocketAddr>>>,
    ) -> io::Result<SocketAddr> {
        let (handshake, options) = (Handshake::new(BrokerId(2), Some("c")), ClientOptions::default());
        let connection = connector.connect_with(BrokerId(1), ADDRESS, &handshake, &options, lookup).await?;
        Ok(connection.address().parse().unwrap())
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
                    let response = wire::to_json(&HandshakeResponse {
                        node: BrokerId(id),
                        cluster_id: Some("c".to_owned()),
                        candidate: None,
                        granted: false,
                        leader: None,
                        addresses: BTreeMap::new(),
                        process: None,
                    });
                    let (header, _) = RequestHeader::decode(call.into()).unwrap();
                    let frame =
                        encode_raw_response(header.api_key, header.correlation_id, &response).unwrap();
                    stream.write_all(&frame).await.unwrap();
                });
            }
        });
        at
    }

    fn without_head_start() -> Connector {
        Connector { head_start: Duration::ZERO, ..Connector::new(None, None, Duration::ZERO) }
    }

    async fn failed_lookup() -> io::Result<Vec<SocketAddr>> {
        Err(io::ErrorKind::NotFound.into())
    }

    #[tokio::test]
    async fn a_failed_lookup_falls_back_to_the_last_known_address() {
        let (connector, at) = (without_head_start(), broker(1).await);
        assert!(connect(&connector, failed_lookup()).await.is_err());
        assert_eq!(connect(&connector, async move { Ok(vec![at]) }).await.unwrap(), at);
        assert_eq!(connect(&connector, failed_lookup()).await.unwrap(), at);
        assert_eq!(connect(&connector, std::future::pending()).await.unwrap(), at);
        // A successful lookup wins, even if its address refuses connections.
        let refusing = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        assert!(connect(&connector, async move { Ok(vec![refusing]) }).await.is_err());
        connector.retain(|_| false);
        assert!(connect(&connector, failed_lookup()).await.is_err());
    }

    #[tokio::test]
    async fn another_broker_at_the_last_known_address_is_rejected() {
        let (connector, other) = (without_head_start(), broker(3).await);
        let lookup = async move { Ok(vec![other]) };
        connect(&connector, lookup).await.unwrap();
        let error = connect(&connector, failed_lookup()).await.unwrap_err();
        assert_eq!(error.to_string(), "the last known address now belongs to broker 3");
    }

    #[tokio::test]
    async fn a_slow_lookup_still_finds_a_broker_that_has_moved() {
        let (connector, now) = (without_head_start(), broker(1).await);
        let last_known = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = last_known.local_addr().unwrap();
        let lookup = async move { Ok(vec![at]) };
        connect(&connector, lookup).await.unwrap();
        drop(last_known);
        let slow = async move {
            tokio::task::yield_now().await;
            Ok(vec![now])
        };
        assert_eq!(connect(&connector, slow).await.unwrap(), now);
    }
}
