//! The cluster metadata: this broker's member of the Raft quorum, and the handle through which it is used.
//!
//! The [`node`] runs Raft and, on the quorum leader, the controller. The [`publisher`] applies committed
//! changes to the local replicas before it publishes the image, so a reader that sees a partition also finds
//! its replica. The request that caused a change is answered after that.

mod balancer;
mod controller_client;
pub mod controller_config;
pub mod log_report;
pub mod node;
pub mod notes;
pub mod publisher;
pub mod recovery;
mod topic_defaults;

use crate::config::BrokerConfig;
use crate::rpc::{PeerFailure, Peers};
use arc_swap::ArcSwap;
use node::Event;
use ottla_metadata::memory::Ledger;
use ottla_metadata::quota::Limits;
use ottla_metadata::recovery::Generation;
use ottla_metadata::{Image, NodeId};
use ottla_types::{BrokerId, DirectoryId};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;
use topic_defaults::TopicDefaults;

/// The quorum's leader as known to this broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QuorumLeader {
    /// The active controller, if one is known.
    pub node: Option<NodeId>,
    /// The Raft term, which is Kafka's controller epoch.
    pub term: u64,
    /// This broker is the leader and has applied its whole log, so it accepts controller requests.
    pub is_local: bool,
}

/// Reads the published metadata image and sends requests to the active controller.
#[derive(Debug)]
pub struct Metadata {
    image: ArcSwap<Image>,
    controller: watch::Receiver<QuorumLeader>,
    published: watch::Sender<u64>,
    events: UnboundedSender<Event>,
    me: BrokerId,
    balancer: balancer::Seat,
    memory: Arc<Ledger>,
    pub topic_defaults: TopicDefaults,
    peers: Option<Arc<Peers>>,
    /// The start of the step that the publisher is applying to the replicas.
    pub applying_since: Mutex<Option<tokio::time::Instant>>,
    /// The full log directories of all brokers, as last seen while this broker was the active controller.
    pub full_directories: Arc<Mutex<BTreeSet<DirectoryId>>>,
    /// Present from the start of the node until the logs are reported.
    loaded_logs: Mutex<Option<log_report::LoadedLogs>>,
}

impl Metadata {
    /// Creates the handle from the node's channels. `peers` is `None` for a standalone broker.
    pub fn new(
        config: &BrokerConfig,
        controller: watch::Receiver<QuorumLeader>,
        events: UnboundedSender<Event>,
        peers: Option<Arc<Peers>>,
    ) -> Arc<Self> {
        let (published, _) = watch::channel(0);
        Arc::new(Self {
            image: ArcSwap::default(),
            controller,
            published,
            events,
            me: config.node_id,
            balancer: balancer::Seat::new(config),
            memory: config.memory.ledger.clone(),
            topic_defaults: TopicDefaults::of(config),
            peers,
            loaded_logs: Mutex::default(),
            applying_since: Mutex::default(),
            full_directories: Arc::default(),
        })
    }

    /// The latest published image. Hold it no longer than a request, since it pins old metadata in memory.
    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    /// Like [`Self::image`], without touching a count that all threads share. Do not hold the result across a wait.
    pub fn peek(&self) -> arc_swap::Guard<Arc<Image>> {
        self.image.load()
    }

    /// The quotas that currently apply to a client. Every request asks, so this avoids cloning the image's `Arc`.
    pub fn client_limits(&self, user: &str, client_id: &str) -> Option<Box<Limits>> {
        self.image.load().client_quotas().of_client(user, client_id)
    }

    fn publish(&self, image: Image) {
        let offset = image.offset();
        for (of, bytes) in image.memory_on(self.me) {
            self.memory.set(of, bytes);
        }
        self.image.store(Arc::new(image));
        self.published.send_replace(offset);
    }

    /// Waits until `check` holds for the published image.
    pub async fn wait_until(&self, mut check: impl FnMut(&Image) -> bool) {
        let mut published = self.published.subscribe();
        while !check(&self.image()) {
            if published.changed().await.is_err() {
                return;
            }
        }
    }

    pub fn controller(&self) -> QuorumLeader {
        *self.controller.borrow()
    }

    pub fn watch_controller(&self) -> watch::Receiver<QuorumLeader> {
        self.controller.clone()
    }

    /// The controller id reported to clients. Every broker forwards admin requests, so this one stands in
    /// while the active controller is unknown or serves no clients.
    pub fn controller_for_clients(&self) -> BrokerId {
        let is_dedicated = |id| self.image().broker(id).is_some_and(|node| node.is_controller_only());
        self.controller().node.map(NodeId::broker).filter(|id| !is_dedicated(*id)).unwrap_or(self.me)
    }

    /// Subscribes to the offset of the published image.
    pub fn watch_published(&self) -> watch::Receiver<u64> {
        self.published.subscribe()
    }

    /// The `node.id` of this broker.
    pub fn broker_id(&self) -> BrokerId {
        self.me
    }

    /// Passes broken connections and failed probes on to the node, which speeds up failure detection.
    pub async fn report_peer_failures(self: Arc<Self>, mut failures: UnboundedReceiver<PeerFailure>) {
        while let Some(peers) = &self.peers
            && let Some(failure) = failures.recv().await
        {
            let event = match failure {
                PeerFailure::Disconnected(peer) => {
                    tracing::debug!("lost a connection to broker {peer}");
                    peers.suspect(peer);
                    Event::PeerLost(peer)
                }
                PeerFailure::Unreachable(peer) => {
                    tracing::debug!("the address of broker {peer} is unreachable");
                    Event::PeerUnreachable(peer)
                }
            };
            let _ = self.events.send(event);
        }
    }

    /// Waits briefly for the leader elections that follow a broken connection to another broker. Clients of that
    /// broker refresh their metadata at the same moment, and would otherwise be sent back to it.
    pub async fn await_elections(&self) {
        let Some(peers) = &self.peers else { return };
        let mut published = self.watch_published();
        while let Some(deadline) = peers.failover_deadline(&self.image()) {
            let _ = tokio::time::timeout_at(deadline, published.changed()).await;
        }
    }

    /// Transfers the quorum leadership, if this node holds it and a successor is available.
    pub fn resign(&self) {
        let _ = self.events.send(Event::Resign);
    }

    /// Reports that another broker has the metadata of a later recovery.
    pub fn follow_recovery(&self, generation: Generation) {
        let _ = self.events.send(Event::Superseded(generation));
    }

    /// True if no quorum is configured, so that no other broker can have anything to send.
    pub fn is_standalone(&self) -> bool {
        self.peers.is_none()
    }

    /// Passes a Raft message from another broker to the node.
    pub fn step(&self, message: bytes::Bytes) {
        // Messages that arrive after the node has stopped are dropped.
        let _ = self.events.send(Event::Message(message));
    }

    /// Stops the node and the publisher once they have handled the events queued so far.
    pub fn stop(&self) {
        let _ = self.events.send(Event::Stop);
    }
}
