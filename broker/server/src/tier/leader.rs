//! The leader's work on one partition. Its steps never overlap, which the garbage collection relies on.
//!
//! The order of writes: an object, the manifest, the tiered end offset, and only then local deletions. To delete: the
//! log start offset, the manifest, and then the objects. A crash can thus leave an extra object, but no missing one.

use super::remote_log::RemoteLog;
use super::{Tier, blocking};
use crate::replicas::partition::ReplicaState;
use ottla_core::fail_point;
use ottla_storage::Log;
use ottla_tier::collect::{self, MAX_NAMES};
use ottla_tier::manifest::{Author, Manifest, Retention};
use ottla_tier::writer::Writer;
use ottla_tier::{TierError, reconcile};
use ottla_types::{Offset, TimestampMs};
use std::sync::Arc;

/// A job gives way to other partitions after this many manifests.
const MAX_STEPS: usize = 8;
/// A collection that has failed or found damage is repeated after this time.
const COLLECTION_RETRY_MS: u64 = 600_000;

/// What a leader does besides uploading full objects.
#[derive(Debug, Clone, Copy)]
pub(super) struct Duties {
    pub may_upload: bool,
    /// The records below this offset are uploaded even if they do not fill an object.
    pub due_offset: Offset,
    pub cleans: bool,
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

    /// Makes the log and the manifest agree. An owner also fences the earlier leaders, and gets a writer.
    pub(super) async fn open(
        &self,
        log: &Arc<RemoteLog>,
        mut manifest: Manifest,
        owner: Option<u32>,
    ) -> Result<Option<Writer>, TierError> {
        let clock = self.broker.clock;
        let is_deposed = owner.is_some_and(|owner| manifest.author > log.author(owner));
        fail_point!("tier-ignores-fencing", let is_deposed = false);
        if is_deposed {
            return Err(TierError::Fenced);
        }
        let local = log.local()?;
        let matching_end = self.matching_end(log, &manifest, &local).await?;
        let foreign = reconcile::foreign_offsets(&manifest, &local, matching_end);
        let is_same_owner = owner == Some(manifest.author.owner);
        let start_offset =
            reconcile::fit(&mut manifest, &local, matching_end, is_same_owner, self.pages(log)).await?;
        let epochs = manifest.history().epochs;
        let attached = log.clone();
        blocking(move || {
            let attach = |_: &ReplicaState, local_log: &mut Log| {
                if !local.is_attached {
                    // DeleteRecords or retention may have run since the comparison.
                    let has_moved = local_log.log_start_offset() != local.start_offset;
                    local_log.attach_tier(
                        attached.stamp.tier_id,
                        if has_moved { Offset::MAX } else { start_offset },
                    )?;
                }
                local_log.add_remote_epochs(&epochs);
                Ok::<(), ottla_storage::LogError>(())
            };
            attached.with_log(attach)?.map_err(TierError::unavailable)
        })
        .await?;
        raise_log_start(log, start_offset).await?;
        reconcile::check_coverage(&manifest, start_offset, local.local_start_offset)?;

        let Some(owner) = owner else {
            log.set_view(Arc::new(manifest));
            log.status.lock().is_open = true;
            return Ok(None);
        };
        if let Some(offsets) = &foreign
            && !self.may_remove_foreign(log, manifest.author, owner)?
        {
            log.set_view(Arc::new(manifest));
            return Err(TierError::Diverged(offsets.clone()));
        }
        if manifest.number == 0 {
            manifest.collected_at = clock.wall_ms();
        }
        let writer = Writer::claim(&log.folder, &manifest, log.author(owner), || clock.now_ms()).await?;
        if let Some(offsets) = foreign {
            tracing::warn!(replica = %log.replica, ?offsets, "dropped records from the bucket that the leader's log does not have");
        }
        publish(log, writer.manifest())?;
        log.status.lock().is_open = true;
        Ok(Some(writer))
    }

    /// The bucket has only committed records. A leader can rightly lack some after an unclean election, here or at the
    /// source of a mirror. Otherwise they belong to another history, which only an administrator may give up.
    fn may_remove_foreign(&self, log: &RemoteLog, author: Author, owner: u32) -> Result<bool, TierError> {
        if author.owner < owner {
            let image = self.broker.metadata.image();
            return Ok(image
                .valid_bucket_claim()
                .is_some_and(|claim| claim.number == owner && claim.is_forced));
        }
        log.with_log(|state, local| {
            let was_mirrored = local.writable_epoch().is_some_and(|epoch| author.leader_epoch < epoch.0);
            state.tier.must_resume || state.mirrored.is_some() || was_mirrored
        })
    }
}

/// Readers must know the manifest before any replica deletes local records because of it.
fn publish(log: &RemoteLog, manifest: &Arc<Manifest>) -> Result<(), TierError> {
    log.set_view(manifest.clone());
    log.with_log(|_, local| local.set_tiered_end_offset(manifest.end_offset))?;
    log.lock()?.followers.wake_all();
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
            state.high_watermark().min(of_mirror.unwrap_or(Offset::MAX))
        } else {
            0
        },
        first_unfinished: state.first_unfinished,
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
        let uploaded = if duties.may_upload { self.upload(duties.due_offset).await } else { Ok(()) };
        let cleaned =
            if duties.cleans && self.tier.has_current_metadata() { self.clean().await } else { Ok(()) };
        uploaded.and(cleaned)
    }

    async fn upload(&mut self, due_offset: Offset) -> Result<(), TierError> {
        let mut producers = None;
        for _ in 0..MAX_STEPS {
            let mut manifest = Manifest::clone(&*self.manifest()?);
            if self.log.with_log(|_, local| local.log_start_offset())? > manifest.end_offset {
                producers = None;
                self.trim().await?;
                continue;
            }
            let entries = self.tier.upload(self.log, &manifest, due_offset, &mut producers).await?;
            if entries.is_empty() {
                break;
            }
            let history = self.log.local()?.history;
            for entry in entries {
                manifest.push(entry, &history);
                self.tier.pages(self.log).fold(&mut manifest, rand::random).await?;
            }
            self.commit(manifest).await?;
        }
        Ok(())
    }

    async fn clean(&mut self) -> Result<(), TierError> {
        let expired = self.expire().await;
        for _ in 0..MAX_STEPS {
            self.trim().await?;
        }
        expired?;
        self.collect().await
    }

    async fn expire(&mut self) -> Result<(), TierError> {
        let manifest = self.manifest()?;
        let now = self.tier.broker.clock.wall_ms();
        let retention =
            self.log.with_log(|state, local| retention_of(state, local, manifest.end_offset, now))?;
        raise_log_start(self.log, retention.start_offset(&manifest, self.tier.pages(self.log)).await?).await
    }

    /// Takes one step towards a manifest that starts where the log does.
    async fn trim(&mut self) -> Result<(), TierError> {
        let start_offset = self.log.with_log(|_, local| local.log_start_offset())?;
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
        self.log.status.lock().next_collection_ms = 0;
        if self.tier.is_cleanup_paused() { Ok(()) } else { self.tier.delete_as_owner(names).await }
    }

    async fn collect(&mut self) -> Result<(), TierError> {
        let now = self.tier.broker.clock.now();
        let interval_ms = self.tier.settings.collection_interval_ms;
        let manifest = self.manifest()?;
        if now.wall_ms.abs_diff(manifest.collected_at) < interval_ms
            || now.now_ms < self.log.status.lock().next_collection_ms
        {
            return Ok(());
        }
        self.log.status.lock().next_collection_ms = now.now_ms + interval_ms.min(COLLECTION_RETRY_MS);
        let writer = self.writer.as_ref().ok_or(TierError::Fenced)?;
        let inventory = match collect::inventory(writer, self.tier.pages(self.log)).await {
            Err(damage @ TierError::Damaged(_)) => {
                collect::Inventory { garbage: Vec::new(), damage: Some(damage) }
            }
            inventory => inventory?,
        };
        self.log.status.lock().missing.clone_from(&inventory.damage);
        if let Some(error) = inventory.damage {
            tracing::error!(replica = %self.log.replica, %error, "the bucket has lost records");
            return Ok(());
        }
        if !self.tier.is_cleanup_paused() {
            let has_more = inventory.garbage.len() == MAX_NAMES;
            self.tier.delete_as_owner(inventory.garbage).await?;
            if has_more {
                self.log.status.lock().next_collection_ms = 0;
                return Ok(());
            }
        }
        let mut collected = Manifest::clone(&manifest);
        collected.collected_at = now.wall_ms;
        self.commit(collected).await
    }
}
