//! The state of one replica's records in the bucket, for as long as the replica keeps its stamp.

use super::access::Rights;
use super::offload::Confirmation;
use super::reader::ReadStage;
use super::{Failure, Tier};
use ottla_bucket::TierError;
use ottla_bucket::history::History;
use ottla_bucket::manifest::{Author, Manifest};
use ottla_bucket::names::Folder;
use ottla_bucket::reconcile::LocalLog;
use ottla_bucket::writer::Writer;
use ottla_replication::replicas::partition::ReplicaState;
use ottla_replication::replicas::remote::Stamp;
use ottla_replication::replicas::{Partition, lock_log};
use ottla_storage::{Log, TimestampOffset};
use ottla_types::tier::TieredPartition;
use ottla_types::{BrokerId, LeaderEpoch, Offset, TimestampMs};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct RemoteLog {
    pub replica: Arc<Partition>,
    pub stamp: Stamp,
    /// Identifies this log in the cache.
    pub serial: u64,
    pub folder: Folder,
    /// The number of the cluster's claim when the replica got its stamp, or 0.
    pub first_claim: u32,
    /// The part of a recent manifest that belongs to the replica's log.
    view: Mutex<Option<Arc<Manifest>>>,
    /// Held while a reader renews the view.
    renewing: tokio::sync::Mutex<()>,
    /// An earlier request for the log start offset does not ask the bucket. Held during such a check.
    pub next_start_check_ms: tokio::sync::Mutex<u64>,
    /// Held by the leader's job for its whole run.
    pub writer: tokio::sync::Mutex<Option<Writer>>,
    pub reads: Mutex<BTreeMap<Offset, ReadStage>>,
    /// No other lock is taken while this one is held.
    pub status: Mutex<Status>,
}

#[derive(Debug, Default)]
pub(super) struct Status {
    /// The latest description, if the replica leads.
    pub led: Option<TieredPartition>,
    /// The leader has compared its log with the manifest.
    pub is_open: bool,
    /// The last manifest that the leader has written.
    pub written: Option<Arc<Manifest>>,
    /// The bucket may no longer be as `written` says, until a collection has shown it.
    pub is_in_doubt: bool,
    pub next_round_ms: u64,
    pub next_offload_ms: u64,
    pub confirmation: Confirmation,
    pub retry_ms: u64,
    pub failure: Failure,
    /// Describes a transaction that keeps records from being uploaded.
    pub late_transaction: Option<String>,
    /// The lowest offset whose read has found damage.
    pub unreadable: Option<(Offset, TierError)>,
    /// The last offset of the highest object that seems damaged, and that the leader has yet to check.
    pub suspect_offset: Option<Offset>,
    /// The damage that the last garbage collection has found.
    pub missing: Option<TierError>,
    /// The end of the objects that the last collection has found missing or damaged, or 0.
    pub damage_end_offset: Offset,
    /// A follower that has some of those records, which the leader lacks.
    pub keeper: Option<BrokerId>,
    pub next_collection_ms: u64,
    /// The leader could not have repaired a loss in its last round, because uploads were disabled.
    pub awaits_uploads: bool,
    pub local_bytes: Option<u64>,
    /// The log end offset at which the partition became under-replicated, or has stopped below its minimum ISR.
    pub shrank_at: Option<Offset>,
    pub backlog: Backlog,
    /// The records from this offset on stay in the bucket, because a restore would return them.
    pub protected_offset: Option<Offset>,
    /// The backup's pace has given the leader a turn to upload its last records, or else to merge objects.
    pub has_turn: bool,
    /// The log has no batch between the end of the manifest and this offset.
    pub exhausted_offset: Offset,
    /// The leader reads its whole log, which compaction must leave alone meanwhile.
    pub is_rewriting: bool,
    /// The leader has emptied its log to download it.
    pub is_filling: bool,
    /// An offset whose object the bucket keeps refusing to return.
    pub refused: Option<(Offset, Failure)>,
    /// The latest lookups of a time by offset.
    pub times: Vec<TimestampOffset>,
}

impl Status {
    /// True if the owner that has written the leader's manifest has disappeared from the bucket, or has been renewed.
    pub fn has_lost_owner(&self, rights: Rights) -> bool {
        self.written.as_ref().is_some_and(|written| match rights {
            Rights::Unknown => true,
            Rights::ReadOnly(_) => false,
            Rights::Owner(number) => number != written.author.owner,
        })
    }

    pub fn damage(&self) -> Option<&TierError> {
        let of_read = self.unreadable.as_ref().map(|(_, error)| error);
        let of_jobs = || self.failure.damage().or(self.confirmation.failure.damage());
        of_read.or(self.missing.as_ref()).or_else(of_jobs)
    }

    pub fn describe_damage(&self) -> Option<String> {
        let damage = self.damage()?;
        Some(match self.keeper {
            Some(broker) => {
                format!("{damage}; broker {broker} has records that the bucket lacks, so make it the leader")
            }
            None => damage.to_string(),
        })
    }
}

/// Measures how far the uploads are behind in time, by following one high watermark until it is uploaded.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    followed: Option<(TimestampMs, Offset)>,
    pub complete_until: Option<TimestampMs>,
}

impl Backlog {
    pub fn observe(&mut self, now: TimestampMs, high_watermark: Offset, tiered_end: Offset) {
        if let Some((time, _)) = self.followed.take_if(|(_, offset)| *offset <= tiered_end) {
            self.complete_until = Some(time);
        }
        if tiered_end >= high_watermark {
            self.complete_until = Some(now);
        } else {
            self.followed.get_or_insert((now, high_watermark));
        }
    }

    /// Some record has waited for its upload at least since this time.
    pub fn waiting_since(&self) -> Option<TimestampMs> {
        self.followed.map(|(time, _)| time)
    }
}

impl RemoteLog {
    pub fn new(replica: Arc<Partition>, stamp: Stamp, serial: u64, folder: Folder, first_claim: u32) -> Self {
        Self {
            replica,
            stamp,
            serial,
            folder,
            first_claim,
            view: Mutex::default(),
            renewing: tokio::sync::Mutex::default(),
            next_start_check_ms: tokio::sync::Mutex::default(),
            writer: tokio::sync::Mutex::default(),
            reads: Mutex::default(),
            status: Mutex::default(),
        }
    }

    pub const fn author(&self, owner: u32) -> Author {
        Author { owner, leader_epoch: self.stamp.leader_epoch.0 }
    }

    /// Locks the replica, provided that it still has this log's stamp.
    pub fn lock(&self) -> Result<MutexGuard<'_, ReplicaState>, TierError> {
        let state = self
            .replica
            .lock_unless_hung()
            .ok_or_else(|| TierError::unavailable("the log directory hangs"))?;
        let is_current = state.log().is_ok_and(|log| state.stamp(&log) == Some(self.stamp));
        if is_current { Ok(state) } else { Err(TierError::Fenced) }
    }

    pub fn with_log<T>(&self, action: impl FnOnce(&ReplicaState, &mut Log) -> T) -> Result<T, TierError> {
        let state = self.lock()?;
        let mut log = lock_log(&state.log).map_err(TierError::unavailable)?;
        Ok(action(&state, &mut log))
    }

    pub fn local(&self) -> Result<LocalLog, TierError> {
        self.with_log(|_, log| LocalLog {
            history: History { epochs: log.epochs().to_vec(), end_offset: log.log_end_offset() },
            start_offset: log.log_start_offset(),
            local_start_offset: log.local_start_offset(),
            is_attached: log.tier_id() == Some(self.stamp.tier_id),
        })
    }

    pub fn view(&self) -> Option<Arc<Manifest>> {
        self.view.lock().clone()
    }

    /// For a manifest that the leader has just written. After a loss, its number can be lower than that of the view.
    pub fn replace_view(&self, manifest: Arc<Manifest>) {
        *self.view.lock() = Some(manifest);
    }

    pub fn set_view(&self, manifest: Arc<Manifest>) {
        let mut view = self.view.lock();
        if view.as_ref().is_none_or(|known| known.number <= manifest.number) {
            *view = Some(manifest);
        }
    }
}

impl Tier {
    /// Reads [the replica's part](Self::own_part) of the latest manifest.
    pub(super) async fn load_manifest(&self, log: &RemoteLog) -> Result<Manifest, TierError> {
        let mut manifest = Manifest::load(&log.folder).await?;
        let written = log.status.lock().written.clone();
        // No earlier author can write after a claim. Such a manifest was lost, and has been put back too late.
        if let Some(own) = written
            && manifest.author < own.author
            && manifest.number >= own.number
        {
            let number = manifest.number;
            manifest = Manifest::clone(&own);
            manifest.number = number;
        }
        self.own_part(log, manifest).await
    }

    /// Cuts off the uploads of rival owners, and the records that a mirror has made void.
    pub(super) async fn own_part(
        &self,
        log: &RemoteLog,
        mut manifest: Manifest,
    ) -> Result<Manifest, TierError> {
        let is_rival = |author: Author| self.broker.metadata.image().is_rival_owner(author.owner);
        // An owner's first manifest removes the objects of its rivals, so only a rival's manifest has any.
        if is_rival(manifest.author)
            && let Some(first) = self.pages(log).find(&manifest, |entry| is_rival(entry.author)).await?
        {
            manifest.truncate_to(first.base_offset.max(manifest.start_offset), self.pages(log)).await?;
        }
        // The replica learns of a truncation before the image is published, but forgets it when the mirror stops.
        let of_replica = log.lock()?.mirrored.clone();
        let mirrored = of_replica.or_else(|| self.broker.metadata.image().mirrored(log.replica.id));
        let void_from =
            mirrored.and_then(|copy| copy.partition.alignment_for(LeaderEpoch(manifest.author.leader_epoch)));
        manifest.truncate_to(void_from.unwrap_or(Offset::MAX), self.pages(log)).await?;
        Ok(manifest)
    }

    /// Replaces the view `outdated` by a later one. Concurrent callers share the requests.
    pub(super) async fn renew_view(
        &self,
        log: &RemoteLog,
        outdated: Option<Arc<Manifest>>,
    ) -> Result<Arc<Manifest>, TierError> {
        let _renewing = log.renewing.lock().await;
        if let Some(view) = log.view().filter(|view| Some(view) != outdated.as_ref()) {
            return Ok(view);
        }
        let _permit = self.lookups.acquire().await;
        let mut manifest = self.load_manifest(log).await?;
        let common_end = manifest.history().common_end(&log.local()?.history);
        manifest.truncate_to(common_end, self.pages(log)).await?;
        let view = Arc::new(manifest);
        log.set_view(view.clone());
        Ok(view)
    }
}
