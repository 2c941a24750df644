//! The loop that drives Raft, the metadata log and, while this broker leads the quorum, the controller.
//!
//! Events that arrive during a sync are handled together afterwards, so their changes share the next sync.
//!
//! Invariants:
//! - A reply is sent only after its records are committed and, for clients, published on this broker.
//! - A controller never outlives its term. Requests pending at its end fail with `NotController`.

mod disk;
mod liveness;
mod messages;
mod timers;

use super::QuorumLeader;
use super::publisher::{PendingReply, Publication, Publisher};
use crate::process::clock::Clock;
use bytes::Bytes;
use ottla_controller::{Controller, ControllerConfig, Reply, Request, membership};
use ottla_metadata::quorum::{
    Committed, Effect, Leadership, MembershipChange, Payload, Persist, Quorum, QuorumStatus, Snapshot,
    StepError,
};
use ottla_metadata::recovery::{Generation, LogSummary};
use ottla_metadata::{Image, ImageDelta, NodeId};
use ottla_storage::MetadataLog;
use ottla_types::{BrokerId, DirectoryId, ErrorCode, fail_point};
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::{oneshot, watch};

/// An input to the node's loop.
#[derive(Debug)]
pub enum Event {
    Submit {
        request: Request,
        reply: oneshot::Sender<Result<Reply, ErrorCode>>,
    },
    Status(oneshot::Sender<QuorumStatus>),
    /// A Raft message from another node.
    Message(Bytes),
    /// The connection to another broker broke.
    PeerLost(BrokerId),
    /// A [probe](Transport::probe) has failed.
    PeerUnreachable(BrokerId),
    /// Another broker has the metadata of a later recovery.
    Superseded(Generation),
    /// Transfers the leadership, if a successor is available.
    Resign,
    Stop,
}

/// Carries Raft messages to the other nodes. No method may block.
pub trait Transport: Send {
    /// Delivery is best effort; Raft retransmits.
    fn send(&mut self, to: NodeId, message: Bytes);
    /// Opens the connection to a voter ahead of the first message.
    fn connect(&mut self, voter: BrokerId);
    /// Sends further messages to `peer` over a new connection.
    fn reconnect(&mut self, peer: BrokerId);
    /// Called whenever the broker registrations or the quorum's members have changed.
    fn update_addresses(&mut self, image: &Image);
    /// Updates the description of the log in handshakes.
    fn describe_log(&mut self, log: LogSummary);
    /// True if the connection to `peer` has failed and is not restored yet.
    fn is_down(&self, peer: BrokerId) -> bool;
    /// True if its host also refuses new connections, which a slow process does not cause.
    fn has_exited(&self, peer: BrokerId) -> bool;
    /// Checks in the background that the address of `peer` accepts connections.
    fn probe(&mut self, peer: BrokerId);
}

/// The state and the channels that the loop owns.
pub struct Node {
    pub quorum: Quorum,
    pub log: MetadataLog,
    /// The metadata as of the last applied entry.
    pub image: Image,
    pub rules: ControllerConfig,
    pub clock: Clock,
    pub transport: Box<dyn Transport>,
    pub publisher: Publisher,
    /// Announces leader changes to the rest of the broker.
    pub leader: watch::Sender<QuorumLeader>,
    /// Shares the controller's knowledge of full disks with the metrics.
    pub full_directories: Arc<Mutex<BTreeSet<DirectoryId>>>,
    /// The interval between Raft ticks.
    pub tick_ms: u64,
}

/// The remedy for a metadata log that is damaged or incomplete.
pub const DAMAGE_ADVICE: &str = "No data was deleted. If the other brokers have a controller, run \
    `ottla recover --rejoin`; otherwise `ottla recover` shows how to bring the cluster back (see \
    docs/troubleshoot/recovery.md)";

/// A fatal error of the metadata node.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error(transparent)]
    Notes(#[from] crate::metadata::notes::NotesError),
    /// The quorum's leader knows that the local log has lost entries.
    #[error("{0}. {DAMAGE_ADVICE}")]
    EntriesLost(StepError),
    #[error(
        "this broker's metadata log has another history than the cluster's, as after restoring volumes from \
         different moments. No data was deleted. If the controllers lost their disks and started empty, this may be \
         the last copy: see \"All controllers are lost\" in docs/troubleshoot/recovery.md. Otherwise \
         `ottla recover --rejoin` shows how it can join"
    )]
    Forked,
    #[error("the cluster was recovered on another broker; start this broker again, and it joins")]
    Superseded,
    #[error(transparent)]
    Start(#[from] ottla_metadata::quorum::StartError),
    #[error("the metadata log cannot be written: {0}")]
    Log(#[from] ottla_storage::MetadataLogError),
    #[error("a committed metadata entry cannot be read: {0}")]
    Codec(#[from] ottla_metadata::quorum::CodecError),
    #[error("a committed metadata batch cannot be read: {0}")]
    Decode(#[from] ottla_metadata::DecodeError),
    #[error("a committed metadata record cannot be replayed: {0}. {DAMAGE_ADVICE}")]
    Replay(#[from] ottla_metadata::ReplayError),
}

/// The ticks after an entry in which the node stays awake.
const WAKEFUL_TICKS: u32 = 20;

struct Running {
    node: Node,
    controller: Option<Controller>,
    pending: VecDeque<PendingReply>,
    next_tick_ms: u64,
    previous_turn_ms: u64,
    /// The coming ticks that are not slept through, because one change of the membership often leads to the next.
    wakeful_ticks: u32,
    /// The other voters, to which connections are kept open. Empty unless this node is a voter.
    connected_voters: BTreeSet<BrokerId>,
    /// The quorum's membership has to be checked against the registered brokers.
    plan_due: bool,
    /// The broker whose vote the last proposed change of the membership takes while it is fenced.
    demoted: Option<BrokerId>,
    /// A write that failed for lack of space. It is retried at every tick, and Raft stalls until it succeeds.
    unwritten: Option<Persist>,
}

/// Runs the node until [`Event::Stop`]. After an error the broker must exit.
pub async fn run(node: Node, mut events: UnboundedReceiver<Event>) -> Result<(), NodeError> {
    let now_ms = node.clock.now_ms();
    let next_tick_ms = now_ms + node.tick_ms;
    let mut running = Running {
        node,
        controller: None,
        pending: VecDeque::new(),
        next_tick_ms,
        previous_turn_ms: now_ms,
        wakeful_ticks: WAKEFUL_TICKS,
        connected_voters: BTreeSet::new(),
        plan_due: true,
        demoted: None,
        unwritten: None,
    };
    loop {
        running.settle()?;
        running.probe_suspects();
        let wait = Duration::from_millis(running.next_wake_ms().saturating_sub(running.node.clock.now_ms()));
        let mut next = match tokio::time::timeout(wait, events.recv()).await {
            Ok(None) => return Ok(()),
            received => received.unwrap_or(None),
        };
        running.catch_up_with_idle_ticks()?;
        while let Some(event) = next {
            if !running.handle(event)? {
                running.settle()?;
                return Ok(());
            }
            next = events.try_recv().ok();
        }
        running.pass_time()?;
        running.plan_membership();
    }
}

impl Running {
    /// Followers normally talk only to the leader. When it fails they must reach each other immediately, and
    /// DNS may have failed with it, so they connect in advance.
    fn connect_to_voters(&mut self) {
        let voters = self.node.quorum.membership().voters;
        let is_voter = voters.contains(&self.node.quorum.node());
        let mut voters: BTreeSet<BrokerId> =
            voters.iter().filter(|_| is_voter).map(|voter| voter.broker()).collect();
        voters.remove(&self.node.quorum.node().broker());
        for &voter in voters.difference(&self.connected_voters) {
            self.node.transport.connect(voter);
        }
        self.connected_voters = voters;
    }

    /// Returns false if the loop must end.
    fn handle(&mut self, event: Event) -> Result<bool, NodeError> {
        match event {
            Event::Submit { request, reply } => self.submit(request, reply),
            Event::Status(reply) => {
                // The requester may have timed out.
                let _ = reply.send(self.node.quorum.status());
            }
            Event::Message(bytes) => self.step(&bytes)?,
            Event::Superseded(generation) => self.follow_recovery(generation)?,
            Event::PeerLost(peer) => self.peer_lost(peer),
            Event::PeerUnreachable(peer) => self.peer_unreachable(peer),
            Event::Resign => self.resign(),
            Event::Stop => return Ok(false),
        }
        Ok(true)
    }

    fn resign(&mut self) {
        let preferred = membership::successor_at_shutdown(&self.node.image, &self.node.quorum.status());
        if let Some(successor) = preferred.or_else(|| self.node.quorum.successor()) {
            self.node.quorum.transfer_leader(successor);
        }
    }

    /// Proposes the next change that aligns the quorum's members with the registered brokers.
    fn plan_membership(&mut self) {
        let is_due = std::mem::take(&mut self.plan_due) && self.node.quorum.can_propose();
        let Some(controller) = self.controller.as_ref().filter(|_| is_due) else { return };
        let members = self.node.quorum.membership();
        let status = self.node.quorum.status();
        let joining = controller.joining_nodes(self.node.clock.now_ms());
        // A broker stops joining when the controller unfences it, and the committed image shows that only later.
        let image = controller.image();
        if let Some(successor) = membership::successor(image, &status, &joining) {
            tracing::info!("metadata quorum: handing leadership to broker {}", successor.broker());
            return self.node.quorum.transfer_leader(successor);
        }
        let Some(change) = membership::plan(image, &members, &status, &joining) else { return };
        // A rejected proposal is planned again at the next tick.
        if self.node.quorum.propose_membership(change).is_ok() {
            let (what, node) = match change {
                MembershipChange::AddVoter(node) => ("adding voter", node),
                MembershipChange::AddLearner(node) => ("adding observer", node),
                MembershipChange::Remove(node) => ("removing member", node),
            };
            let is_fenced = image.broker(node.broker()).is_some_and(|broker| broker.fenced);
            self.demoted = (is_fenced && members.voters.contains(&node)).then(|| node.broker());
            tracing::info!("metadata quorum: {what} broker {}", node.broker());
        }
    }

    fn submit(&mut self, request: Request, to: oneshot::Sender<Result<Reply, ErrorCode>>) {
        // The sender may be joining, and the next tick may be far off.
        self.plan_due |= self.idle_ticks() > 0;
        // A permit or an unfencing would be checked against the old voters, but take effect with the new ones. Callers
        // retry.
        let is_premature = self.node.quorum.is_changing_membership()
            && match &request {
                Request::AskPermit(_) => true,
                Request::BrokerHeartbeat(heartbeat) => self.demoted == Some(heartbeat.broker_id),
                _ => false,
            };
        if is_premature || !self.node.quorum.can_propose() {
            let _ = to.send(Err(ErrorCode::NotController));
            return;
        }
        let Some(controller) = &mut self.controller else {
            let _ = to.send(Err(ErrorCode::NotController));
            return;
        };
        let awaits_publication = request.awaits_publication();
        fail_point!("heartbeat-waits-for-replicas", let awaits_publication = true);
        let must_be_current = matches!(request, Request::DescribeSessions | Request::DescribeMovePlans);
        let outcome = controller.handle(self.node.clock.now_ms(), request);
        if matches!(outcome.reply, Reply::Unavailable) {
            let _ = to.send(Err(ErrorCode::NotController));
            return;
        }
        if must_be_current && outcome.records.is_empty() {
            return self.confirm(outcome.reply, to);
        }
        match self.propose(&outcome.records) {
            Ok(index) => {
                fail_point!("respond-before-metadata-commit", let index = 0);
                self.pending.push_back(PendingReply { index, reply: outcome.reply, awaits_publication, to })
            }
            Err(code) => _ = to.send(Err(code)),
        }
    }

    /// Replies once an empty entry has been committed, which proves that this controller is still the active
    /// one.
    fn confirm(&mut self, reply: Reply, to: oneshot::Sender<Result<Reply, ErrorCode>>) {
        match self.node.quorum.propose(ottla_metadata::encode(&[])) {
            Ok(index) => self.pending.push_back(PendingReply { index, reply, awaits_publication: true, to }),
            Err(error) => {
                let _ = to.send(Err(error.code()));
            }
        }
    }

    /// Returns the index that has to be committed before the decision may be answered.
    fn propose(&mut self, records: &[ottla_metadata::MetadataRecord]) -> Result<u64, ErrorCode> {
        if records.is_empty() {
            return Ok(self.node.quorum.status().last_index);
        }
        let index = self.node.quorum.propose(ottla_metadata::encode(records)).map_err(|error| {
            // The controller has already applied these records to its own state, so it must be discarded. Its
            // successor starts from the committed image.
            tracing::warn!(%error, "cannot propose metadata records; deactivating the controller");
            self.deactivate_controller();
            error.code()
        })?;
        if let Some(controller) = &mut self.controller {
            controller.appended(index);
        }
        Ok(index)
    }

    fn deactivate_controller(&mut self) {
        self.controller = None;
        for pending in self.pending.drain(..) {
            let _ = pending.to.send(Err(ErrorCode::NotController));
        }
    }

    /// Runs the quorum's effects until none are left, then publishes the result.
    fn settle(&mut self) -> Result<(), NodeError> {
        let mut delta = ImageDelta::default();
        let is_decided_here = self.controller.is_some();
        loop {
            let effects = self.node.quorum.drain()?;
            if effects.is_empty() {
                break;
            }
            for effect in effects {
                self.run_effect(effect, &mut delta)?;
            }
        }
        if self.node.quorum.is_snapshot_due() {
            self.node.quorum.snapshot(self.node.image.offset(), self.node.image.to_snapshot());
            for effect in self.node.quorum.drain()? {
                self.run_effect(effect, &mut delta)?;
            }
        }
        self.record_applied()?;
        self.node.transport.describe_log(self.node.quorum.summary());
        self.activate_controller();
        self.publish(delta, is_decided_here);
        Ok(())
    }

    fn run_effect(&mut self, effect: Effect, delta: &mut ImageDelta) -> Result<(), NodeError> {
        match effect {
            Effect::Persist(persist) => self.persist(persist)?,
            Effect::Send { to, bytes } => self.node.transport.send(to, bytes),
            Effect::Apply(entries) => {
                for entry in entries {
                    self.apply(entry, delta)?;
                }
            }
            Effect::ApplySnapshot(snapshot) => self.replace_image(snapshot, delta)?,
            Effect::Leadership(leadership) => self.leadership_changed(leadership),
            Effect::SaveSnapshot { snapshot, compact_to } => self.save_snapshot(&snapshot, compact_to)?,
        }
        Ok(())
    }

    fn apply(&mut self, entry: Committed, delta: &mut ImageDelta) -> Result<(), NodeError> {
        self.wakeful_ticks = WAKEFUL_TICKS;
        match entry.payload {
            Payload::Data(bytes) => {
                let records = ottla_metadata::decode(bytes)?;
                self.node.image.apply(&records, entry.index, delta)?;
            }
            Payload::Membership(members) => {
                self.node.image.set_membership(members);
                self.node.image.set_offset(entry.index);
                self.plan_due = true;
                self.node.transport.update_addresses(&self.node.image);
                if let Some(controller) = &mut self.controller {
                    controller.membership_changed(self.node.image.membership().clone());
                }
            }
            Payload::Empty => self.node.image.set_offset(entry.index),
        }
        crate::probe!(MetadataApplied(&self.node.image));
        Ok(())
    }

    fn replace_image(&mut self, snapshot: Snapshot, delta: &mut ImageDelta) -> Result<(), NodeError> {
        let mut image = Image::from_snapshot(snapshot.data)?;
        image.set_membership(snapshot.membership);
        image.set_offset(snapshot.index);
        delta.merge(ImageDelta::between(&self.node.image, &image));
        self.node.image = image;
        crate::probe!(MetadataApplied(&self.node.image));
        Ok(())
    }

    fn leadership_changed(&mut self, leadership: Leadership) {
        let epoch = leadership.term;
        crate::probe!(LeadershipChanged(&leadership));
        match leadership.leader.map(NodeId::broker) {
            Some(leader) => tracing::info!(
                epoch,
                "broker {leader} is the active controller and logs the cluster's events"
            ),
            None if self.node.leader.borrow().node.is_some() => {
                tracing::info!(epoch, "metadata quorum: electing a new controller")
            }
            None => {}
        }
        self.deactivate_controller();
        self.node.leader.send_replace(QuorumLeader {
            node: leadership.leader,
            term: leadership.term,
            is_local: false,
        });
    }

    fn activate_controller(&mut self) {
        if self.controller.is_some() || !self.node.quorum.can_activate_controller() {
            return;
        }
        let now = self.node.clock.now_ms();
        // With the seed of an earlier term, a new topic would get the id of one that was deleted since.
        let config = ControllerConfig { seed: rand::random(), ..self.node.rules.clone() };
        self.controller = Some(Controller::new(self.node.image.clone(), now, config));
        self.node.leader.send_modify(|leader| leader.is_local = true);
        self.plan_due = true;
        let down = self.node.image.brokers().keys().filter(|id| self.node.transport.is_down(**id));
        for peer in down.copied().collect::<Vec<_>>() {
            self.suspect(peer);
        }
    }

    fn publish(&mut self, delta: ImageDelta, is_decided_here: bool) {
        let applied = self.node.image.offset();
        let mut replies = Vec::new();
        while let Some(pending) = self.pending.pop_front_if(|pending| pending.index <= applied) {
            if pending.awaits_publication {
                replies.push(pending);
            } else {
                let _ = pending.to.send(Ok(pending.reply));
            }
        }
        if !delta.is_empty()
            && let Some(controller) = &mut self.controller
        {
            controller.committed(&self.node.image);
        }
        if !delta.brokers.is_empty() {
            self.plan_due = true;
            self.node.transport.update_addresses(&self.node.image);
        }
        if delta.is_empty() && replies.is_empty() && !self.node.publisher.is_behind(applied) {
            return;
        }
        self.node.publisher.publish(Publication {
            image: self.node.image.clone(),
            delta,
            is_decided_here,
            replies,
        });
    }
}
