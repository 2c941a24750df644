//! Broker registration, unregistration and cordoning (Kafka's `ClusterControlManager`).

use super::heartbeat::empty_change;
use super::sweep::{self, RemovalCause};
use super::{Controller, ControllerResult, Draft, Reply};
use ottla_metadata::record::{self, Endpoint, FeatureRange, directory_bytes, uuid_bytes};
use ottla_metadata::{BrokerImage, LOST_DIRECTORY, feature};
use ottla_types::{ApiError, BrokerEpoch, BrokerId, DirectoryId, ErrorCode, TopicIdPartition, Uuid};

/// A running broker contacts a new controller within this time.
const FIRST_HEARTBEAT_MS: u64 = 2_000;

/// A broker's request to join the cluster. [`BrokerImage`] documents the shared fields.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct RegisterBroker {
    pub broker_id: BrokerId,
    pub cluster_id: String,
    pub incarnation_id: Uuid,
    pub endpoints: Vec<Endpoint>,
    pub features: Vec<FeatureRange>,
    pub rack: Option<String>,
    pub directories: Vec<DirectoryId>,
    pub metadata_directory: DirectoryId,
    /// The previous broker epoch if no acknowledged write can have been lost, otherwise [`BrokerEpoch::NONE`]
    /// (KIP-966).
    pub previous_epoch: BrokerEpoch,
    /// According to the disks, the process with `previous_epoch` ended without closing its logs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_killed: bool,
    pub cordoned: bool,
    #[serde(default)]
    pub software_version: String,
}

impl Controller {
    /// Registers a broker. A new incarnation starts fenced.
    pub(super) fn register_broker(&mut self, now_ms: u64, request: RegisterBroker) -> ControllerResult {
        if let Err(error) = self.check_registration(now_ms, &request) {
            return ControllerResult::reply(Reply::RegisterBroker(Err(error)));
        }
        let id = request.broker_id;
        let known = self.image.broker(id).cloned();
        let mut draft = self.draft();
        let same_process = known.as_ref().filter(|known| known.incarnation_id == request.incarnation_id);
        let epoch = same_process.map_or_else(|| self.next_broker_epoch(), |known| known.epoch);
        draft.push(record::RegisterBroker {
            broker_id: id.0,
            broker_epoch: epoch.0,
            incarnation_id: uuid_bytes(request.incarnation_id),
            endpoints: request.endpoints,
            features: request.features,
            rack: request.rack.filter(|rack| !rack.is_empty()),
            fenced: same_process.is_none_or(|known| known.fenced),
            in_controlled_shutdown: same_process.is_some_and(|known| known.in_controlled_shutdown),
            directories: directory_bytes(&request.directories),
            metadata_directory: uuid_bytes(request.metadata_directory.0),
            cordoned: request.cordoned || known.as_ref().is_some_and(|known| known.cordoned),
        });
        if self.image.applies_default_min_isr() != draft.image.applies_default_min_isr() {
            // This must precede the first partition that the node leads with another minimum.
            self.adjust_default_min_isrs(&mut draft);
        }
        if same_process.is_none() {
            // A directory that had failed may have lost writes, and so may a broker whose history was
            // unregistered.
            let was_clean = known.as_ref().is_some_and(|known| {
                // A disk that has no trace of a completed controlled shutdown may be from an earlier moment.
                let misses_shutdown = request.was_killed && known.in_controlled_shutdown && known.fenced;
                request.previous_epoch == known.epoch
                    && !misses_shutdown
                    && request.directories.iter().all(|directory| known.is_online(*directory))
            });
            let cause = match (was_clean, request.was_killed) {
                (true, false) => RemovalCause::Unavailable,
                (true, true) => RemovalCause::Killed,
                (false, _) => RemovalCause::UncleanShutdown,
            };
            self.end_previous_incarnation(&mut draft, id, known.as_deref(), cause);
            if known.is_some_and(|known| !known.fenced) {
                // No controller noticed this broker's failure, so the silent ones may have failed with it.
                self.suspect_silent(now_ms);
            }
        }
        self.sessions.begin(id, epoch, now_ms);
        if let Some(session) = self.sessions.get_mut(id) {
            session.software_version = request.software_version;
        }
        self.finish(draft, Reply::RegisterBroker(Ok(epoch)))
    }

    /// Takes a restarted broker out of the ISRs and, after an unclean shutdown, out of the ELRs.
    fn end_previous_incarnation(
        &self,
        draft: &mut Draft,
        id: BrokerId,
        previous: Option<&BrokerImage>,
        cause: RemovalCause,
    ) {
        // A machine that rebooted before any controller noticed points to an outage of the whole cluster.
        // Brokers that have not contacted this controller must not inherit its partitions; a heartbeat
        // unfences the live ones.
        let suspects_outage =
            cause == RemovalCause::UncleanShutdown && previous.is_some_and(|previous| !previous.fenced);
        let absent = self.mark_fenced(draft, |_, session| suspects_outage && !session.has_heartbeat);
        if let Some(previous) = previous {
            lose_unplaced_replicas(draft, self, previous);
        }
        sweep::remove_from_isrs(draft, &self.config, id, cause);
        for other in absent {
            sweep::remove_from_isrs(draft, &self.config, other, RemovalCause::Unavailable);
        }
    }

    fn check_registration(&self, now_ms: u64, request: &RegisterBroker) -> Result<(), ApiError> {
        let id = request.broker_id;
        if id.is_none() {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!("A broker cannot have the id {id}."),
            ));
        }
        if request.cluster_id != self.image.cluster_id() {
            let (ours, theirs) = (self.image.cluster_id(), &request.cluster_id);
            let message = format!("Expected cluster ID {ours}, but got cluster ID {theirs}");
            return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
        }
        if self.image.broker(id).is_some_and(|known| self.is_duplicate(now_ms, known, request)) {
            let message = "Another broker is registered with that broker id. If the broker was recently \
                restarted this should self-resolve once the heartbeat manager expires the broker's session.";
            return Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, message));
        }
        let replicas = self.image.replica_count(id);
        if replicas > 0 && request.features.iter().any(|range| range.name == feature::CONTROLLER_ONLY) {
            let message = format!(
                "Node {id} holds {replicas} replicas, so it cannot have process.roles=controller. Start it as a \
                 broker, and run `ottla cluster drain {id}` first. In its new role, it votes only after \
                 `ottla cluster uncordon {id}`."
            );
            return Err(ApiError::new(ErrorCode::InvalidRegistration, message));
        }
        self.check_features(&request.features)?;
        self.check_bucket_of_broker(&request.features)?;
        self.check_directories(request)
    }

    /// True if `request` is from another process than `known`, which may still be running.
    fn is_duplicate(&self, now_ms: u64, known: &BrokerImage, request: &RegisterBroker) -> bool {
        let may_be_alive = known.incarnation_id != request.incarnation_id
            && !known.fenced
            && self.sessions.is_valid(known.id, now_ms, &self.config);
        if !may_be_alive {
            return false;
        }
        if known.metadata_directory != request.metadata_directory || request.metadata_directory.is_zero() {
            return true;
        }
        // Only the process that holds the lock of the original directory, or a copy that was made after a clean
        // shutdown, can present the previous epoch.
        if request.previous_epoch == known.epoch {
            return false;
        }
        // A copy of a running broker's directory looks like the directory itself after a reboot.
        self.sessions.get(known.id).is_some_and(|session| session.has_heartbeat)
            || (known.endpoints != request.endpoints && now_ms < self.since_ms + FIRST_HEARTBEAT_MS)
    }

    fn check_features(&self, offered: &[FeatureRange]) -> Result<(), ApiError> {
        for (name, &level) in self.image.features() {
            let range = offered.iter().find(|range| range.name == **name);
            let (min, max) = range.map_or((0, 0), |range| (range.min, range.max));
            if level < min || level > max {
                let message = format!(
                    "Unable to register because the broker does not support finalized version {level} of {name}. \
                     The broker wants a version between {min} and {max}, inclusive."
                );
                return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
            }
        }
        Ok(())
    }

    fn check_directories(&self, request: &RegisterBroker) -> Result<(), ApiError> {
        let others = self.image.brokers().values().filter(|other| other.id != request.broker_id);
        let mut taken = others.flat_map(|other| other.directories.iter().map(move |dir| (other.id, *dir)));
        let reserved = |directory: &DirectoryId| directory.is_zero() || *directory == LOST_DIRECTORY;
        if let Some(directory) = request.directories.iter().find(|directory| reserved(directory)) {
            let message = format!("{directory} is reserved and cannot be the ID of a directory.");
            return Err(ApiError::new(ErrorCode::InvalidRegistration, message));
        }
        if let Some((other, directory)) = taken.find(|(_, dir)| request.directories.contains(dir)) {
            let message = format!(
                "Broker {} registers directory {directory}, which belongs to broker {other}.",
                request.broker_id
            );
            return Err(ApiError::new(ErrorCode::InvalidRegistration, message));
        }
        Ok(())
    }

    /// Unregisters a broker. With `only_if_unused`, fails if it is running, hosts replicas or is a voter.
    pub(super) fn unregister_broker(&mut self, id: BrokerId, only_if_unused: bool) -> ControllerResult {
        let Some(known) = self.image.broker(id).cloned() else {
            let message = format!("Broker ID {id} is not currently registered");
            let error = ApiError::new(ErrorCode::BrokerIdNotRegistered, message);
            return ControllerResult::reply(Reply::UnregisterBroker(Err(error)));
        };
        if let Some(reason) = only_if_unused.then(|| self.in_use_reason(&known)).flatten() {
            let error = ApiError::new(ErrorCode::InvalidRequest, format!("Broker {id} {reason}"));
            return ControllerResult::reply(Reply::UnregisterBroker(Err(error)));
        }
        let mut draft = self.draft();
        draft.push(record::UnregisterBroker { broker_id: id.0, broker_epoch: known.epoch.0 });
        sweep::remove_from_isrs(&mut draft, &self.config, id, RemovalCause::Unavailable);
        if let Some(permit) = draft.image.permits().get(&id).cloned() {
            draft.push(record::EndPermit {
                broker_id: id.0,
                permit_epoch: permit.epoch,
                cause: record::PermitEndCause::Unregistered as i32,
            });
        }
        self.sessions.end(id);
        self.finish(draft, Reply::UnregisterBroker(Ok(())))
    }

    /// Explains why the broker is still in use, if it is.
    fn in_use_reason(&self, broker: &BrokerImage) -> Option<String> {
        let replicas = self.image.replica_count(broker.id);
        if replicas > 0 {
            return Some(format!("holds {replicas} replicas: move them away first (ottla cluster drain)."));
        }
        if self.image.membership().voters.contains(&broker.node()) {
            return Some("votes in the metadata quorum: cordon it, and another takes its place.".to_owned());
        }
        (!broker.fenced).then(|| "still runs: stop it first, or it registers again.".to_owned())
    }

    /// Excludes a broker from replica placement, or readmits it.
    pub(super) fn cordon(&mut self, id: BrokerId, cordoned: bool) -> ControllerResult {
        let Some(known) = self.image.broker(id).cloned() else {
            let message = format!("Broker ID {id} is not currently registered");
            let error = ApiError::new(ErrorCode::BrokerIdNotRegistered, message);
            return ControllerResult::reply(Reply::CordonBroker(Err(error)));
        };
        let mut draft = self.draft();
        if known.cordoned != cordoned {
            draft.push(record::BrokerChange { cordoned: Some(cordoned), ..empty_change(&known) });
        }
        self.finish(draft, Reply::CordonBroker(Ok(())))
    }

    /// The offset that the registration record will have, raised above all earlier epochs if necessary.
    fn next_broker_epoch(&self) -> BrokerEpoch {
        let next_offset = i64::try_from(self.image.offset() + 1).unwrap_or(i64::MAX);
        BrokerEpoch(next_offset.max(self.image.last_broker_epoch().0 + 1))
    }
}

/// If the broker has lost a directory, marks its replicas without a known directory as lost: they may have
/// been in it.
fn lose_unplaced_replicas(draft: &mut Draft, controller: &Controller, before: &BrokerImage) {
    let Some(now) = draft.image.broker(before.id).cloned() else { return };
    if before.directories.iter().all(|directory| now.is_online(*directory)) {
        return;
    }
    let partitions: Vec<TopicIdPartition> = draft.image.partitions_of(before.id).collect();
    let mut policies = sweep::TopicPolicyCache::default();
    for key in partitions {
        let Some(partition) = draft.image.partition(key) else { continue };
        if partition.directory(before.id).is_zero() {
            let policy = policies.get(&controller.config, &draft.image, key.topic_id);
            let mut update = sweep::update(draft, partition, key, policy);
            update.lost = Some(before.id);
            let change = update.build();
            sweep::apply(draft, key, change);
        }
    }
}
