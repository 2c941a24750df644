//! Fences the brokers that do not receive the metadata log, and would never learn what they lead.
//!
//! Heartbeats cannot show this. Raft pushes the log on other connections, and the offset in a heartbeat also stands
//! still while a broker creates thousands of replicas. The evidence is therefore the broker's progress in Raft.
//!
//! Invariant: a fenced broker is unfenced only after it has applied the record that fenced it.

use super::config::ControllerConfig;
use super::sweep;
use super::{Controller, ControllerResult, Reply};
use ottla_metadata::quorum::{Member, QuorumStatus};
use ottla_types::BrokerId;
use std::collections::BTreeMap;

/// A longer gap between two observations means that the controller stood still, which is no broker's fault.
const MAX_OBSERVATION_GAP_MS: u64 = 500;

/// How far a broker has followed the metadata log.
#[derive(Debug, Clone, Default)]
pub(super) struct MetadataProgress {
    /// The highest offset that a heartbeat has reported as applied.
    pub applied_offset: u64,
    /// An offset that includes the broker's fencing; `None` while it is unfenced.
    fenced_offset: Option<u64>,
    /// The index that Raft had replicated to the broker at the last observation.
    replicated_index: u64,
    /// For how long the broker has been seen without progress.
    stalled_ms: u64,
}

impl MetadataProgress {
    pub fn handle_heartbeat(&mut self, applied_offset: u64) {
        if applied_offset > self.applied_offset {
            self.applied_offset = applied_offset;
            self.stalled_ms = 0;
        }
    }

    /// `member` is `None` for a broker outside the quorum, to which nothing is sent.
    fn observe(&mut self, member: Option<&Member>, committed: u64, elapsed_ms: u64) {
        let before = self.replicated_index;
        self.replicated_index = member.map_or(0, |member| member.matched);
        let responds = member.is_some_and(|member| member.is_recently_active);
        let has_advanced = self.replicated_index > before;
        let is_current = responds && self.replicated_index >= committed;
        self.stalled_ms = if has_advanced || is_current { 0 } else { self.stalled_ms + elapsed_ms };
    }

    fn is_stalled(&self, config: &ControllerConfig) -> bool {
        ottla_types::fail_point!("lead-without-metadata", return false);
        self.stalled_ms >= config.session_timeout_ms
    }

    /// True if the broker receives the log, and knows of its fencing.
    pub fn is_caught_up(&self, config: &ControllerConfig) -> bool {
        !self.is_stalled(config) && self.fenced_offset.is_none_or(|offset| self.applied_offset >= offset)
    }
}

impl Controller {
    /// Fences the brokers to which Raft has delivered nothing for a session timeout. Call this at every tick at
    /// which the local log is writable.
    pub fn observe_quorum(&mut self, now_ms: u64, status: &QuorumStatus) -> ControllerResult {
        let elapsed_ms = now_ms.saturating_sub(self.quorum_observed_ms).min(MAX_OBSERVATION_GAP_MS);
        self.quorum_observed_ms = now_ms;
        let members: BTreeMap<_, _> = status.members.iter().map(|member| (member.node, member)).collect();
        let mut stalled = Vec::new();
        for (id, session) in self.sessions.iter_mut() {
            let Some(broker) = self.image.broker(id) else { continue };
            session.metadata.observe(members.get(&broker.node()).copied(), status.committed, elapsed_ms);
            // A broker with a full disk has handed over what others can lead. It must keep serving DeleteRecords
            // for the rest, which frees the space.
            let is_full = session.full_directories.contains(&broker.metadata_directory);
            if !broker.fenced && !is_full && session.metadata.is_stalled(&self.config) {
                stalled.push(id);
            }
        }
        if stalled.is_empty() {
            return ControllerResult::reply(Reply::Done);
        }
        self.checked(|controller| controller.fence_stalled(now_ms, &stalled))
    }

    fn fence_stalled(&mut self, now_ms: u64, stalled: &[BrokerId]) -> ControllerResult {
        let mut draft = self.draft();
        let fenced = self.mark_fenced(&mut draft, |id, _| stalled.contains(&id));
        sweep::remove_fenced(&mut draft, &self.config, &fenced);
        let outcome = self.finish(draft, Reply::Done);
        self.move_pace.observe(now_ms, &self.image, !outcome.records.is_empty());
        outcome
    }

    /// Notes the image's offset for the brokers that have been fenced since the last call.
    pub(super) fn note_fenced_offsets(&mut self) {
        for (id, session) in self.sessions.iter_mut() {
            if self.image.broker(id).is_some_and(|broker| broker.fenced) {
                session.metadata.fenced_offset.get_or_insert(self.image.offset());
            } else {
                session.metadata.fenced_offset = None;
            }
        }
    }
}
