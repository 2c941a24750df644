//! The leader's work on one partition. Its steps never overlap, which the garbage collection relies on.
//!
//! The order of writes: an object, the manifest, the tiered end offset, and only then local deletions. To delete: the
//! log start offset, the manifest, and then the objects. A crash can thus leave an extra object, but no missing one.

mod collection;
mod repair;
mod rewrite;

use super::remote_log::RemoteLog;
use super::upload::Wanted;
use super::{Tier, blocking};
use ottla_bucket::TierError;
use ottla_bucket::manifest::{Manifest, Retention};
use ottla_bucket::writer::Writer;
use ottla_replication::replicas::partition::ReplicaState;
use ottla_storage::Log;
use ottla_storage::producer_state::ProducerStates;
use ottla_types::{Offset, TimestampMs, fail_point};
use std::sync::Arc;

/// A job gives way to other partitions after this many manifests.
const MAX_STEPS: usize = 8;

/// What a leader does besides uploading full objects.
#[derive(Debug, Clone, Copy)]
pub(super) struct Duties {
    pub may_upload: bool,
    /// The records below this offset are uploaded even if they do not fill an object.
    pub due_offset: Offset,
    pub cleans: bool,
    /// See [`Status::has_turn`](super::remote_log::Status::has_turn).
    pub has_turn: bool,
}

struct Leader<'a> {
    tier: &'a Arc<Tier>,
    log: &'a Arc<RemoteLog>,
    /// Empty after a write with an unknown outcome.
    writer: &'a mut Option<Writer>,
}

impl Tier {
    pub(super) async fn lead(
        self: &Arc<Self>,
        log: &Arc<RemoteLog>,
        duties: Duties,
    ) -> Result<(), TierError> {
        let mut writer = log.writer.lock().await;
        let owner = self.rights().owner();
        writer.take_if(|writer| Some(writer.manifest().author.owner) != owner);
        if writer.is_none() {
            *writer = self.open(log, self.load_manifest(log).await?, owner).await?;
        }
        if owner.is_none() {
            return Ok(());
        }
        let done = Leader { tier: self, log, writer: &mut writer }.work(duties).await;
        writer.take_if(|_| done == Err(TierError::Fenced));
        done
    }
}

/// Readers must know the manifest before any replica deletes local records because of it.
pub(super) fn publish(log: &RemoteLog, manifest: &Arc<Manifest>) -> Result<(), TierError> {
    log.replace_view(manifest.clone());
    let mut state = log.lock()?;
    state.log().map_err(TierError::unavailable)?.set_tiered_end_offset(manifest.end_offset);
    log.status.lock().written = Some(manifest.clone());
    state.followers.wake_all();
    Ok(())
}

pub(super) async fn raise_log_start(log: &Arc<RemoteLog>, offset: Offset) -> Result<(), TierError> {
    if log.with_log(|_, local| local.log_start_offset())? >= offset {
        return Ok(());
    }
    let log = log.clone();
    blocking(move || {
        let mut state = log.lock()?;
        let raised = state.log().map_err(TierError::unavailable)?.delete_records_before(offset);
        raised.map_err(TierError::unavailable)?;
        log.replica.publish_log_start(&mut state);
        Ok(())
    })
    .await
}

fn retention_of(state: &ReplicaState, log: &Log, tiered_end: Offset, now: TimestampMs) -> Retention {
    let config = log.config();
    let of_mirror = state
        .mirrored
        .as_ref()
        .map(|copy| copy.retention_limit(log.log_start_offset(), state.confirmed_offset));
    let local_bytes = log.whole_segment_bytes_from(tiered_end);
    fail_point!("tier-counts-bytes-twice", let local_bytes = log.size_bytes());
    Retention {
        before: (config.retention_ms >= 0).then(|| now.saturating_sub(config.retention_ms)),
        max_bytes: config.retention_bytes.try_into().ok(),
        local_bytes,
        limit_offset: if config.delete {
            [of_mirror, state.holds.offsets.first_kept()]
                .into_iter()
                .flatten()
                .fold(state.high_watermark(), Offset::min)
        } else {
            0
        },
        first_unfinished: state.first_needed(),
        unfinished_bytes: config.unfinished_bytes,
    }
}

impl Leader<'_> {
    fn manifest(&self) -> Result<Arc<Manifest>, TierError> {
        self.writer.as_ref().map(|writer| writer.manifest().clone()).ok_or(TierError::Fenced)
    }

    async fn commit(&mut self, changed: Manifest) -> Result<(), TierError> {
        drop(self.log.lock()?);
        let clock = self.tier.broker.clock;
        let writer = self.writer.take().ok_or(TierError::Fenced)?;
        let writer = writer.commit(changed, || clock.now_ms()).await?;
        publish(self.log, writer.manifest())?;
        *self.writer = Some(writer);
        Ok(())
    }

    async fn work(&mut self, duties: Duties) -> Result<(), TierError> {
        // Neither may keep the other from running: a full bucket needs deletions, and a full disk uploads.
        let uploaded = match duties {
            Duties { may_upload: false, .. } => Ok(()),
            Duties { has_turn: true, due_offset: 0, .. } => self.merge().await,
            _ => self.upload(duties.due_offset).await,
        };
        let cleaned =
            if duties.cleans && self.tier.has_current_metadata() { self.clean(duties).await } else { Ok(()) };
        uploaded.and(cleaned)
    }

    async fn upload(&mut self, due_offset: Offset) -> Result<(), TierError> {
        let mut producers = None;
        for _ in 0..MAX_STEPS {
            let mut manifest = Manifest::clone(&*self.manifest()?);
            let start_offset = self.log.with_log(|_, local| local.log_start_offset())?;
            let is_protected = !manifest.entries.is_empty() && self.trim_limit() < manifest.end_offset;
            // The log has no epochs for deleted records, so nothing shows that the next object continues those.
            if start_offset >= manifest.end_offset && start_offset > manifest.start_offset && !is_protected {
                producers = None;
                self.trim_to(start_offset).await?;
                continue;
            }
            let wanted =
                Wanted { offsets: if is_protected { start_offset } else { 0 }..Offset::MAX, due_offset };
            if !self.add_objects(&mut manifest, &wanted, &mut producers).await? {
                let mut status = self.log.status.lock();
                status.exhausted_offset = status.exhausted_offset.max(due_offset);
                break;
            }
            self.commit(manifest).await?;
        }
        Ok(())
    }

    /// Uploads objects that continue `manifest`, and lists them there. Returns false if no records were wanted.
    async fn add_objects(
        &self,
        manifest: &mut Manifest,
        wanted: &Wanted,
        producers: &mut Option<ProducerStates>,
    ) -> Result<bool, TierError> {
        let entries = self.tier.upload(self.log, manifest, wanted, producers).await?;
        let history = self.log.local()?.history;
        for entry in &entries {
            manifest.push(*entry, &history);
            self.tier.pages(self.log).fold(manifest, rand::random).await?;
        }
        Ok(!entries.is_empty())
    }

    async fn clean(&mut self, duties: Duties) -> Result<(), TierError> {
        let expired = self.expire().await;
        for _ in 0..MAX_STEPS {
            let start_offset = self.log.with_log(|_, local| local.log_start_offset())?;
            self.trim_to(start_offset.min(self.trim_limit())).await?;
        }
        expired?;
        if duties.may_upload && self.is_rewrite_due()? {
            self.rewrite().await?;
        }
        self.collect(duties).await
    }

    async fn expire(&mut self) -> Result<(), TierError> {
        let manifest = self.manifest()?;
        let now = self.tier.broker.clock.wall_ms();
        let is_tiered = self.tier.broker.metadata.image().is_tiered(&self.log.replica.topic);
        // A copy follows the retention of its log.
        let retention = self.log.with_log(|state, local| {
            (is_tiered || local.has_remote_records())
                .then(|| retention_of(state, local, manifest.end_offset, now))
        })?;
        let Some(retention) = retention else { return Ok(()) };
        raise_log_start(self.log, retention.start_offset(&manifest, self.tier.pages(self.log)).await?).await
    }

    /// An application may delete its input as soon as it has processed it. A restore returns to an earlier moment.
    fn trim_limit(&self) -> Offset {
        fail_point!("backup-trims-its-moment", return Offset::MAX);
        self.log.status.lock().protected_offset.unwrap_or(Offset::MAX)
    }

    /// Takes one step towards a manifest that starts at `start_offset`, which the log must have reached.
    async fn trim_to(&mut self, start_offset: Offset) -> Result<(), TierError> {
        let stored = self.manifest()?;
        if stored.start_offset >= start_offset {
            return Ok(());
        }
        self.tier.check_ownership().await?;
        let mut manifest = Manifest::clone(&stored);
        let removed = manifest.trim_to(start_offset, self.tier.pages(self.log)).await?;
        let names: Vec<String> = removed.iter().map(|entry| self.log.folder.object(entry)).collect();
        fail_point!("tier-deletes-before-manifest", self.tier.delete_as_owner(names.clone()).await?);
        self.commit(manifest).await?;
        // The damage may have been among these records.
        self.collect_again();
        if self.tier.is_cleanup_paused() { Ok(()) } else { self.tier.delete_as_owner(names).await }
    }
}
