//! Opens connections to other brokers, even while DNS is unavailable.
//!
//! If the lookup of a name fails or hangs, its last known address is used.
//!
//! Any address may be outdated, and belong to another broker by now. That broker would keep the connection open and
//! discard its messages, so every connection begins with a handshake that shows who is at the other end.

use super::address_book::AddressBook;
use super::handshake;
use super::wire::{Handshake, Process};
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

/// A connection to the broker that it was meant for.
#[derive(Debug)]
pub struct Verified {
    pub connection: Connection,
    /// The process at the other end, unless its version is too old to describe it.
    pub process: Option<Process>,
    /// The time that the handshake took.
    pub round_trip: Duration,
}

/// Connects to brokers and caches the last known socket address of each `host:port`.
#[derive(Debug)]
pub struct Connector {
    pub book: AddressBook,
    last_known: Mutex<BTreeMap<String, LastKnown>>,
    head_start: Duration,
    /// The limit for all steps of a connection together, from the lookup to the handshake.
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
    ) -> io::Result<Verified> {
        let address = &*self.book.address(peer).ok_or_else(|| io::Error::other("the address is unknown"))?;
        let options = &self.secure(options);
        let time_limit = self.setup_timeout.max(options.connect_timeout);
        let attempt = Attempt { peer, address, handshake, options, time_limit };
        let lookup = async { Ok(tokio::net::lookup_host(address).await?.collect()) };
        timeout(time_limit, self.connect_with(attempt, lookup)).await?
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
        attempt: Attempt<'_>,
        lookup: impl Future<Output = io::Result<Vec<SocketAddr>>>,
    ) -> io::Result<Verified> {
        let mut lookup = std::pin::pin!(lookup);
        let Some(LastKnown { at: last_known, .. }) = self.last_known(attempt.address) else {
            return self.connect_resolved(attempt, &lookup.await?).await;
        };
        match timeout(self.head_start, lookup.as_mut()).await {
            Ok(Ok(found)) => self.connect_resolved(attempt, &found).await,
            Ok(Err(_)) => attempt.connect_at(last_known).await,
            Err(_) => tokio::select! {
                biased;
                Ok(found) = lookup.as_mut() => self.connect_resolved(attempt, &found).await,
                Ok(verified) = attempt.connect_at(last_known) => Ok(verified),
                else => Err(io::ErrorKind::NotConnected.into()),
            },
        }
    }

    async fn connect_resolved(&self, attempt: Attempt<'_>, found: &[SocketAddr]) -> io::Result<Verified> {
        let started = Instant::now();
        let stream = timeout(attempt.options.connect_timeout, TcpStream::connect(found)).await??;
        let at = stream.peer_addr()?;
        let last_known = LastKnown { at, connect_time: started.elapsed() };
        self.last_known.lock().insert(attempt.address.to_owned(), last_known);
        attempt.verify(stream, at).await
    }
}

/// One attempt to connect to `peer`, whose `host:port` is `address`.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    peer: BrokerId,
    address: &'a str,
    handshake: &'a Handshake,
    options: &'a ClientOptions,
    time_limit: Duration,
}

impl Attempt<'_> {
    async fn connect_at(self, at: SocketAddr) -> io::Result<Verified> {
        let stream = timeout(self.options.connect_timeout, TcpStream::connect(at)).await??;
        self.verify(stream, at).await
    }

    /// In TLS 1.3, the response is also the first proof that the peer has accepted this broker's certificate.
    async fn verify(self, stream: TcpStream, at: SocketAddr) -> io::Result<Verified> {
        let secured = Connection::from_stream(stream, at.to_string(), self.address, self.options).await;
        let connection = secured.map_err(io::Error::other)?;
        let sent_at = Instant::now();
        let response = handshake::exchange(&connection, self.handshake, self.time_limit).await?;
        let round_trip = sent_at.elapsed();
        if response.node != self.peer {
            return Err(io::Error::other(format!("the address belongs to broker {}", response.node)));
        }
        // A broker with an empty disk has no cluster id yet.
        if let (Some(theirs), Some(ours)) = (&response.cluster_id, &self.handshake.cluster_id)
            && theirs != ours
        {
            return Err(io::Error::other(format!("the address belongs to another cluster, {theirs}")));
        }
        Ok(Verified { connection, process: response.process, round_trip })
    }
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
        let attempt = Attempt {
            peer: BrokerId(1),
            address: ADDRESS,
            handshake: &Handshake::new(BrokerId(2), Some("c")),
            options: &ClientOptions::default(),
            time_limit: Duration::from_secs(60),
        };
        let verified = connector.connect_with(attempt, lookup).await?;
        Ok(verified.connection.address().parse().unwrap())
    }

    async fn broker(id: i32) -> SocketAddr {
        broker_of(Some("c"), id).await
    }

    /// Starts a fake broker that responds to handshakes with `cluster_id` and `id`.
    async fn broker_of(cluster_id: Option<&'static str>, id: i32) -> SocketAddr {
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
                        cluster_id: cluster_id.map(str::to_owned),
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
    async fn another_broker_at_the_resolved_or_the_last_known_address_is_rejected() {
        let cases = [
            (broker(3).await, "the address belongs to broker 3"),
            (broker_of(Some("d"), 1).await, "the address belongs to another cluster, d"),
        ];
        for (other, message) in cases {
            let connector = without_head_start();
            let resolved = connect(&connector, async move { Ok(vec![other]) }).await;
            assert_eq!(resolved.unwrap_err().to_string(), message);
            let last_known = connect(&connector, failed_lookup()).await;
            assert_eq!(last_known.unwrap_err().to_string(), message);
        }
    }

    #[tokio::test]
    async fn a_broker_with_an_empty_disk_is_accepted() {
        let at = broker_of(None, 1).await;
        assert_eq!(connect(&without_head_start(), async move { Ok(vec![at]) }).await.unwrap(), at);
    }

    #[tokio::test]
    async fn a_slow_lookup_still_finds_a_broker_that_has_moved() {
        let (connector, now) = (without_head_start(), broker(1).await);
        let former = broker(3).await;
        connect(&connector, async move { Ok(vec![former]) }).await.unwrap_err();
        let slow = async move {
            tokio::task::yield_now().await;
            Ok(vec![now])
        };
        assert_eq!(connect(&connector, slow).await.unwrap(), now);
    }
}
