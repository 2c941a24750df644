//! Downloads records into the log of a replica that is about to lead.

use super::remote_log::RemoteLog;
use super::{Tier, UPLOADS, blocking};
use bytes::Bytes;
use futures::{StreamExt, stream};
use ottla_bucket::TierError;
use ottla_bucket::manifest::{Entry, Manifest};
use ottla_metadata::record::FolderKind;
use ottla_records::split;
use ottla_replication::replicas::Role;
use ottla_replication::replicas::remote::Stamp;
use ottla_types::backup::Cut;
use ottla_types::{Offset, TimestampMs, topic_key};
use std::ops::Range;
use std::sync::Arc;

const CONCURRENT_DOWNLOADS: usize = 8;
const DAMAGE_ADVICE: &str = "the partition serves once that object is put back, or without its records if the \
                             topic has unclean.leader.election.enable=true";

impl Tier {
    /// True if the replicas have all of the topic's records on their disks.
    pub(super) fn is_copy(&self, log: &RemoteLog) -> bool {
        let image = self.broker.metadata.image();
        image.folder_of(log.replica.id.topic_id).is_some_and(|folder| folder.kind() == FolderKind::Copy)
    }

    /// True if the owner of a copy prefers a partition that lacks the records of damaged objects to one that waits.
    pub(super) fn skips_damage(&self, log: &RemoteLog) -> bool {
        let (config, key) = (&self.broker.config, topic_key!("unclean.leader.election.enable"));
        self.is_copy(log)
            && self.broker.metadata.image().topic_config(
                &log.replica.topic,
                key,
                config.node_id,
                &config.static_settings,
            )
    }

    /// Lets `manifest` end with an intact object, since a log cannot end with a gap.
    pub(super) async fn drop_damaged_end(
        &self,
        log: &RemoteLog,
        manifest: &mut Manifest,
    ) -> Result<(), TierError> {
        while let Some(last) = self.pages(log).object_at(manifest, manifest.end_offset - 1).await? {
            match log.folder.download(&last).finish().await {
                Err(damage @ TierError::Damaged(_)) => log.note_damage(last.base_offset, &damage),
                checked => return checked.map(drop),
            }
            let start_offset = manifest.start_offset;
            manifest.narrow_to(start_offset..last.base_offset.max(start_offset), self.pages(log)).await?;
        }
        Ok(())
    }

    /// The moment to which the partition was restored, if `manifest` is still that of the source.
    pub(super) fn cut_of(&self, log: &RemoteLog, manifest: &Manifest) -> Option<Cut> {
        let image = self.broker.metadata.image();
        let folder = image.folder_of(log.replica.id.topic_id)?;
        let cut = folder.cuts.get(log.replica.id.partition as usize)?;
        (manifest.author.leader_epoch < folder.restored_epoch).then(|| cut.clone())
    }

    /// Appends the records of `manifest` from `offset` on to the emptied log. Returns the remote log under the
    /// replica's stamp, which changes if the log starts within a batch.
    pub(super) async fn fill(
        &self,
        mut log: Arc<RemoteLog>,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<Arc<RemoteLog>, TierError> {
        let mut objects = Vec::new();
        let note = |entry: &Entry| {
            let is_needed = entry.end_offset > offset;
            objects.extend((is_needed && entry.level == 0).then_some(*entry));
            is_needed && entry.level > 0
        };
        log.status.lock().is_filling = true;
        self.pages(&log).find(manifest, note).await?;
        let folder = log.folder.clone();
        let max_bytes = UPLOADS as u64 * self.settings.object_bytes;
        // The downloads get their memory in order, so a later one never keeps an earlier one waiting.
        let download = |entry: Entry| {
            let folder = folder.clone();
            async move {
                let memory = self.fill_memory.acquire_many(entry.data_bytes.min(max_bytes) as u32).await;
                (entry, folder.read_whole(&entry).await, memory)
            }
        };
        let mut downloads = stream::iter(objects).map(download).buffered(CONCURRENT_DOWNLOADS).boxed();
        while let Some((entry, downloaded, _memory)) = downloads.next().await {
            let batches = match downloaded {
                Err(damage @ TierError::Damaged(_)) if self.skips_damage(&log) => {
                    log.note_damage(entry.base_offset, &damage);
                    continue;
                }
                Err(TierError::Damaged(defect)) if self.is_copy(&log) => {
                    return Err(TierError::Damaged(format!("{defect}; {DAMAGE_ADVICE}")));
                }
                downloaded => downloaded?.0,
            };
            let (filled, now, end_offset) = (log.clone(), self.broker.clock.wall_ms(), manifest.end_offset);
            let stamp = blocking(move || {
                let batches = batches_at(&batches, offset.max(entry.base_offset)..entry.end_offset)?;
                append(&filled, &entry, batches, end_offset, now)
            });
            log = self.log_of(&log.replica, stamp.await?);
            log.status.lock().is_filling = true;
        }
        Ok(log)
    }
}

/// The batches of an object that overlap `offsets`.
pub(super) fn batches_at(batches: &Bytes, offsets: Range<Offset>) -> Result<Bytes, TierError> {
    let mut positions = 0..0;
    for batch in split(batches.clone()) {
        let header = batch.map_err(|error| TierError::Damaged(error.to_string()))?.header;
        if header.base_offset >= offsets.end {
            break;
        }
        positions.end += header.total_bytes();
        if header.next_offset() <= offsets.start {
            positions.start = positions.end;
        }
    }
    Ok(batches.slice(positions))
}

fn append(
    log: &RemoteLog,
    object: &Entry,
    batches: Bytes,
    manifest_end: Offset,
    now: TimestampMs,
) -> Result<Stamp, TierError> {
    let mut state = log.lock()?;
    if !state.tier.must_resume {
        return Err(TierError::Fenced);
    }
    let mut local = state.log().map_err(TierError::unavailable)?;
    if local.config().compact {
        // The objects may lack tombstones whose keys another replica still has.
        local.set_purged_offset(manifest_end).map_err(TierError::unavailable)?;
    }
    if object.retained_since > object.max_timestamp && local.config().delete {
        local.record_arrival(object.retained_since).map_err(TierError::unavailable)?;
    }
    local.append_as_follower(batches, now).map_err(TierError::unavailable)?;
    let (end_offset, stamp) = (local.log_end_offset(), state.stamp(&local));
    drop(local);
    if let Role::Follower { high_watermark, .. } = &mut state.role {
        *high_watermark = end_offset;
    }
    stamp.ok_or(TierError::Fenced)
}
