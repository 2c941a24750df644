//! Broker sessions: in-memory state that each new controller rebuilds from heartbeats.

use super::ReplicaLogInfo;
use super::config::ControllerConfig;
use super::metadata_progress::MetadataProgress;
use super::suspicion::Suspicion;
use ottla_metadata::memory::Report;
use ottla_types::{BrokerEpoch, BrokerId, DirectoryId, TopicIdPartition};
use std::collections::BTreeMap;

/// A broker's liveness and last reported state. Times are monotonic.
#[derive(Debug, Clone)]
pub(super) struct Session {
    pub epoch: BrokerEpoch,
    pub last_contact_ms: u64,
    /// Silence does not end the session before this time, because the controller itself has stood still.
    pub excused_until_ms: Option<u64>,
    /// Present from the break of a connection until the next heartbeat.
    pub suspicion: Option<Suspicion>,
    /// Since when the broker has been ready to be unfenced, while the quorum's voters are still changing.
    pub joining_since_ms: Option<u64>,
    pub metadata: MetadataProgress,
    pub shutdown: Shutdown,
    /// The log directories that have failed since the broker started.
    pub offline_directories: Vec<DirectoryId>,
    /// When the broker first requested a permit for its own shutdown.
    pub stopping_since_ms: Option<u64>,
    pub software_version: String,
    pub full_directories: Vec<DirectoryId>,
    pub hung_directories: Vec<DirectoryId>,
    pub has_tls_problems: bool,
    pub memory: Option<Report>,
    /// False until this controller has had a heartbeat: the process may have died before the controller
    /// began.
    pub has_heartbeat: bool,
    /// The `min.insync.replicas` of its configuration file, once reported.
    pub static_min_insync_replicas: Option<usize>,
    /// The logs of its leaderless partitions, as of its last heartbeat.
    pub leaderless_logs: BTreeMap<TopicIdPartition, ReplicaLogInfo>,
}

/// The progress of a controlled shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shutdown {
    /// This controller has not begun one.
    None,
    /// The leader changes are decided, but their offset is not known yet.
    Begun,
    /// The leader changes are at this offset.
    At(u64),
}

/// The sessions of all registered brokers.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    by_broker: BTreeMap<BrokerId, Session>,
}

impl Sessions {
    /// Starts a session, replacing any earlier one of the broker.
    pub fn begin(&mut self, id: BrokerId, epoch: BrokerEpoch, now_ms: u64) {
        let session = Session {
            epoch,
            last_contact_ms: now_ms,
            excused_until_ms: None,
            suspicion: None,
            joining_since_ms: None,
            metadata: MetadataProgress::default(),
            shutdown: Shutdown::None,
            offline_directories: Vec::new(),
            stopping_since_ms: None,
            software_version: String::new(),
            full_directories: Vec::new(),
            hung_directories: Vec::new(),
            has_tls_problems: false,
            memory: None,
            has_heartbeat: false,
            static_min_insync_replicas: None,
            leaderless_logs: BTreeMap::new(),
        };
        self.by_broker.insert(id, session);
    }

    pub fn end(&mut self, id: BrokerId) {
        self.by_broker.remove(&id);
    }

    pub fn get(&self, id: BrokerId) -> Option<&Session> {
        self.by_broker.get(&id)
    }

    pub fn get_mut(&mut self, id: BrokerId) -> Option<&mut Session> {
        self.by_broker.get_mut(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (BrokerId, &Session)> {
        self.by_broker.iter().map(|(id, session)| (*id, session))
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Session> {
        self.by_broker.values_mut()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (BrokerId, &mut Session)> {
        self.by_broker.iter_mut().map(|(id, session)| (*id, session))
    }

    /// True if the broker has an unexpired session.
    pub fn is_valid(&self, id: BrokerId, now_ms: u64, config: &ControllerConfig) -> bool {
        self.by_broker.get(&id).is_some_and(|session| now_ms < session.deadline_ms(config))
    }
}

impl Session {
    /// When the session expires unless a heartbeat arrives.
    pub fn deadline_ms(&self, config: &ControllerConfig) -> u64 {
        let regular = self.last_contact_ms + config.session_timeout_ms;
        let silent = self.excused_until_ms.map_or(regular, |until_ms| until_ms.max(regular));
        self.suspicion.map_or(silent, |suspicion| suspicion.deadline_ms.min(silent))
    }

    pub fn touch(&mut self, now_ms: u64, metadata_offset: u64) {
        self.last_contact_ms = now_ms;
        self.excused_until_ms = None;
        self.has_heartbeat = true;
        self.suspicion = None;
        self.metadata.handle_heartbeat(metadata_offset);
    }
}
