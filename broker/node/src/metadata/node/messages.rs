//! Passes messages to Raft, and reacts to those that reveal a restored or superseded metadata log.
//!
//! Invariant: no message stops a broker that has a controller.

use super::{NodeError, Running};
use crate::metadata::QuorumLeader;
use crate::metadata::notes::{self, Notes};
use crate::network::LogLimit;
use ottla_metadata::Image;
use ottla_metadata::quorum::{Content, StepError};
use ottla_metadata::recovery::Generation;

/// Content that cannot be decoded must never reach the log, where it would stop this broker at every start.
fn is_metadata(content: Content) -> bool {
    match content {
        Content::Entry(data) => ottla_metadata::decode(data).is_ok(),
        Content::Snapshot(data) => Image::from_snapshot(data).is_ok(),
    }
}

impl Running {
    pub(super) fn step(&mut self, message: &[u8]) -> Result<(), NodeError> {
        static LIMIT: LogLimit = LogLimit::new();
        let quorum = &mut self.node.quorum;
        let lacked_entries = quorum.lacks_entries();
        match quorum.step_checked(message, is_metadata) {
            Err(error @ StepError::EntriesLost { .. }) => return Err(NodeError::EntriesLost(error)),
            Err(StepError::Superseded(generation)) if !quorum.has_leader() => {
                return self.follow_recovery(generation);
            }
            Err(StepError::Forked { is_leader: true, .. })
                if !quorum.is_log_confirmed() && !quorum.has_leader() =>
            {
                Notes::mark_forked(self.node.log.log_dir());
                return Err(NodeError::Forked);
            }
            Err(error @ StepError::Forked { .. }) if LIMIT.pass().is_some() => {
                tracing::error!(
                    "{error}, so its messages are ignored; see \"Volume snapshots\" or \"All controllers \
                     are lost\" in docs/troubleshoot/recovery.md"
                );
            }
            Err(error @ StepError::Unreadable) if LIMIT.pass().is_some() => {
                tracing::warn!(%error, "rejected an invalid metadata quorum message");
            }
            Err(error) => tracing::debug!(%error, "ignored a metadata quorum message"),
            Ok(()) if quorum.lacks_entries() && !lacked_entries => tracing::error!(
                "the metadata log has lost entries, as after a restore from an older copy; copying them from the controller"
            ),
            Ok(()) => {}
        }
        Ok(())
    }

    /// Sets the log aside and waits for that of the recovered cluster. A process that has used the old metadata
    /// exits instead, because it would take the topics that the new metadata lacks for deleted ones.
    pub(super) fn follow_recovery(&mut self, generation: Generation) -> Result<(), NodeError> {
        let node = &mut self.node;
        if generation <= node.quorum.generation() || node.quorum.summary().committed == 0 {
            return Ok(());
        }
        if node.quorum.is_log_confirmed() {
            return Err(NodeError::Superseded);
        }
        node.log = notes::start_over(node.log.log_dir(), node.clock.wall_ms())?;
        node.quorum = node.quorum.start_over(generation)?;
        node.image = Image::default();
        node.transport.update_addresses(&node.image);
        node.leader.send_replace(QuorumLeader::default());
        self.unwritten = None;
        Ok(())
    }
}
