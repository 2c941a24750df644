//! Reports the controller's in-memory state of each broker.

use super::{Controller, ControllerResult, Reply};
use ottla_types::{BrokerEpoch, BrokerId, DirectoryId};
use std::collections::BTreeSet;

/// The state of a broker that is not part of the metadata log.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct BrokerSession {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
    /// The time since the broker last contacted the controller.
    pub silent_ms: u64,
    /// Empty until the broker has reported its version to this controller.
    pub software_version: String,
    /// The remaining lifetime of the broker's permit; 0 if it has none.
    pub permit_remaining_ms: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_full_directory: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_tls_problems: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub full_directories: Vec<DirectoryId>,
}

impl Controller {
    /// The log directories of all brokers that reject writes for lack of space.
    #[must_use]
    pub fn full_directories(&self) -> BTreeSet<DirectoryId> {
        self.sessions.iter().flat_map(|(_, session)| session.full_directories.iter().copied()).collect()
    }

    pub(super) fn describe_sessions(&self, now_ms: u64) -> ControllerResult {
        let permit_of = |id| self.image.permits().get(&id);
        let sessions = self.sessions.iter().map(|(id, session)| BrokerSession {
            broker: id,
            epoch: session.epoch,
            silent_ms: now_ms.saturating_sub(session.last_contact_ms),
            software_version: session.software_version.clone(),
            has_full_directory: !session.full_directories.is_empty(),
            has_tls_problems: session.has_tls_problems,
            full_directories: session.full_directories.clone(),
            permit_remaining_ms: permit_of(id)
                .map_or(0, |permit| self.permit_remaining_ms(now_ms, permit.epoch)),
        });
        ControllerResult::reply(Reply::Sessions(sessions.collect()))
    }
}
