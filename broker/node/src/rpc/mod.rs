//! The client side of inter-broker communication, built on [`ottla_client::Connection`].
//!
//! Responses on a connection are ordered, so a slow request delays those behind it. Each peer therefore gets
//! separate connections for:
//! - Raft messages;
//! - this broker's own controller requests, such as heartbeats;
//! - requests on behalf of clients, which may take seconds;
//! - transaction markers;
//! - the verification of transactions, which may wait for markers;
//! - each kind of call for share groups;
//! - the progress of mirrors;
//! - replica fetches.
//!
//! Raft messages and controller requests use the controller listener if the quorum is on one.

pub mod address_book;
#[cfg(test)]
mod compatibility;
pub mod connector;
pub mod handshake;
pub mod link;
pub mod mailboxes;
pub mod outage;
pub mod pieces;
pub mod plane;
pub mod progress;
mod reachability;
pub mod rival;
#[cfg(any(test, feature = "testing"))]
pub mod stored_messages;
mod trial;
pub mod versions;
pub mod wire;

use crate::config::{BrokerConfig, Endpoint};
use crate::tls::Tls;
use address_book::AddressBook;
use bytes::{Bytes, BytesMut};
use connector::{Connector, Verified};
use link::{Link, LinkOptions, NoResponse};
use mailboxes::Mailboxes;
use ottla_client::ClientOptions;
use ottla_metadata::recovery::LogSummary;
use ottla_metadata::{Image, NodeId};
use ottla_protocol::{ApiKey, RequestBody, encode_request};
use ottla_types::{BrokerId, broker_key};
use parking_lot::Mutex;
use plane::{Lane, Plane};
use rival::Rival;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use wire::{ControllerCall, ForwardedRequest, ForwardedResponse, Handshake, Process};

/// The manual names this log target, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_server::rpc";

/// The time within which the partitions of a dead broker normally have new leaders.
const FAILOVER_TIME: Duration = Duration::from_millis(700);

/// A sign that another broker may have failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerFailure {
    /// An established connection broke, or its address refused the next one.
    Disconnected(BrokerId),
    /// The result of a failed [`Peers::probe`].
    Unreachable(BrokerId),
}

/// The addresses of the other brokers and the connections to them.
#[derive(Debug)]
pub struct Peers {
    me: BrokerId,
    /// The advertised address by which a move of this broker is noticed.
    pub own_address: Option<String>,
    cluster_id: OnceLock<String>,
    process: Mutex<Process>,
    /// The memory for Raft messages that arrive in pieces.
    pub assembly_bytes: u64,
    pub control: Arc<Plane>,
    /// The same as `control`, unless the quorum is on a controller listener.
    pub data: Arc<Plane>,
    pub mailboxes: Mailboxes,
    pub rival: Rival,
    /// The brokers whose connection broke recently, with the time of the break.
    suspects: Mutex<BTreeMap<BrokerId, Instant>>,
    probes: Mutex<BTreeMap<BrokerId, AbortHandle>>,
    /// The value of `ottla.broker.reconnect.timeout.ms`.
    reconnect_timeout: Duration,
    failures: mpsc::UnboundedSender<PeerFailure>,
    runtime: tokio::runtime::Handle,
}

impl Peers {
    /// Must be called on a tokio runtime.
    pub fn new(config: &BrokerConfig, tls: &Tls) -> (Arc<Self>, mpsc::UnboundedReceiver<PeerFailure>) {
        let (failures, receiver) = mpsc::unbounded_channel();
        let reconnect_timeout = config.settings.get(broker_key!("ottla.broker.reconnect.timeout.ms"));
        let plane = |listener: &str, login| {
            let own_address =
                config.endpoint(listener).map(|Endpoint { host, port, .. }| format!("{host}:{port}"));
            Plane::new(
                listener,
                own_address,
                Connector::new(tls.client_of(listener), login, reconnect_timeout),
            )
        };
        let controller = config.controller_listener.as_ref();
        let data = plane(&config.inter_broker_listener, config.sasl.inter_broker_login.clone());
        let control = controller.map(|listener| plane(&listener.name, config.sasl.controller_login.clone()));
        let control = control.unwrap_or_else(|| data.clone());
        let process = Process {
            id: ottla_types::random_uuid(),
            address: control.own_address.clone(),
            controller_listener: controller.map(|it| it.name.clone()),
            piece_bytes: (config.net.max_request_bytes / 2).min(pieces::MAX_PIECE_BYTES),
            serves_streams: true,
            ..Process::default()
        };
        let peers = Self {
            process: Mutex::new(process),
            assembly_bytes: config.memory.snapshot_bytes(),
            me: config.node_id,
            own_address: control.own_address.clone().or_else(|| data.own_address.clone()),
            cluster_id: OnceLock::new(),
            control,
            data,
            mailboxes: Mailboxes::default(),
            rival: Rival::default(),
            suspects: Mutex::default(),
            probes: Mutex::default(),
            reconnect_timeout,
            failures,
            runtime: tokio::runtime::Handle::current(),
        };
        (Arc::new(peers), receiver)
    }

    /// The `node.id` of this broker.
    pub fn broker_id(&self) -> BrokerId {
        self.me
    }

    /// True if the quorum is on a controller listener.
    pub fn is_split(&self) -> bool {
        !Arc::ptr_eq(&self.control, &self.data)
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

    /// The addresses of the quorum's listener.
    pub fn addresses(&self) -> &AddressBook {
        self.control.addresses()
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
        let inter_broker_addresses =
            if self.is_split() { self.data.addresses().all() } else { BTreeMap::new() };
        Process { inter_broker_addresses, ..self.process.lock().clone() }
    }

    pub fn announce_stop(&self) {
        self.process.lock().is_stopping = true;
    }

    pub fn describe_log(&self, log: LogSummary) {
        self.process.lock().log = Some(log);
    }

    /// True if this broker is registered in `image`, but not at its present address.
    pub fn has_moved_since(&self, image: &Image) -> bool {
        image.broker(self.me).is_some_and(|me| {
            me.endpoints.iter().all(|at| Some(format!("{}:{}", at.host, at.port)) != self.own_address)
        })
    }

    /// Adopts the endpoints that are registered in `image`.
    pub fn update_addresses(&self, image: &Image) {
        let moved = self.control.change_addresses(|book| book.update(image, &self.control.listener));
        moved.into_iter().for_each(|peer| self.connect(peer));
        if self.is_split() {
            self.data.change_addresses(|book| book.update(image, &self.data.listener));
            self.mailboxes.retain_lost(|id| image.broker(*id).is_some_and(|broker| broker.is_broker_only()));
        }
    }

    /// Applies [`AddressBook::confirm`] to the links too.
    pub fn confirm_addresses(&self, advertised: &[(BrokerId, String)], has_quorum: bool) {
        let moved = self.control.change_addresses(|book| book.confirm(advertised, has_quorum));
        moved.into_iter().for_each(|peer| self.connect(peer));
    }

    /// Sends a Raft message on a best-effort basis.
    pub fn send_quorum(&self, to: NodeId, message: &[u8]) {
        let Some(cluster_id) = self.cluster_id.get() else { return };
        let body = wire::encode_quorum_message(cluster_id, message);
        let listens = || !self.is_split() || self.addresses().address(to.broker()).is_some();
        if !self.mailboxes.deliver(to, &body) && listens() {
            self.link(&self.control, Lane::Quorum, to.broker()).send(ApiKey::PeerQuorum, body);
        }
    }

    /// Opens the link for Raft messages, unless it exists.
    pub fn connect(&self, peer: BrokerId) {
        self.link(&self.control, Lane::Quorum, peer);
    }

    /// The end of a broker's polls counts as the break of a link to it.
    pub fn incoming_closed(&self, connection: u64) {
        if let Some(broker) = self.mailboxes.connection_closed(connection) {
            let _ = self.failures.send(PeerFailure::Disconnected(broker));
        }
    }

    /// Opens a dedicated connection for Kafka requests with fixed versions, which is not re-established when it breaks.
    pub async fn open(&self, peer: BrokerId, options: &ClientOptions) -> std::io::Result<Verified> {
        self.data.connector.connect(peer, &Handshake::new(self.me, self.cluster_id()), options).await
    }

    /// True if the link for Raft messages has failed and is not restored yet.
    pub fn is_down(&self, peer: BrokerId) -> bool {
        let is_broken = self.control.links.lock().get(&(Lane::Quorum, peer)).is_some_and(Link::is_down);
        self.mailboxes.is_lost(peer) || (is_broken && !self.mailboxes.is_polling(peer))
    }

    /// True if the link for Raft messages broke a moment ago, and the port is closed.
    pub fn has_exited(&self, peer: BrokerId) -> bool {
        self.control.links.lock().get(&(Lane::Quorum, peer)).is_some_and(Link::has_exited)
    }

    /// Makes `peer` complete this broker's pending fetch, so that the next one can add partitions.
    pub fn wake_fetch(&self, peer: BrokerId) {
        self.link(&self.data, Lane::Own, peer).send(ApiKey::PeerWakeFetch, wire::encode_wake_fetch(self.me));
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
            Lane::Own
        } else {
            Lane::Forwarded
        };
        self.exchange(
            (&self.control, lane),
            peer,
            ApiKey::PeerForward,
            &ForwardedRequest { cluster_id, call },
            timeout,
        )
        .await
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
        let lane = if body.key() == ApiKey::WriteTxnMarkers { Lane::Markers } else { Lane::Verification };
        self.link(&self.data, lane, peer).request(body.key(), version, encoded.freeze()).await
    }

    /// Sends a request of one of Ottla's own APIs, as JSON.
    pub async fn exchange<A: serde::de::DeserializeOwned>(
        &self,
        (plane, lane): (&Plane, Lane),
        peer: BrokerId,
        key: ApiKey,
        call: &impl serde::Serialize,
        timeout: Duration,
    ) -> Result<A, NoResponse> {
        let body = wire::to_json(call);
        let exchange = async {
            let _permit = plane.in_flight[lane as usize].acquire().await.map_err(|_| NoResponse)?;
            let link = self.link(plane, lane, peer);
            link.request(key, 0, body).await
        };
        let response = tokio::time::timeout(timeout, exchange).await.map_err(|_| NoResponse)??;
        wire::from_json(&response).map_err(|error| {
            if !wire::NotAuthorized::report(&response, &format!("broker {peer}")) {
                tracing::warn!(target: LOG_TARGET, %peer, %error, "cannot decode an inter-broker response");
            }
            NoResponse
        })
    }

    /// Picks a peer that may know the leader, rotating with `attempt`.
    pub fn any_peer(&self, attempt: usize) -> Option<BrokerId> {
        let others: Vec<_> = self.addresses().all().into_keys().filter(|id| *id != self.me).collect();
        others.get(attempt.checked_rem(others.len())?).copied()
    }

    fn link(&self, plane: &Plane, lane: Lane, peer: BrokerId) -> Link {
        let mut links = plane.links.lock();
        let start = || {
            let options = LinkOptions {
                peer,
                connector: plane.connector.clone(),
                handshake: Handshake::new(self.me, self.cluster_id()),
                failures: self.failures.clone(),
            };
            Link::start(options, &self.runtime)
        };
        links.entry((lane, peer)).or_insert_with(start).clone()
    }
}
