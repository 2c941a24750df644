//! Heartbeats: fencing, unfencing and controlled shutdown (Kafka's `BrokerHeartbeatManager`).

use super::sessions::{Session, Shutdown};
use super::sweep::{self, RemovalCause};
use super::{Controller, ControllerResult, Draft, ReplicaLogInfo, Reply, membership};
use ottla_metadata::memory::Report;
use ottla_metadata::record::{BrokerChange, directory_bytes};
use ottla_metadata::{BrokerImage, NodeId};
use ottla_types::{ApiError, BrokerEpoch, BrokerId, DirectoryId, ErrorCode, TopicIdPartition, fail_point};
use std::collections::BTreeSet;

/// Renews a broker's session and requests state changes (KIP-631).
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct BrokerHeartbeat {
    pub broker_id: BrokerId,
    pub broker_epoch: BrokerEpoch,
    /// The last metadata offset that the broker has applied.
    pub metadata_offset: u64,
    pub want_fence: bool,
    pub want_shutdown: bool,
    pub offline_directories: Vec<DirectoryId>,
    /// Directories without free space, whose partitions should get other leaders.
    #[serde(default)]
    pub full_directories: Vec<DirectoryId>,
    /// Those of `full_directories` in which a write has been waiting for a whole session.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hung_directories: Vec<DirectoryId>,
    /// The node has refused a renewal, or uses a store that is not valid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_tls_problems: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<Report>,
    /// `None` leaves the cordon unchanged.
    pub cordoned: Option<bool>,
    /// An empty string keeps the last reported version.
    #[serde(default)]
    pub software_version: String,
    /// The `min.insync.replicas` of its configuration file; `None` from a dedicated controller that does not set it.
    #[serde(default)]
    pub static_min_insync_replicas: Option<usize>,
    /// The logs of the partitions in [`ReplicaLogInfo::wanted_from`], for unclean recovery.
    #[serde(default)]
    pub leaderless_logs: Vec<(TopicIdPartition, ReplicaLogInfo)>,
}

/// The broker's state after a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct HeartbeatReply {
    /// The broker receives the metadata, and has applied its own registration and fencing.
    pub is_caught_up: bool,
    pub is_fenced: bool,
    /// The controlled shutdown is complete, and the process may exit.
    pub should_shutdown: bool,
}

/// The target state of a broker (Kafka's `BrokerControlState`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BrokerState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

impl Controller {
    pub(super) fn heartbeat(&mut self, now_ms: u64, request: &BrokerHeartbeat) -> ControllerResult {
        let broker = match self.check_broker(request.broker_id, request.broker_epoch) {
            Ok(broker) => broker.clone(),
            Err(error) => return ControllerResult::reply(Reply::BrokerHeartbeat(Err(error))),
        };
        let id = broker.id;
        if let Some(session) = self.sessions.get_mut(id) {
            session.touch(now_ms, request.metadata_offset);
            if session.software_version != request.software_version && !request.software_version.is_empty() {
                session.software_version.clone_from(&request.software_version);
            }
            session.offline_directories.clone_from(&request.offline_directories);
            session.full_directories.clone_from(&request.full_directories);
            session.hung_directories.clone_from(&request.hung_directories);
            session.has_tls_problems = request.has_tls_problems;
            session.memory = request.memory;
            session.static_min_insync_replicas = request.static_min_insync_replicas;
            session.leaderless_logs = request.leaderless_logs.iter().cloned().collect();
        }
        let mut draft = self.draft();
        if let Some(reported) = request.static_min_insync_replicas {
            self.adopt_static_min_insync_replicas(&mut draft, reported);
        }
        self.change_directories(&mut draft, &broker, &request.offline_directories);
        if let Some(cordoned) = request.cordoned.filter(|&cordoned| cordoned != broker.cordoned) {
            draft.push(BrokerChange { cordoned: Some(cordoned), ..empty_change(&broker) });
        }
        let knows_registration = request.metadata_offset >= broker.epoch.0.max(0) as u64;
        let is_caught_up = knows_registration
            && self.sessions.get(id).is_some_and(|session| session.metadata.is_caught_up(&self.config));
        let next = self.next_state(&draft, &broker, request, is_caught_up);
        let next = self.await_voters(now_ms, &draft, &broker, next);
        if broker.fenced && next == BrokerState::Unfenced {
            // A wait that began with this broker's report must not count the time for which it was away.
            self.recover_partitions(now_ms, &mut draft, id);
        }
        self.transition(&mut draft, &broker, next);
        self.move_leaders_off_full_disks(&mut draft, id);
        self.move_leaders_to_the_bucket(&mut draft, id);
        self.drop_hung_followers(&mut draft, id);
        self.recover_partitions(now_ms, &mut draft, id);
        self.replicate_internal_topics(&mut draft);
        self.adjust_internal_min_isr(&mut draft);
        self.review_replica_defaults(now_ms, &mut draft, broker.fenced && next == BrokerState::Unfenced);
        let is_fenced = draft.image.broker(id).is_none_or(|broker| broker.fenced);
        let should_shutdown = next == BrokerState::ShutdownNow;
        self.finish(
            draft,
            Reply::BrokerHeartbeat(Ok(HeartbeatReply { is_caught_up, is_fenced, should_shutdown })),
        )
    }

    fn next_state(
        &self,
        draft: &Draft,
        broker: &BrokerImage,
        request: &BrokerHeartbeat,
        caught_up: bool,
    ) -> BrokerState {
        if broker.in_controlled_shutdown && !broker.fenced {
            let leads = leads_any(draft, broker.id);
            let may_stop = !leads && self.is_shutdown_propagated(broker.id);
            return if may_stop { BrokerState::ShutdownNow } else { BrokerState::ControlledShutdown };
        }
        if broker.fenced {
            return match (request.want_shutdown, request.want_fence) {
                (true, _) => BrokerState::ShutdownNow,
                (false, false) if caught_up => BrokerState::Unfenced,
                _ => BrokerState::Fenced,
            };
        }
        match (request.want_shutdown, request.want_fence) {
            (true, true) => BrokerState::ShutdownNow,
            (false, true) => BrokerState::Fenced,
            (true, false) => BrokerState::ControlledShutdown,
            (false, false) => BrokerState::Unfenced,
        }
    }

    /// Postpones unfencing until the quorum has its voters. Administrators take a ready broker and a full ISR
    /// as the signal to stop the next broker, which a quorum of two voters would not survive.
    fn await_voters(
        &mut self,
        now_ms: u64,
        draft: &Draft,
        broker: &BrokerImage,
        next: BrokerState,
    ) -> BrokerState {
        fail_point!("unfence-before-promotion", return next);
        let Some(session) = self.sessions.get_mut(broker.id) else { return next };
        let since_ms = session.joining_since_ms.unwrap_or(now_ms);
        let waits = broker.fenced
            && next == BrokerState::Unfenced
            && now_ms < since_ms + self.config.promotion_timeout_ms
            && membership::has_pending_voters(&draft.image, broker.node());
        session.joining_since_ms = waits.then_some(since_ms);
        if waits { BrokerState::Fenced } else { next }
    }

    /// The live brokers that are fenced only because the quorum's voters are still changing.
    #[must_use]
    pub fn joining_nodes(&self, now_ms: u64) -> BTreeSet<NodeId> {
        let is_alive =
            |session: &Session| session.suspicion.is_none() && now_ms < session.deadline_ms(&self.config);
        let joining = self
            .sessions
            .iter()
            .filter(|(_, session)| session.joining_since_ms.is_some() && is_alive(session));
        joining.filter_map(|(id, _)| self.image.broker(id)).map(|broker| broker.node()).collect()
    }

    /// True once every active broker has applied the leader changes of this broker's controlled shutdown.
    fn is_shutdown_propagated(&self, id: BrokerId) -> bool {
        match self.sessions.get(id).map_or(Shutdown::None, |session| session.shutdown) {
            // A previous controller moved the leaders, and brokers now replicate from this one.
            Shutdown::None => true,
            Shutdown::Begun => false,
            Shutdown::At(offset) => {
                let mut others = self.sessions.iter().filter(|(other, _)| self.image.is_active(*other));
                others.all(|(_, session)| session.metadata.applied_offset >= offset)
            }
        }
    }

    fn transition(&mut self, draft: &mut Draft, broker: &BrokerImage, next: BrokerState) {
        let id = broker.id;
        match next {
            BrokerState::Unfenced if broker.fenced => {
                draft.push(BrokerChange { fenced: Some(false), ..empty_change(broker) });
                sweep::elect_leaderless(draft, &self.config, id);
            }
            BrokerState::ControlledShutdown if !broker.in_controlled_shutdown => {
                draft.push(BrokerChange { in_controlled_shutdown: Some(true), ..empty_change(broker) });
                sweep::remove_from_isrs(draft, &self.config, id, RemovalCause::ControlledShutdown);
                if let Some(session) = self.sessions.get_mut(id) {
                    session.shutdown = Shutdown::Begun;
                }
            }
            BrokerState::Fenced | BrokerState::ShutdownNow if !broker.fenced => self.fence(draft, broker),
            _ => {}
        }
    }

    /// Fences a broker and elects others in its place.
    fn fence(&self, draft: &mut Draft, broker: &BrokerImage) {
        draft.push(BrokerChange { fenced: Some(true), ..empty_change(broker) });
        sweep::remove_from_isrs(draft, &self.config, broker.id, RemovalCause::Unavailable);
    }

    fn change_directories(&self, draft: &mut Draft, broker: &BrokerImage, offline: &[DirectoryId]) {
        let online: Vec<DirectoryId> =
            broker.directories.iter().copied().filter(|directory| !offline.contains(directory)).collect();
        if online.len() == broker.directories.len() {
            return;
        }
        draft.push(BrokerChange { directories: Some(directory_bytes(&online)), ..empty_change(broker) });
        sweep::remove_from_isrs(draft, &self.config, broker.id, RemovalCause::Unavailable);
    }

    /// The broker, if it is registered with this epoch.
    pub(super) fn check_broker(&self, id: BrokerId, epoch: BrokerEpoch) -> Result<&BrokerImage, ApiError> {
        let Some(broker) = self.image.broker(id) else {
            let message = format!("Broker ID {id} is not currently registered");
            return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
        };
        if broker.epoch == epoch {
            return Ok(broker);
        }
        let message = format!("Expected broker epoch {}, but got broker epoch {epoch}", broker.epoch);
        Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message))
    }

    /// Reports the time between two turns of the caller, before the [`tick`](Self::tick) of the second one.
    ///
    /// Heartbeats and Raft cause frequent turns, so a long gap means that this process stood still. The heartbeats
    /// of that time may still be in its sockets, and get some time to arrive.
    pub fn excuse_standstill(&mut self, previous_turn_ms: u64, now_ms: u64) {
        let timeout_ms = self.config.session_timeout_ms;
        if now_ms.saturating_sub(previous_turn_ms) < timeout_ms / 2 {
            return;
        }
        for session in self.sessions.values_mut() {
            if previous_turn_ms < session.deadline_ms(&self.config) {
                // Each silence is excused once, so that a controller that keeps stalling still fences dead brokers.
                session.excused_until_ms.get_or_insert(now_ms + timeout_ms / 3);
            }
        }
    }

    /// Fences every broker whose session has expired.
    pub(super) fn fence_expired(&self, now_ms: u64, draft: &mut Draft) {
        let fenced = self.mark_fenced(draft, |_, session| now_ms >= session.deadline_ms(&self.config));
        sweep::remove_fenced(draft, &self.config, &fenced);
    }

    /// Fences the brokers whose session matches and returns them; the caller takes them out of their
    /// partitions. Brokers that are fenced together leave an ISR together, so none is elected in place of
    /// another and all stay eligible.
    pub(super) fn mark_fenced(
        &self,
        draft: &mut Draft,
        matches: impl Fn(BrokerId, &Session) -> bool,
    ) -> Vec<BrokerId> {
        let mut fenced = Vec::new();
        for (id, session) in self.sessions.iter().filter(|(id, session)| matches(*id, session)) {
            if let Some(broker) =
                draft.image.broker(id).filter(|broker| !broker.fenced && broker.epoch == session.epoch)
            {
                draft.push(BrokerChange { fenced: Some(true), ..empty_change(broker) });
                fenced.push(id);
            }
        }
        fenced
    }
}

fn leads_any(draft: &Draft, id: BrokerId) -> bool {
    let mut partitions = draft.image.partitions_of(id);
    partitions.any(|key| draft.image.partition(key).is_some_and(|partition| partition.leader == id))
}

/// An empty change record for this registration.
pub(super) fn empty_change(broker: &BrokerImage) -> BrokerChange {
    BrokerChange { broker_id: broker.id.0, broker_epoch: broker.epoch.0, ..BrokerChange::default() }
}
