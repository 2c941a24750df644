//! Continues a log from the bucket: that of a new follower, and that of a leader after an unclean election or a restore.

use super::cache::CachedObject;
use super::remote_log::RemoteLog;
use super::{Tier, blocking};
use ottla_bucket::TierError;
use ottla_bucket::manifest::Manifest;
use ottla_bucket::reconcile::LocalLog;
use ottla_controller::TierCommand;
use ottla_records::control::{Marker, MarkerOptions, marker_batch};
use ottla_records::split;
use ottla_replication::replicas::Role;
use ottla_replication::replicas::read::CachePriority;
use ottla_replication::replicas::remote::Rebuild;
use ottla_storage::producer_state::ProducerStates;
use ottla_storage::{Log, RemoteBase, StagedStray, sync_through};
use ottla_types::backup::Cut;
use ottla_types::{LeaderEpoch, Offset, TimestampMs};
use std::io;
use std::sync::Arc;

const REPLAY_STEP_BYTES: u64 = 256 << 10;

impl Tier {
    /// The producer state at the end of a batch. After damage it is empty, as if the producers had expired, because
    /// neither uploads nor new replicas may depend on an object that is lost.
    pub(super) async fn producers_at(
        &self,
        log: &Arc<RemoteLog>,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<ProducerStates, TierError> {
        match self.replay_producers(log, manifest, offset).await {
            Err(damage @ TierError::Damaged(_)) => {
                self.confirm_damage(log, manifest, offset - 1, &damage).await?;
                Ok(ProducerStates::default())
            }
            replayed => replayed,
        }
    }

    async fn replay_producers(
        &self,
        log: &Arc<RemoteLog>,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<ProducerStates, TierError> {
        // An object has the state at its end, which is too late if the offset or a truncation lies within it.
        let mut partial = Vec::new();
        let mut known_offset = offset;
        let mut states = ProducerStates::default();
        while let Some(entry) = self.pages(log).object_at(manifest, known_offset - 1).await? {
            let footer = log.folder.footer(&entry).await?;
            if footer.end_offset == known_offset {
                states = ProducerStates::decode(&footer.producers)
                    .map_err(|error| entry.explain(TierError::Damaged(error.to_string())))?;
                break;
            }
            partial.push((entry, entry.base_offset..known_offset));
            known_offset = entry.base_offset;
        }
        let writable_epoch = log.with_log(|_, local| local.writable_epoch())?;
        for (entry, mut offsets) in partial.into_iter().rev() {
            let object = self.cache.load(log, entry, CachePriority::Normal).await?;
            let replay = move |object: &CachedObject| {
                let open = object.open()?;
                while let Some(slice) = open.slice(offsets.clone(), REPLAY_STEP_BYTES)? {
                    for batch in split(slice.read().map_err(io::Error::other)?.into()) {
                        states.replay(&batch.map_err(io::Error::other)?, writable_epoch);
                    }
                    offsets.start = slice.next_offset;
                }
                Ok(states)
            };
            states = self.with_file(log, object, replay).await?;
        }
        Ok(states)
    }

    async fn base_at(
        &self,
        log: &Arc<RemoteLog>,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<RemoteBase, TierError> {
        Ok(RemoteBase {
            tier_id: log.stamp.tier_id,
            log_start_offset: manifest.start_offset.min(offset),
            local_start_offset: offset,
            epochs: if offset <= manifest.end_offset { manifest.history().epochs } else { Vec::new() },
            producers: self.producers_at(log, manifest, offset).await?,
        })
    }

    /// Prepares the restart of a follower's log, which its fetcher then performs.
    pub(super) async fn prepare_follower(&self, log: &Arc<RemoteLog>) -> Result<(), TierError> {
        let Some(&Rebuild::Wanted { offset, log_start_offset }) = log.lock()?.tier.rebuild.as_deref() else {
            return Ok(());
        };
        let manifest = self.load_manifest(log).await?;
        let base = self.base_at(log, &manifest, offset).await?;
        let own = log.with_log(|_, local| local.local_start_offset()..local.log_end_offset())?;
        let stray = if self.has_last_copies(log, own.start.max(log_start_offset)..own.end).await? {
            let log = log.clone();
            Some(blocking(move || stage_stray(&log, own.start)).await?)
        } else {
            None
        };
        let mut state = log.lock()?;
        let is_unchanged = state.log().is_ok_and(|local| local.log_end_offset() == own.end);
        if let Some(rebuild) = state.tier.rebuild.as_mut().filter(|_| is_unchanged) {
            **rebuild = Rebuild::Ready(base, stray);
        }
        Ok(())
    }

    /// Continues at the end of the bucket if that is ahead of the log, and then lets the replica lead.
    pub(super) async fn resume(&self, mut log: Arc<RemoteLog>) -> Result<(), TierError> {
        let mut manifest = self.load_manifest(&log).await?;
        let cut = self.cut_of(&log, &manifest);
        if let Some(cut) = &cut {
            manifest.narrow_to(cut.start_offset..cut.end_offset, self.pages(&log)).await?;
        }
        let local = log.local()?;
        if self.skips_damage(&log) && manifest.history().is_ahead_of(&local.history) {
            self.drop_damaged_end(&log, &mut manifest).await?;
        }
        // An earlier attempt may have crashed before the log had its epochs and producers.
        let is_unfinished = local.local_start_offset == manifest.end_offset
            && local.history.end_offset == manifest.end_offset
            && local.start_offset < manifest.end_offset;
        // The end of such a manifest is an offset of another history.
        let is_unrelated =
            manifest.entries.is_empty() && self.broker.metadata.image().is_rival_owner(manifest.author.owner);
        if manifest.history().is_ahead_of(&local.history) && !is_unrelated || is_unfinished {
            // The log needs all records of a copy, and those whose transactions the restore decides.
            let first_local = match &cut {
                _ if self.is_copy(&log) => manifest.start_offset,
                Some(cut) => cut.stable_offset().clamp(manifest.start_offset, manifest.end_offset),
                None => manifest.end_offset,
            };
            log = self.restart_at(&log, &manifest, &local, first_local).await?;
            log = self.fill(log, &manifest, first_local).await?;
        }
        // The claim fails if a deposed leader has uploaded more in the meantime. All of this is then repeated.
        match self.open(&log, manifest.clone(), self.rights().owner()).await {
            // The local records are later than all in the bucket. The leader reports the gap between them.
            Err(TierError::Damaged(_)) if log.with_log(|_, local| local.has_remote_records())? => {}
            // The replica can lead without uploading, and reports that too.
            Err(TierError::Diverged(_)) => {}
            opened => *log.writer.lock().await = opened?,
        }
        self.end_transactions(&log, &manifest, cut).await?;
        self.begin_to_lead(&log).await
    }

    /// A copy has its own records, so its partition is not worse off than one without a backup. If the bucket turns out
    /// to have more, the leader reports that and leaves them there.
    pub(super) async fn resume_alone(&self, log: &Arc<RemoteLog>) -> Result<(), TierError> {
        tracing::warn!(replica = %log.replica, "leading without a look at the backup, because the bucket is absent");
        self.begin_to_lead(log).await
    }

    async fn begin_to_lead(&self, log: &Arc<RemoteLog>) -> Result<(), TierError> {
        let handle = log.lock()?.log.clone().map_err(TierError::unavailable)?;
        let end_offset = log.with_log(|_, local| local.log_end_offset())?;
        blocking(move || sync_through(&handle, end_offset).map_err(TierError::unavailable)).await?;
        self.submit(TierCommand::Resumed { id: log.replica.id, leader_epoch: log.stamp.leader_epoch }).await
    }

    /// Empties the log, which then continues at `offset` of the manifest. Returns the remote log under the replica's new
    /// stamp.
    async fn restart_at(
        &self,
        log: &Arc<RemoteLog>,
        manifest: &Manifest,
        local: &LocalLog,
        offset: Offset,
    ) -> Result<Arc<RemoteLog>, TierError> {
        let mut base = self.base_at(log, manifest, offset).await?;
        let common_end = self.matching_end(log, manifest, local).await?;
        if local.is_attached && local.start_offset <= common_end {
            // The manifest may not have the latest DeleteRecords.
            base.log_start_offset = base.log_start_offset.max(local.start_offset).min(offset);
        }
        // The local records that the bucket lacks are kept for an administrator.
        let is_in_bucket = manifest.start_offset <= local.local_start_offset
            && !self.has_last_copies(log, local.local_start_offset..common_end).await?;
        let first_own = if is_in_bucket { common_end } else { 0 };
        let own = first_own.max(local.local_start_offset)..local.history.end_offset;
        let now = self.broker.clock.wall_ms();
        let restarted = log.clone();
        let stamp = blocking(move || {
            let replica = &restarted.replica;
            let copy = (!own.is_empty()).then(|| stage_stray(&restarted, own.start)).transpose()?;
            let mut state = restarted.lock()?;
            // A report that seemed to have failed may have made the replica a leader after all.
            if !state.tier.must_resume {
                return Err(TierError::Fenced);
            }
            let outcome = state
                .log()
                .map_err(TierError::unavailable)?
                .truncate_beside(copy, |local| local.restart_from(base, now));
            if let Some(path) = outcome.stray {
                tracing::warn!(%replica, offsets = ?own, path = %path.display(), "records that the bucket lacks were set aside as a stray log");
            }
            outcome.truncated.map_err(TierError::unavailable)?;
            if let Role::Follower { high_watermark, .. } = &mut state.role {
                *high_watermark = offset;
            }
            tracing::info!(%replica, offset, "continuing the log from the bucket");
            state.log().ok().and_then(|local| state.stamp(&local)).ok_or(TierError::Fenced)
        });
        Ok(self.log_of(&log.replica, stamp.await?))
    }

    /// Ends the transactions that are open at the end of the manifest, because no coordinator will do that. Without a
    /// `cut`, readers of the bucket already see their outcomes, so this repeats the lost markers.
    async fn end_transactions(
        &self,
        log: &Arc<RemoteLog>,
        manifest: &Manifest,
        cut: Option<Cut>,
    ) -> Result<(), TierError> {
        let known_end =
            if cut.is_some() { Offset::MAX } else { log.view().map_or(0, |view| view.end_offset) };
        let end_offset = known_end.min(manifest.end_offset);
        let has_open = |local: &Log| {
            local.producers().any(|producer| (0..end_offset).contains(&producer.transaction_start_offset))
        };
        // A mirror copies the markers from its source.
        if !log.with_log(|state, local| state.mirrored.is_none() && has_open(local))? {
            return Ok(());
        }
        let aborted = match self.pages(log).object_at(manifest, end_offset - 1).await? {
            Some(_) if cut.is_some() => Vec::new(),
            Some(last) => log.folder.footer(&last).await?.aborted,
            None => return Ok(()),
        };
        let commits = move |producer_id| match &cut {
            Some(cut) => cut.open_of(producer_id).is_some_and(|open| open.commits),
            None => !aborted.iter().any(|it| it.producer_id == producer_id && it.marker_offset >= end_offset),
        };
        let now = self.broker.clock.wall_ms();
        let log = log.clone();
        blocking(move || {
            log.with_log(|state, local| {
                if state.tier.must_resume {
                    append_markers(local, end_offset, commits, log.stamp.leader_epoch, now)
                } else {
                    Ok(())
                }
            })?
        })
        .await
    }
}

/// Copies the records from `offset` on. Blocks.
fn stage_stray(log: &RemoteLog, offset: Offset) -> Result<StagedStray, TierError> {
    let plan = log.with_log(|_, local| local.set_aside_plan(offset))?.map_err(TierError::unavailable)?;
    plan.run().map_err(TierError::unavailable)
}

fn append_markers(
    log: &mut Log,
    tiered_end: Offset,
    commits: impl Fn(i64) -> bool,
    epoch: LeaderEpoch,
    now: TimestampMs,
) -> Result<(), TierError> {
    let open: Vec<_> = log
        .producers()
        .filter(|producer| (0..tiered_end).contains(&producer.transaction_start_offset))
        .collect();
    for producer in open {
        let producer_id = producer.producer_id.0;
        let options = MarkerOptions {
            base_offset: log.log_end_offset(),
            leader_epoch: epoch.0,
            timestamp: now,
            producer_id,
            producer_epoch: producer.producer_epoch.0,
            coordinator_epoch: producer.coordinator_epoch.max(0),
        };
        let marker =
            marker_batch(if commits(producer_id) { Marker::Commit } else { Marker::Abort }, &options)
                .map_err(TierError::unavailable)?;
        log.append_as_follower(marker, now).map_err(TierError::unavailable)?;
    }
    Ok(())
}
