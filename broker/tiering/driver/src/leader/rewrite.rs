//! Replaces the objects of a compacted log, and merges small ones. [`ottla_backup::rewrite`] decides when.

use super::Leader;
use crate::blocking;
use crate::fill::batches_at;
use crate::upload::Wanted;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use ottla_backup::rewrite::{Compacted, small_objects};
use ottla_bucket::TierError;
use ottla_bucket::manifest::{Author, Entry, Manifest};
use ottla_bucket::object::{Builder, Footer, NewObject};
use ottla_records::split;

const CONCURRENT_DOWNLOADS: usize = 8;

impl Leader<'_> {
    /// True if a part of the log cannot stand in for the objects with its offsets, because it may lack tombstones.
    pub(super) fn is_compacted_copy(&self) -> Result<bool, TierError> {
        let is_compacted = self.log.with_log(|_, local| local.compacted_end() > 0)?;
        Ok(is_compacted && self.tier.is_copy(self.log))
    }

    pub(super) fn is_rewrite_due(&self) -> Result<bool, TierError> {
        let manifest = self.manifest()?;
        let log = self.log.with_log(|_, local| Compacted {
            cleaned_offset: local.cleaned_offset(),
            uploaded_bytes: local
                .size_bytes()
                .saturating_sub(local.estimated_bytes_from(manifest.end_offset)),
        })?;
        let now = self.tier.broker.clock.wall_ms();
        Ok(log.calls_for_rewrite(&manifest, now, self.tier.settings.collection_interval_ms)
            && self.tier.is_copy(self.log))
    }

    /// Replaces all objects by those of the local log, unless a restore still needs records that the log has deleted.
    pub(super) async fn rewrite(&mut self) -> Result<(), TierError> {
        self.log.status.lock().is_rewriting = true;
        let rewritten = self.upload_whole_log().await;
        self.log.status.lock().is_rewriting = false;
        let Some(manifest) = rewritten? else { return Ok(()) };
        self.commit(manifest).await?;
        tracing::debug!(replica = %self.log.replica, "replaced the objects of a compacted log");
        self.collect_again();
        Ok(())
    }

    async fn upload_whole_log(&self) -> Result<Option<Manifest>, TierError> {
        let mut manifest = Manifest::clone(&*self.manifest()?);
        let offsets = manifest.start_offset..manifest.end_offset;
        let (start_offset, swaps, cleaned_offset) = self
            .log
            .with_log(|_, local| (local.local_start_offset(), local.swaps(), local.cleaned_offset()))?;
        if start_offset != offsets.start {
            return Ok(None);
        }
        manifest.restart_at(offsets.start);
        let wanted = Wanted { offsets: offsets.clone(), due_offset: offsets.end };
        let mut producers = None;
        while self.add_objects(&mut manifest, &wanted, &mut producers).await? {}
        // A pass that had begun before may have removed a tombstone whose key was already read.
        if manifest.end_offset != offsets.end || self.log.with_log(|_, local| local.swaps())? != swaps {
            self.collect_again();
            return Ok(None);
        }
        manifest.damaged_offsets.clear();
        manifest.compacted_offset = cleaned_offset;
        manifest.compacted_at = self.tier.broker.clock.wall_ms();
        // The collection is then due, and deletes the former objects.
        manifest.collected_at = 0;
        Ok(Some(manifest))
    }

    /// Replaces the last small objects by one. It is made from them, because the log may have lost or compacted them.
    pub(super) async fn merge(&mut self) -> Result<(), TierError> {
        let mut manifest = Manifest::clone(&*self.manifest()?);
        let Some(run) = small_objects(&manifest, self.tier.settings.object_bytes) else { return Ok(()) };
        let run = run.to_vec();
        let memory = self.tier.uploads.clone().acquire_owned().await.map_err(TierError::unavailable)?;
        let downloads: Vec<_> = run.iter().map(|entry| self.log.folder.read_whole(entry)).collect();
        let (parts, author) = (run.clone(), manifest.author);
        let merged = match stream::iter(downloads).buffered(CONCURRENT_DOWNLOADS).try_collect().await {
            // The collection finds out more, and repairs it.
            Err(TierError::Damaged(_)) => {
                self.log.status.lock().is_in_doubt = true;
                None
            }
            contents => {
                let contents = contents?;
                blocking(move || concatenate(&parts, contents, author)).await?
            }
        };
        let kept = manifest.entries.len() - run.len();
        let Some(merged) = merged else {
            manifest.entries[kept..].iter_mut().for_each(|entry| entry.is_merged = true);
            return self.commit(manifest).await;
        };
        manifest.entries.splice(kept.., [merged.entry]);
        self.tier.clone().transfer(self.log.clone(), merged, memory).await?;
        self.commit(manifest).await?;
        let names = run.iter().map(|entry| self.log.folder.object(entry)).collect();
        if self.tier.is_cleanup_paused() { Ok(()) } else { self.tier.delete_as_owner(names).await }
    }
}

/// Returns `None` if one object cannot stand for the `run`, as after a truncation within its last one.
fn concatenate(
    run: &[Entry],
    contents: Vec<(Bytes, Footer)>,
    author: Author,
) -> Result<Option<NewObject>, TierError> {
    let mut builder = Builder::new(run[0].base_offset);
    let (mut aborted, mut last) = (Vec::new(), Footer::default());
    for (entry, (batches, mut footer)) in run.iter().zip(contents) {
        let batches = batches_at(&batches, entry.base_offset..entry.end_offset)?;
        for batch in split(batches.clone()).flatten() {
            if !builder.is_continued_by(&batch.header) {
                return Ok(None);
            }
            builder.add_header(&batch.header);
        }
        builder.add_bytes(batches);
        aborted.extend(footer.aborted.drain(..).filter(|it| it.first_offset < entry.end_offset));
        last = footer;
    }
    if last.end_offset != run[run.len() - 1].end_offset {
        return Ok(None);
    }
    aborted.sort_unstable_by_key(|it| (it.first_offset, it.producer_id));
    aborted.dedup();
    let retained_since = run.iter().map(|entry| entry.retained_since).fold(-1, i64::max);
    let mut merged = builder.finish(rand::random(), author, aborted, last.producers, retained_since);
    merged.entry = Entry { retained_since, is_merged: true, ..merged.entry };
    Ok(Some(merged))
}
