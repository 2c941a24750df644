//! Handles Ottla's own inter-broker requests, whose client side is [`ottla_node::rpc`].
//!
//! These requests are accepted only on the inter-broker listener or, if they belong to the quorum, on its
//! listener. They need the ClusterAction permission.

use crate::bootstrap::founding_state::FoundingState;
use bytes::Bytes;
use ottla_access::gateway::peer;
use ottla_access::gateway::sessions::Sessions;
use ottla_coordinator::batcher::MAX_PARTITIONS;
use ottla_groups::lag;
use ottla_metadata::diagnostics::quote;
use ottla_mirror::{Mirrors, ReportRequest};
use ottla_node::authorization::{Action, Authorization, Caller, Intent};
use ottla_node::metadata::Metadata;
use ottla_node::network::{RepeatLimit, Request, Response, Retained};
use ottla_node::rpc::Peers;
use ottla_node::rpc::pieces::Assembler;
use ottla_node::rpc::progress::{MAX_PROBES, ProgressRequest};
use ottla_node::rpc::wire::{
    self, CallResult, ControllerCall, ForwardedRequest, ForwardedResponse, Handshake, HandshakeResponse,
    NotAuthorized, PollRequest,
};
use ottla_protocol::{ApiKey, RequestHeader, encode_raw_response};
use ottla_queues::{Queues, calls};
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::Replicas;
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// A standalone broker serves only handshakes and status requests, which are short.
const STANDALONE_BODY_BYTES: usize = 1024;

/// The server side of handshakes, Raft messages, controller forwarding and lag probes.
#[derive(Debug)]
pub struct InterBrokerApi {
    peers: Arc<Peers>,
    founding: Arc<FoundingState>,
    registration: Arc<Registration>,
    replicas: Arc<Replicas>,
    authorization: Arc<Authorization>,
    /// False while the published ACLs may be outdated, because the broker is still replaying the metadata log.
    has_current_acls: AtomicBool,
    /// Unset during discovery, which needs handshakes before the metadata node can start.
    metadata: OnceLock<Arc<Metadata>>,
    /// The ids of the incoming connections that other brokers have used.
    connections: Mutex<BTreeSet<u64>>,
    pieces: Mutex<Assembler>,
}

impl InterBrokerApi {
    pub fn new(
        peers: Arc<Peers>,
        founding: Arc<FoundingState>,
        registration: Arc<Registration>,
        replicas: Arc<Replicas>,
        authorization: Arc<Authorization>,
    ) -> Arc<Self> {
        Arc::new(Self {
            pieces: Mutex::new(Assembler::new(peers.assembly_bytes)),
            peers,
            founding,
            registration,
            replicas,
            authorization,
            has_current_acls: AtomicBool::new(false),
            metadata: OnceLock::new(),
            connections: Mutex::default(),
        })
    }

    /// Starts passing Raft messages and controller calls to the metadata node.
    pub fn attach(&self, metadata: Arc<Metadata>) {
        assert!(self.metadata.set(metadata).is_ok(), "the metadata node is attached once");
    }

    /// Lets ACLs grant ClusterAction. Until then, only super users have it (KIP-801).
    pub(super) fn enable_acls(&self) {
        self.has_current_acls.store(true, Relaxed);
    }

    /// Returns the response to a request that must not be served.
    fn refusal(&self, request: &Request) -> Option<Response> {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let [is_control, is_data] =
            [&self.peers.control, &self.peers.data].map(|plane| plane.listener == request.listener());
        let is_served = match request.header.api_key {
            ApiKey::PeerHandshake => is_control || is_data,
            ApiKey::PeerQuorum | ApiKey::PeerForward => is_control,
            ApiKey::PeerPoll => is_control && !is_data,
            _ => is_data,
        };
        if !is_served {
            return Some(Response::Close);
        }
        if !self.authorization.is_enabled() {
            return None;
        }
        let metadata = self.metadata.get().filter(|_| self.has_current_acls.load(Relaxed));
        let image = metadata.map(|metadata| metadata.image());
        let (header, connection) = (&request.header, &*request.connection);
        let client_id = header.client_id.as_deref().unwrap_or_default();
        let caller = Caller { connection, api: header.api_key, client_id };
        let action = Action {
            operation: Operation::ClusterAction,
            resource: Resource::CLUSTER,
            intent: Intent::Required,
        };
        if self.authorization.allows(image.as_ref().map(|image| image.acls()), caller, action) {
            return None;
        }
        let principal = connection.principal();
        if let Some(suppressed) = LIMIT.pass((principal, request.peer().ip())) {
            tracing::error!(
                suppressed,
                "refused an inter-broker request from {} at {}, which lacks the ClusterAction permission; if it is \
                 a broker of this cluster, add its principal to super.users on every broker",
                quote(principal.as_str()),
                request.peer()
            );
        }
        Some(match header.api_key {
            ApiKey::PeerQuorum | ApiKey::PeerWakeFetch | ApiKey::PeerPoll => Response::Close,
            _ => reply(header, &NotAuthorized { unauthorized_principal: principal.to_string() }),
        })
    }

    /// Describes what a starting broker is waiting for.
    pub(super) fn startup_phase(&self) -> &'static str {
        if self.peers.cluster_id().is_none() {
            "looking for the other brokers of controller.quorum.voters or controller.quorum.bootstrap.servers"
        } else if self.registration.epoch().is_none() {
            "loading logs, or waiting for a controller"
        } else {
            "registered but fenced; the controller must be able to reach advertised.listeners"
        }
    }

    pub(super) async fn handle(self: Arc<Self>, request: Request) -> Response {
        if let Some(refusal) = self.refusal(&request) {
            return refusal;
        }
        if self.metadata.get().is_none_or(|metadata| !metadata.is_standalone()) {
            self.connections.lock().insert(request.connection.id);
            request.connection.mark_as_broker();
        } else if request.header.api_key == ApiKey::PeerQuorum || request.body.len() > STANDALONE_BODY_BYTES {
            return Response::Close;
        }
        let _retained = Retained::of(&request);
        match request.header.api_key {
            ApiKey::PeerQuorum => self.quorum_message(request.connection.id, request.body),
            ApiKey::PeerWakeFetch => self.wake_fetch(&request.body),
            ApiKey::PeerPoll => self.poll(&request).await.unwrap_or(Response::Close),
            ApiKey::PeerHandshake => match wire::from_json::<Handshake>(&request.body) {
                Ok(handshake) => {
                    if let Some(certificate) = request.connection.certificate.get()
                        && !handshake.is_trial
                    {
                        certificate.note_owner(handshake.from, request.connection.id);
                    }
                    reply(&request.header, &self.handshake(&handshake))
                }
                Err(_) => Response::Close,
            },
            ApiKey::PeerForward => match wire::from_json(&request.body) {
                Ok(forwarded) => reply(&request.header, &self.forwarded(forwarded).await),
                Err(error) => {
                    tracing::warn!(
                        %error, peer = %request.peer(),
                        "cannot decode a forwarded controller request; the sender may run a newer version"
                    );
                    reply(&request.header, &rejected(ErrorCode::UnsupportedVersion))
                }
            },
            _ => Response::Close,
        }
    }

    /// A broker that loses its connection suspects this one, which a prompt heartbeat refutes.
    pub(super) fn connection_closed(&self, connection: u64) {
        self.pieces.lock().connection_closed(connection);
        if self.connections.lock().remove(&connection) {
            self.peers.incoming_closed(connection);
            self.registration.request_heartbeat();
        }
    }

    pub(super) async fn handle_progress(self: Arc<Self>, request: Request) -> Response {
        if let Some(refusal) = self.refusal(&request) {
            return refusal;
        }
        let body = wire::from_json::<ProgressRequest>(&request.body).ok().filter(|body| {
            self.peers.cluster_id() == Some(body.cluster_id.as_str()) && body.probes.len() <= MAX_PROBES
        });
        let Some(body) = body else { return Response::Close };
        request.connection.mark_as_broker();
        let probed = lag::probe_local(&self.replicas, body.probes).await;
        reply(&request.header, &probed.into_iter().map(|(_, progress)| progress).collect::<Vec<_>>())
    }

    /// A broker that is still starting has no `queues`. Closing the connection would make it look failed.
    pub(super) async fn handle_share(
        self: Arc<Self>,
        queues: Option<Arc<Queues>>,
        request: Request,
    ) -> Response {
        if let Some(refusal) = self.refusal(&request) {
            return refusal;
        }
        let has_peers = self.metadata.get().is_none_or(|metadata| !metadata.is_standalone());
        let body = has_peers.then(|| wire::from_json::<calls::Request>(&request.body).ok()).flatten();
        let is_valid = |it: &calls::Request| {
            self.peers.cluster_id() == Some(&it.cluster_id) && it.calls.len() <= MAX_PARTITIONS
        };
        let Some(body) = body.filter(is_valid) else { return Response::Close };
        request.connection.mark_as_broker();
        let _retained = Retained::of(&request);
        let replies = match queues {
            Some(queues) => queues.serve(body.calls).await,
            None => vec![Err(ErrorCode::CoordinatorLoadInProgress); body.calls.len()],
        };
        reply(&request.header, &replies)
    }

    /// A broker that is still starting has no `mirrors`, and nothing to report.
    pub(super) async fn handle_mirror(
        self: Arc<Self>,
        mirrors: Option<Arc<Mirrors>>,
        request: Request,
    ) -> Response {
        if let Some(refusal) = self.refusal(&request) {
            return refusal;
        }
        let body = wire::from_json::<ReportRequest>(&request.body).ok();
        let Some(body) = body.filter(|it| self.peers.cluster_id() == Some(&it.cluster_id)) else {
            return Response::Close;
        };
        reply(&request.header, &mirrors.map(|mirrors| mirrors.respond(&body)).unwrap_or_default())
    }

    /// A broker that is still starting has no `sessions`, and serves no console.
    pub(super) fn handle_console(&self, sessions: Option<&Sessions>, request: &Request) -> Response {
        if let Some(refusal) = self.refusal(request) {
            return refusal;
        }
        let has_peers = self.metadata.get().is_none_or(|metadata| !metadata.is_standalone());
        let body = (has_peers && request.body.len() <= peer::MAX_REQUEST_BYTES)
            .then(|| wire::from_json::<peer::Request>(&request.body).ok());
        match body.flatten() {
            Some(body) if self.peers.cluster_id() != Some(&body.cluster_id) => {
                reply(&request.header, &"other_cluster")
            }
            Some(body) => reply(&request.header, &peer::serve(body.call, sessions, &request.connection)),
            None => Response::Close,
        }
    }

    fn quorum_message(&self, connection: u64, body: Bytes) -> Response {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let body = match self.pieces.lock().receive(connection, body) {
            Ok(Some(whole)) => whole,
            Ok(None) => return Response::None,
            Err(error) => {
                if let Some(suppressed) = LIMIT.pass(std::mem::discriminant(&error)) {
                    tracing::warn!(%error, suppressed, "cannot receive a metadata quorum message");
                }
                return Response::Close;
            }
        };
        let (Some(metadata), Some(cluster_id)) = (self.metadata.get(), self.peers.cluster_id()) else {
            // Raft retransmits the message.
            return Response::None;
        };
        let Some(message) = wire::decode_quorum_message(body, cluster_id) else { return Response::Close };
        metadata.step(message);
        Response::None
    }

    async fn poll(&self, request: &Request) -> Option<Response> {
        let poll = wire::from_json::<PollRequest>(&request.body).ok()?;
        if self.peers.cluster_id() != Some(&poll.cluster_id) {
            self.founding.handle_poll(poll.node.broker());
            return None;
        }
        let body = self.peers.mailboxes.poll(request.connection.id, poll.node, poll.probe).await;
        encode_raw_response(ApiKey::PeerPoll, request.header.correlation_id, &body).ok().map(Response::bytes)
    }

    fn wake_fetch(&self, body: &[u8]) -> Response {
        // Unregistered ids are ignored, since each id allocates state.
        if let Some(follower) = wire::decode_wake_fetch(body)
            && self.metadata.get().is_some_and(|metadata| metadata.image().broker(follower).is_some())
        {
            self.replicas.follower_sessions.interrupt(follower);
        }
        Response::None
    }

    fn handshake(&self, handshake: &Handshake) -> HandshakeResponse {
        let node = self.peers.broker_id();
        let (granted, candidate) = self.founding.handle_handshake(node, handshake);
        if let Some(cluster_id) = self.peers.cluster_id() {
            self.peers.rival.observe(handshake, cluster_id, tokio::time::Instant::now());
        }
        let controller = self.metadata.get().and_then(|metadata| metadata.controller().node);
        HandshakeResponse {
            node,
            cluster_id: self.peers.cluster_id().map(str::to_owned),
            candidate,
            granted,
            leader: controller.map(|node| node.broker()),
            addresses: self.peers.addresses().all(),
            process: Some(self.peers.process()),
        }
    }

    async fn forwarded(&self, request: ForwardedRequest) -> ForwardedResponse {
        let Some(metadata) = self.metadata.get() else { return rejected(ErrorCode::NotController) };
        if self.peers.cluster_id() != Some(request.cluster_id.as_str()) {
            return rejected(ErrorCode::InconsistentClusterId);
        }
        let result = match request.call {
            ControllerCall::Control(_) | ControllerCall::Balance(_) if metadata.is_standalone() => {
                Err(ErrorCode::ClusterAuthorizationFailed)
            }
            ControllerCall::QuorumStatus if !metadata.controller().is_local => Err(ErrorCode::NotController),
            call => metadata.call_local(call).await,
        };
        ForwardedResponse {
            result: result.unwrap_or_else(CallResult::Failed),
            offset: metadata.image().offset(),
            leader: metadata.controller().node.map(|node| node.broker()),
        }
    }
}

fn rejected(code: ErrorCode) -> ForwardedResponse {
    ForwardedResponse { result: CallResult::Failed(code), offset: 0, leader: None }
}

fn reply(header: &RequestHeader, body: &impl serde::Serialize) -> Response {
    encode_raw_response(header.api_key, header.correlation_id, &wire::to_json(body))
        .map_or(Response::Close, Response::bytes)
}
