//! The client side of inter-broker communication, built on [`ottla_client::Connection`].
//!
//! Responses on a connection are ordered, so a slow request delays those behind it. Each peer therefore gets
//! separate connections for:
//! - Raft messages;
//! - this broker's own controller requests, such as heartbeats;
//! - requests on behalf of clients, which may take seconds;
//! - transaction markers;
//! - the verification of transactions, which may wait for markers;
//! - replica fetches.

pub mod address_book;
#[cfg(test)]
mod compatibility;
pub mod connector;
pub mod handshake;
pub mod link;
pub mod outage;
pub mod pieces;
pub mod progress;
pub mod versions;
pub mod wire;

use crate::config::BrokerConfig;
use address_book::AddressBook;
use bytes::{Bytes, BytesMut};
use connector::Connector;
use link::{Link, LinkOptions, NoResponse};
use ottla_client::{ClientOptions, ClientTls, Connection};
use ottla_core::metadata::{Image, NodeId};
use ottla_core::recovery::LogSummary;
use ottla_protocol::{ApiKey, RequestBody, encode_request};
use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;
use wire::{ControllerCall, ForwardedRequest, ForwardedResponse, Handshake, Process};

/// The request limit of a lane. It is below the number at which a peer stops reading from a connection.
const MAX_IN_FLIGHT: usize = 16;
/// The time within which the partitions of a dead broker normally have new leaders.
const FAILOVER_TIME: Duration = Duration::from_millis(700);

/// The links for one class of requests, with their shared in-flight limit.
#[derive(Debug)]
struct Lane {
    links: Mutex<BTreeMap<BrokerId, Link>>,
    in_flight: Semaphore,
}

impl Default for Lane {
    fn default() -> Self {
        Self { links: Mutex::default(), in_flight: Semaphore::new(MAX_IN_FLIGHT) }
    }
}

/// The addresses of the other brokers and the connections to them.
#[derive(Debug)]
pub struct Peers {
    me: BrokerId,
    listener: String,
    cluster_id: OnceLock<String>,
    process: Mutex<Process>,
    /// The memory for Raft messages that arrive in pieces.
    pub assembly_bytes: u64,
    connector: Arc<Connector>,
    quorum: Mutex<BTreeMap<BrokerId, Link>>,
    own: Lane,
    forwarded: Lane,
    markers: Mutex<BTreeMap<BrokerId, Link>>,
    verification: Mutex<BTreeMap<BrokerId, Link>>,
    /// The brokers whose connection broke recently, with the time of the break.
    suspects: Mutex<BTreeMap<BrokerId, Instant>>,
    disconnects: mpsc::UnboundedSender<BrokerId>,
    runtime: tokio::runtime::Handle,
}

impl Peers {
    /// Must be called on a tokio runtime. The receiver yields a peer's id whenever a link to it breaks.
    pub fn new(
        config: &BrokerConfig,
        tls: Option<ClientTls>,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<BrokerId>) {
        let (disconnects, receiver) = mpsc::unbounded_channel();
        let endpoint = config.advertised_listeners.iter().find(|at| at.name == config.inter_broker_listener);
        let process = Process {
            id: ottla_types::random_uuid(),
            address: endpoint.map(|at| format!("{}:{}", at.host, at.port)),
            log: None,
            piece_bytes: (config.net.max_request_bytes / 2).min(pieces::MAX_PIECE_BYTES),
        };
        let peers = Self {
            process: Mutex::new(process),
            assembly_bytes: config.memory.limit_bytes / 2,
            me: config.node_id,
            listener: config.inter_broker_listener.clone(),
            cluster_id: OnceLock::new(),
            connector: Arc::new(Connector::new(tls, config.sasl.inter_broker_login.clone())),
            quorum: Mutex::default(),
            own: Lane::default(),
            forwarded: Lane::default(),
            markers: Mutex::default(),
            verification: Mutex::default(),
            suspects: Mutex::default(),
            disconnects,
            runtime: tokio::runtime::Handle::current(),
        };
        (Arc::new(peers), receiver)
    }

    /// The `node.id` of this broker.
    pub fn broker_id(&self) -> BrokerId {
        self.me
    }

    /// The name of the inter-broker listener.
    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// Records that a connection to `peer` broke.
    pub fn suspect(&self, peer: BrokerId) {
        self.suspects.lock().insert(peer, Instant::now());
    }

    /// The time until which a suspected broker that is still active in `image` may be about to be fenced.
    pub fn failover_deadline(&self, image: &Image) -> Option<Instant> {
        let mut suspects = self.suspects.lock();
        suspects.retain(|id, since| since.elapsed() < FAILOVER_TIME && image.is_active(*id));
        suspects.values().max().map(|since| *since + FAILOVER_TIME)
    }

    pub fn addresses(&self) -> &AddressBook {
        &self.connector.book
    }

    /// No request can be sent before this call.
    pub fn set_cluster_id(&self, cluster_id: &str) {
        let known = self.cluster_id.get_or_init(|| cluster_id.to_owned());
        assert_eq!(known, cluster_id, "a broker belongs to one cluster");
    }

    /// `None` until discovery has finished.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.get().map(String::as_str)
    }

    /// This process as its handshakes describe it.
    pub fn process(&self) -> Process {
        self.process.lock().clone()
    }

    pub fn describe_log(&self, log: LogSummary) {
        self.process.lock().log = Some(log);
    }

    /// True if this broker is registered in `image`, but not at its present inter-broker address.
    pub fn has_moved_since(&self, image: &Image) -> bool {
        let address = self.process().address;
        image.broker(self.me).is_some_and(|me| {
            me.endpoints.iter().all(|at| Some(format!("{}:{}", at.host, at.port)) != address)
        })
    }

    /// Adopts the endpoints that are registered in `image`.
    pub fn update_addresses(&self, image: &Image) {
        self.change_addresses(|book| book.update(image, &self.listener));
    }

    /// Applies [`AddressBook::confirm`] to the links too.
    pub fn confirm_addresses(&self, advertised: &[(BrokerId, String)], has_quorum: bool) {
        self.change_addresses(|book| book.confirm(advertised, has_quorum));
    }

    /// Closes the links to brokers that have left the cluster, and to addresses that brokers have left.
    fn change_addresses(&self, change: impl FnOnce(&AddressBook)) {
        let before = self.connector.book.of_registered();
        change(&self.connector.book);
        let known = self.connector.book.all();
        let stays = |peer: &BrokerId| {
            known.get(peer).is_some_and(|now| before.get(peer).is_none_or(|old| old == now))
        };
        for links in [&self.own.links, &self.forwarded.links, &self.markers, &self.verification] {
            links.lock().retain(|peer, _| stays(peer));
        }
        let closed: Vec<_> = self.quorum.lock().extract_if(.., |peer, _| !stays(peer)).collect();
        for (peer, _) in closed.into_iter().filter(|(peer, _)| known.contains_key(peer)) {
            self.connect(peer);
        }
        self.connector.retain(|address| known.values().any(|known| known == address));
    }

    /// Sends a Raft message on a best-effort basis.
    pub fn send_quorum(&self, to: NodeId, message: &[u8]) {
        let Some(cluster_id) = self.cluster_id.get() else { return };
        let body = wire::encode_quorum_message(cluster_id, message);
        self.link(&self.quorum, to.broker()).send(ApiKey::PeerQuorum, body);
    }

    /// Opens the link for Raft messages, unless it exists.
    pub fn connect(&self, peer: BrokerId) {
        self.link(&self.quorum, peer);
    }

    /// Opens a dedicated connection for Kafka requests, which is not re-established when it breaks.
    pub async fn open(&self, peer: BrokerId, options: &ClientOptions) -> std::io::Result<Connection> {
        let handshake = Handshake::new(self.me, self.cluster_id());
        self.connector
            .connect(peer, &handshake, options)
            .await?
            .negotiate()
            .await
            .map_err(std::io::Error::other)
    }

    /// True if the link for Raft messages has failed and is not restored yet.
    pub fn is_down(&self, peer: BrokerId) -> bool {
        self.quorum.lock().get(&peer).is_some_and(Link::is_down)
    }

    /// Makes `peer` complete this broker's pending fetch, so that the next one can add partitions.
    pub fn wake_fetch(&self, peer: BrokerId) {
        self.link(&self.own.links, peer).send(ApiKey::PeerWakeFetch, wire::encode_wake_fetch(self.me));
    }

    /// Forwards a controller call to `peer`.
    pub async fn forward(
        &self,
        peer: BrokerId,
        call: ControllerCall,
        timeout: Duration,
    ) -> Result<ForwardedResponse, NoResponse> {
        let cluster_id = self.cluster_id.get().ok_or(NoResponse)?.clone();
        let lane = if matches!(&call, ControllerCall::Control(request) if request.is_from_broker()) {
            &self.own
        } else {
            &self.forwarded
        };
        self.exchange(lane, peer, ApiKey::PeerForward, &ForwardedRequest { cluster_id, call }, timeout).await
    }

    /// Sends WriteTxnMarkers or AddPartitionsToTxn, and returns the response's body. The caller limits the time
    /// and the number of requests.
    pub async fn request(
        &self,
        peer: BrokerId,
        body: &RequestBody,
        version: i16,
    ) -> Result<Bytes, NoResponse> {
        let mut encoded = BytesMut::new();
        encode_request(body, version, &mut encoded).map_err(|_| NoResponse)?;
        let links = if body.key() == ApiKey::WriteTxnMarkers { &self.markers } else { &self.verification };
        self.link(links, peer).request(body.key(), version, encoded.freeze()).await
    }

    async fn exchange<A: serde::de::DeserializeOwned>(
        &self,
        lane: &Lane,
        peer: BrokerId,
        key: ApiKey,
        call: &impl serde::Serialize,
        timeout: Duration,
    ) -> Result<A, NoResponse> {
        let body = wire::to_json(call);
        let exchange = async {
            let _permit = lane.in_flight.acquire().await.map_err(|_| NoResponse)?;
            let link = self.link(&lane.links, peer);
            link.request(key, 0, body).await
        };
        let response = tokio::time::timeout(timeout, exchange).await.map_err(|_| NoResponse)??;
        wire::from_json(&response).map_err(|error| {
            if !wire::NotAuthorized::report(&response, &format!("broker {peer}")) {
                tracing::warn!(%peer, %error, "cannot decode an inter-broker response");
            }
            NoResponse
        })
    }

    /// Picks a peer that may know the leader, rotating with `attempt`.
    pub fn any_peer(&self, attempt: usize) -> Option<BrokerId> {
        let others: Vec<_> = self.connector.book.all().into_keys().filter(|id| *id != self.me).collect();
        others.get(attempt.checked_rem(others.len())?).copied()
    }

    fn link(&self, links: &Mutex<BTreeMap<BrokerId, Link>>, peer: BrokerId) -> Link {
        let mut links = links.lock();
        let start = || {
            let options = LinkOptions {
                peer,
                connector: self.connector.clone(),
                handshake: Handshake::new(self.me, self.cluster_id()),
                disconnects: self.disconnects.clone(),
            };
            Link::start(options, &self.runtime)
        };
        links.entry(peer).or_insert_with(start).clone()
    }
}
