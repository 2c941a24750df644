//! The active controller, which turns requests into metadata records (Kafka's `QuorumController`).
//!
//! [`Controller::handle`] returns records and a reply. The caller proposes the records to the quorum and
//! sends the reply once they are committed. The controller applies them to its own image immediately, so
//! requests are pipelined. If a proposal fails or leadership is lost, the caller discards the controller, and
//! the next one starts from the committed image. Broker sessions are not persisted: a new controller gives
//! each broker a full timeout.
//!
//! Invariants:
//! - The records of one request form one atomic batch.
//! - Decisions are deterministic given the image, the requests, the time and the seed.
//! - A rejected item changes at most a partition epoch.

mod access_keys;
mod acls;
mod adoption;
mod allowances;
mod alter_configs;
mod alter_partition;
pub mod balance;
mod capacity;
mod changes;
mod client_quotas;
mod config;
mod describe;
mod directories;
mod draft;
mod durability;
mod elect;
mod features;
mod full_disks;
mod group_configs;
mod heartbeat;
mod invariants;
pub mod membership;
mod metadata_progress;
mod migration;
mod mirrors;
mod move_away;
mod moves;
mod mutation_quota;
mod partition;
pub mod permit;
mod permits;
mod producer_ids;
mod reassign;
mod registration;
mod request;
pub mod restore;
mod scram;
mod sessions;
mod share_configs;
mod suspicion;
mod sweep;
#[cfg(test)]
mod tests;
mod tier;
mod topics;
mod unclean_recovery;
mod validate_configs;
mod voting;

pub use crate::permit::{AcquirePermit, PermitReply};
pub use acls::DeletedAcls;
pub use adoption::{Adoption, LogReport, ReportedLog};
pub use alter_configs::{AlterConfig, AlterOp, ReplaceConfigs};
pub use alter_partition::{AlteredPartitions, IsrChange};
pub use changes::Changes;
pub use config::ControllerConfig;
pub use describe::BrokerSession;
pub use directories::{AssignReplicas, AssignedReplicas};
pub use elect::ElectionType;
pub use features::{FeatureUpdate, UpgradeType};
pub use heartbeat::{BrokerHeartbeat, HeartbeatReply};
pub use mirrors::{MirrorCommand, PartitionEvent, PartitionReport, SyncedTopic};
pub use mutation_quota::MeteredClient;
pub use permits::MAX_PERMIT_MS;
pub use reassign::{ReassignmentTarget, reassignments};
pub use registration::RegisterBroker;
pub use request::{ControllerResult, Reply, Request};
pub use scram::ScramAlteration;
pub use tier::{ComparedTopic, RestoredTier, TierCommand, TopicToRestore};
pub(crate) use topics::brokers as placement_brokers;
pub use topics::{
    Assignment, CreateTopic, CreatedTopic, DeleteTopicResult, NewPartitions, TopicRef, is_valid_topic_name,
};
pub use unclean_recovery::ReplicaLogInfo;

use crate::permit::Deadlines;
use draft::Draft;
use mutation_quota::MutationQuota;
use ottla_metadata::{Image, Membership};
use ottla_types::random::SplitMix64;
use ottla_types::{LeaderEpoch, TopicIdPartition};
use sessions::{Sessions, Shutdown};
use std::collections::BTreeMap;

/// The pause between batches of automatic preferred leader elections.
const BALANCE_BATCH_INTERVAL_MS: u64 = 1_000;

/// The active controller during one Raft term.
#[derive(Debug)]
pub struct Controller {
    /// The committed metadata plus this controller's uncommitted records.
    image: Image,
    config: ControllerConfig,
    sessions: Sessions,
    random: SplitMix64,
    permit_deadlines: Deadlines,
    mutation_quota: MutationQuota,
    move_pace: moves::Pace,
    allowances: allowances::Allowances,
    migration: migration::Migration,
    /// When this controller took over, monotonic milliseconds.
    since_ms: u64,
    /// The time of the last [`observe_quorum`](Self::observe_quorum).
    quorum_observed_ms: u64,
    /// The time of the next automatic preferred leader election.
    balance_at_ms: Option<u64>,
    /// The earliest time of the next search for displaced partitions that can move back.
    repair_at_ms: u64,
    last_review: topics::replica_defaults::LastReview,
    /// Since when each partition in unclean recovery has had enough reports, monotonic milliseconds. An entry
    /// is valid only in its leader epoch.
    recoverable_since_ms: BTreeMap<TopicIdPartition, (LeaderEpoch, u64)>,
}

impl Controller {
    /// Activates a controller. `image` must include every entry of earlier terms.
    #[must_use]
    pub fn new(image: Image, now_ms: u64, config: ControllerConfig) -> Self {
        let mut sessions = Sessions::default();
        for broker in image.brokers().values() {
            sessions.begin(broker.id, broker.epoch, now_ms);
        }
        let mut random = SplitMix64::new(config.seed);
        // Skip the first value: it is the hash of the seed, which internal topic placement also uses.
        random.next_u64();
        let balance_at_ms = config.balance_interval_ms.map(|interval| now_ms + interval);
        let permit_deadlines = Deadlines::default();
        let mut controller = Self {
            move_pace: moves::Pace::new(now_ms, &image),
            image,
            mutation_quota: MutationQuota::new(config.mutation_window, config.seed),
            config,
            sessions,
            random,
            permit_deadlines,
            allowances: allowances::Allowances::default(),
            migration: migration::Migration::default(),
            balance_at_ms,
            since_ms: now_ms,
            repair_at_ms: now_ms,
            last_review: topics::replica_defaults::LastReview::default(),
            quorum_observed_ms: now_ms,
            recoverable_since_ms: BTreeMap::new(),
        };
        controller.observe_permits(now_ms);
        controller.note_fenced_offsets();
        controller
    }

    /// The controller's image, including uncommitted records.
    #[must_use]
    pub const fn image(&self) -> &Image {
        &self.image
    }

    /// Reports the log offset at which the last result's records were proposed.
    pub fn appended(&mut self, offset: u64) {
        self.image.set_offset(offset);
        self.note_fenced_offsets();
        for session in self.sessions.values_mut() {
            if session.shutdown == Shutdown::Begun {
                session.shutdown = Shutdown::At(offset);
            }
        }
    }

    /// Adopts the committed image if it has caught up, so that the controller and the broker share its
    /// memory.
    pub fn committed(&mut self, image: &Image) {
        if image.offset() >= self.image.offset() {
            self.image = image.clone();
        }
    }

    /// Applies a committed change of the quorum's membership.
    pub fn membership_changed(&mut self, membership: Membership) {
        self.image.set_membership(membership);
    }

    /// Handles a request. The caller must propose the returned records or discard the controller.
    pub fn handle(&mut self, now_ms: u64, request: Request) -> ControllerResult {
        self.checked(|controller| {
            if controller.image.is_outdated() {
                return controller.migrate(now_ms, request);
            }
            let outcome = controller.dispatch(now_ms, request);
            controller.move_pace.observe(now_ms, &controller.image, !outcome.records.is_empty());
            controller.end_completed_permits(now_ms, outcome)
        })
    }

    fn dispatch(&mut self, now_ms: u64, request: Request) -> ControllerResult {
        match request {
            Request::RegisterBroker(request) => self.register_broker(now_ms, request),
            Request::UnregisterBroker { broker, only_if_unused } => {
                self.unregister_broker(broker, only_if_unused)
            }
            Request::BrokerHeartbeat(request) => self.heartbeat(now_ms, &request),
            Request::SuspectBroker { broker, epoch } => {
                self.suspect(now_ms, broker, epoch);
                ControllerResult::reply(Reply::Done)
            }
            Request::CreateTopics { topics, validate_only } => {
                self.create_topics(now_ms, topics, validate_only)
            }
            Request::DeleteTopics { topics } => self.delete_topics(topics),
            Request::CreatePartitions { topics, validate_only } => {
                self.create_partitions(topics, validate_only)
            }
            Request::IncrementalAlterConfigs { resources, validate_only, compared } => {
                self.incremental_alter_configs(resources, validate_only, &compared)
            }
            Request::AlterConfigs { resources, validate_only, compared } => {
                self.replace_configs(resources, validate_only, &compared)
            }
            Request::AlterClientQuotas { alterations, validate_only } => {
                self.alter_client_quotas(&alterations, validate_only)
            }
            Request::Metered { client, request } => self.handle_metered(now_ms, &client, *request),
            Request::AlterPartition { broker, epoch, topics } => {
                self.alter_partition(now_ms, broker, epoch, &topics)
            }
            Request::AssignReplicas(request) => self.assign_replicas(&request),
            Request::ElectLeaders { kind, partitions } => self.elect_leaders(kind, partitions),
            Request::Reassign { moves, allow_replication_factor_change } => {
                self.reassign(moves, allow_replication_factor_change)
            }
            Request::SubmitMovePlan(plan) => self.submit_move_plan(plan),
            Request::SubmitProposal { plan, expected } => self.submit_proposal(plan, &expected),
            Request::AlterMovePlan { name, action } => self.alter_move_plan(&name, action),
            Request::Mirror { name, at, command } => self.alter_mirror(&name, at, command),
            Request::Tier(command) => self.alter_tier(command),
            Request::DescribeMovePlans => self.describe_move_plans(),
            Request::UpdateFeatures { updates, validate_only } => {
                self.update_features(&updates, validate_only)
            }
            Request::AlterScramCredentials(alterations) => self.alter_scram_credentials(alterations),
            Request::SetAccessKey { user, secret } => self.set_access_key(user, secret),
            Request::CordonBroker { broker, cordoned } => self.cordon(broker, cordoned),
            Request::AskPermit(request) => self.acquire_permit(now_ms, &request),
            Request::PermitAll { duration_ms, reason } => self.permit_all(now_ms, duration_ms, &reason),
            Request::ReleasePermit { broker, epoch } => self.release_permit(now_ms, broker, epoch),
            Request::PreferVoter { broker, directory, preference } => {
                self.prefer_voter(broker, directory, preference)
            }
            Request::CreateAcls { acls } => self.create_acls(&acls),
            Request::DeleteAcls { filters } => self.delete_acls(&filters),
            Request::ReportLogs(report) => self.report_logs(&report),
            Request::DescribeSessions => self.describe_sessions(now_ms),
            Request::AllocateProducerIds { broker, epoch } => self.allocate_producer_ids(broker, epoch),
        }
    }

    /// Ends the permits whose holders have rejoined their last ISR through this request.
    fn end_completed_permits(&mut self, now_ms: u64, mut outcome: ControllerResult) -> ControllerResult {
        if !self.image.permits().is_empty() && !outcome.records.is_empty() {
            let mut draft = self.draft();
            self.end_permits(now_ms, &mut draft);
            self.image = draft.image;
            outcome.records.append(&mut draft.records);
            self.observe_permits(now_ms);
        }
        outcome
    }

    /// When [`tick`](Self::tick) should be called next, monotonic milliseconds.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<u64> {
        if self.image.is_outdated() {
            return None;
        }
        let unfenced = |id| self.image.broker(id).is_some_and(|broker| !broker.fenced);
        let sessions = self.sessions.iter().filter(|(id, _)| unfenced(*id));
        let sessions = sessions.map(|(_, session)| session.deadline_ms(&self.config));
        let timers = [
            self.permit_deadlines.poll_timeout(),
            self.balance_at_ms,
            self.move_pace.poll_timeout(),
            self.repair_timeout(),
        ];
        sessions.chain(timers.into_iter().flatten()).min()
    }

    /// Expires sessions and permits, advances move plans, and runs automatic preferred leader election.
    pub fn tick(&mut self, now_ms: u64) -> ControllerResult {
        if self.image.is_outdated() {
            return ControllerResult::reply(Reply::Done);
        }
        self.checked(|controller| controller.handle_timeouts(now_ms))
    }

    fn handle_timeouts(&mut self, now_ms: u64) -> ControllerResult {
        let mut draft = self.draft();
        self.fence_expired(now_ms, &mut draft);
        if let (Some(at), Some(interval)) = (self.balance_at_ms, self.config.balance_interval_ms)
            && now_ms >= at
        {
            let has_more = self.balance_leaders(&mut draft);
            self.balance_at_ms = Some(now_ms + if has_more { BALANCE_BATCH_INTERVAL_MS } else { interval });
        }
        self.move_pace.recover(now_ms, &mut draft);
        self.advance_plans(now_ms, &mut draft);
        self.repair_placement(now_ms, &mut draft);
        self.end_permits(now_ms, &mut draft);
        let outcome = self.finish(draft, Reply::Done);
        self.move_pace.observe(now_ms, &self.image, !outcome.records.is_empty());
        self.observe_permits(now_ms);
        outcome
    }

    fn draft(&self) -> Draft {
        Draft::new(self.image.clone(), self.full_disks())
    }

    /// Adopts the draft's image and returns its records.
    fn finish(&mut self, draft: Draft, reply: Reply) -> ControllerResult {
        self.image = draft.image;
        ControllerResult { records: draft.records, reply }
    }
}
