//! Notices objects that exist, but that the bucket keeps refusing to return, as after a move to an archive class.

use super::remote_log::RemoteLog;
use super::{Failure, Tier};
use ottla_bucket::TierError;
use ottla_bucket::manifest::Manifest;
use ottla_types::Offset;

impl Tier {
    /// The check of the bucket reports an outage, and damage has its own report.
    pub(super) fn note_refusal(&self, log: &RemoteLog, offset: Offset, error: TierError) {
        if matches!(error, TierError::Unavailable(_)) && !self.has_failed_check() {
            let mut status = log.status.lock();
            let (_, failure) = status.refused.get_or_insert((offset, Failure::default()));
            failure.record(self.broker.clock.now_ms(), &Err(error));
        }
    }

    pub(super) async fn try_oldest_object(&self, log: &RemoteLog, manifest: &Manifest) {
        if let Err(error) = self.try_object(log, manifest, manifest.start_offset).await {
            self.note_refusal(log, manifest.start_offset, error);
        }
    }

    /// Forgets a refusal that has ended, or whose records were deleted.
    pub(super) async fn check_refusal(&self, log: &RemoteLog) {
        let Some(offset) = log.status.lock().refused.as_ref().map(|(offset, _)| *offset) else { return };
        let tried = async { self.try_object(log, &self.load_manifest(log).await?, offset).await };
        match tried.await {
            Err(error @ TierError::Unavailable(_)) => self.note_refusal(log, offset, error),
            _ => log.status.lock().refused = None,
        }
    }

    async fn try_object(
        &self,
        log: &RemoteLog,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<(), TierError> {
        let Some(object) = self.pages(log).object_at(manifest, offset).await? else { return Ok(()) };
        log.folder.footer(&object).await.map(drop)
    }
}
