//! Persists the quorum's state, and retries while the disk is full.
//!
//! To its peers, a node that waits for space looks like one with a slow disk. This is safe because Raft sends
//! nothing that depends on a write until the write has been confirmed.

use super::{NodeError, Running};
use ottla_metadata::quorum::{Persist, StoredSnapshot};
use ottla_storage::MetadataLogError;
use ottla_types::fail_point;

impl Running {
    pub(super) fn persist(&mut self, persist: Persist) -> Result<(), NodeError> {
        match self.write(&persist) {
            Ok(()) => self.node.quorum.persisted(persist.number),
            Err(error) if error.is_transient() => {
                tracing::error!(%error, "cannot write the metadata log; this broker leaves the quorum until a retry succeeds");
                self.unwritten = Some(persist);
                self.node.quorum.stall();
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Retries the write that failed for lack of space, if there is one.
    pub(super) fn retry_persist(&mut self) -> Result<(), NodeError> {
        let Some(persist) = self.unwritten.take() else { return Ok(()) };
        match self.write(&persist) {
            Ok(()) => {
                tracing::info!("the metadata log is writable again");
                self.node.quorum.persisted(persist.number);
            }
            Err(error) if error.is_transient() => self.unwritten = Some(persist),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Saves a snapshot and compacts the log. Without space, the entries are kept until the next snapshot.
    pub(super) fn save_snapshot(
        &mut self,
        snapshot: &StoredSnapshot,
        compact_to: u64,
    ) -> Result<(), NodeError> {
        let now = self.node.clock.wall_ms();
        let log = &mut self.node.log;
        let saved = log.save_snapshot(snapshot.index, snapshot.term, &snapshot.bytes, now);
        match saved.and_then(|()| log.compact_to(compact_to, now)) {
            Err(error) if error.is_transient() => {
                tracing::warn!(%error, "cannot write a metadata snapshot; the log is kept instead")
            }
            done => done?,
        }
        Ok(())
    }

    /// Lets the next start notice if the metadata log loses entries that this process acts on.
    pub(super) fn record_applied(&mut self) -> Result<(), NodeError> {
        match self.node.log.record_applied(self.node.image.offset()) {
            Err(error) if !error.is_transient() => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn write(&mut self, persist: &Persist) -> Result<(), MetadataLogError> {
        let now = self.node.clock.wall_ms();
        let log = &mut self.node.log;
        fail_point!("vote-before-flush", log.sync()?);
        if let Some(snapshot) = &persist.snapshot {
            log.save_snapshot(snapshot.index, snapshot.term, &snapshot.bytes, now)?;
        }
        if let Some(first) = persist.entries.first() {
            if first.index < log.end_index() {
                log.truncate_from(first.index, now)?;
            }
            let entries: Vec<_> =
                persist.entries.iter().map(|entry| (entry.index, entry.term, entry.bytes.clone())).collect();
            log.append(&entries, now)?;
        }
        if let Some(state) = &persist.hard_state {
            log.save_hard_state(state, persist.must_sync)?;
        }
        fail_point!("vote-before-flush", return Ok(()));
        fail_point!("skip-metadata-sync", return Ok(()));
        if persist.must_sync && !persist.entries.is_empty() {
            log.sync()?;
        }
        Ok(())
    }
}
