//! Compares the records themselves where a log and its manifest overlap.
//!
//! Equal leader epochs are no proof after a cluster has gone back to old snapshots of its volumes: it then writes other
//! records at the same offsets and epochs. Those must be uploaded before they leave the disks.

use super::remote_log::RemoteLog;
use super::{Tier, blocking};
use ottla_bucket::TierError;
use ottla_bucket::manifest::{Entry, Manifest};
use ottla_bucket::reconcile::{self, LocalLog};
use ottla_records::{BatchHeader, RecordBatch};
use ottla_storage::cache_only;
use ottla_types::Offset;
use std::sync::Arc;

impl Tier {
    /// The offset up to which the manifest has the log's records. Usually, this compares a single batch.
    pub(super) async fn matching_end(
        &self,
        log: &Arc<RemoteLog>,
        manifest: &Manifest,
        local: &LocalLog,
    ) -> Result<Offset, TierError> {
        let mut end = reconcile::common_end(manifest, local);
        while end > local.local_start_offset.max(manifest.start_offset) {
            match self.differing_object(log, manifest, end - 1).await {
                Ok(Some(entry)) => end = entry.base_offset.max(local.local_start_offset),
                Ok(None) => break,
                Err(damage @ TierError::Damaged(_)) => {
                    self.confirm_damage(log, manifest, end - 1, &damage).await?;
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(end)
    }

    async fn differing_object(
        &self,
        log: &Arc<RemoteLog>,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<Option<Entry>, TierError> {
        let Some(entry) = self.pages(log).object_at(manifest, offset).await? else { return Ok(None) };
        let Some(own) = local_header(log.clone(), offset).await? else { return Ok(None) };
        let Some(stored) = log.folder.header_at(&entry, offset).await? else { return Ok(None) };
        // If the topic was once compacted, its replicas may have kept different records of a batch.
        let is_whole = |header: &BatchHeader| {
            i64::from(header.record_count) == header.next_offset() - header.base_offset
        };
        Ok((is_whole(&own) && is_whole(&stored) && own.crc != stored.crc).then_some(entry))
    }
}

/// The batch is verified, so that local damage cannot displace the copy in the bucket.
pub(super) async fn local_header(
    log: Arc<RemoteLog>,
    offset: Offset,
) -> Result<Option<BatchHeader>, TierError> {
    blocking(move || {
        let locate = || log.with_log(|_, local| local.read_records(offset, 1, true, Offset::MAX));
        let slice = cache_only::retry(locate)?.map_err(TierError::unavailable)?;
        if slice.is_empty() {
            return Ok(None);
        }
        let bytes = slice.read().map_err(TierError::unavailable)?;
        let Some(batch) = RecordBatch::new(&bytes.into()).ok().filter(|batch| batch.verify_crc().is_ok())
        else {
            slice.suspect(None);
            return Err(TierError::Unavailable(format!("the local log is damaged at offset {offset}")));
        };
        Ok((batch.header.base_offset <= offset).then_some(batch.header))
    })
    .await
}
