//! Serves fetches and lookups by time from the bucket.
//!
//! As with a cold segment, a fetch is answered without the partition while its records are loaded, and is woken
//! afterwards. A failed load is reported to one fetch, after a pause that keeps its client from spinning.

use super::cache::CachedObject;
use super::log_start::adopt_start;
use super::remote_log::RemoteLog;
use super::{Tier, blocking};
use ottla_bucket::manifest::{Entry, Manifest};
use ottla_bucket::{TierError, reconcile};
use ottla_node::network::LogLimit;
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::read::CachePriority;
use ottla_replication::replicas::remote::{RemoteRange, RemoteRead, RemoteTier, Stamp, TimeQuery};
use ottla_replication::replicas::residency::{is_cached, load_pages};
use ottla_runtime::simulated::BoxFuture;
use ottla_storage::{TimestampOffset, cache_only};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TimestampMs};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// A further reader begins its load with a later fetch.
pub(super) const MAX_WAITING_READS: usize = 2_048;
const MAX_FINISHED_READS: usize = 64;
const OBJECTS_AHEAD: usize = 8;
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadStage {
    Loading,
    /// The next read returns the records even if they have left the page cache again.
    Loaded,
    Failed,
}

impl RemoteLog {
    pub fn warn(&self, error: &TierError) {
        static LIMIT: LogLimit = LogLimit::new();
        if *error != TierError::Fenced
            && let Some(suppressed) = LIMIT.pass()
        {
            tracing::warn!(replica = %self.replica, %error, suppressed, "cannot read from the bucket");
        }
    }
}

impl RemoteTier for Tier {
    fn read(
        self: Arc<Self>,
        replica: &Arc<Partition>,
        range: RemoteRange,
        max_bytes: u64,
        priority: CachePriority,
    ) -> RemoteRead {
        let log = self.log_of(replica, range.stamp);
        let offset = range.offsets.start;
        let stage =
            log.reads.lock().extract_if(offset..=offset, |_, stage| *stage != ReadStage::Loading).next();
        let stage = stage.map(|(_, stage)| stage);
        if let Some(read) =
            self.read_cached(&log, &range.offsets, max_bytes, priority, stage == Some(ReadStage::Loaded))
        {
            return read;
        }
        if stage == Some(ReadStage::Failed) {
            return RemoteRead::Failed;
        }
        let Ok(permit) = self.waiting_reads.clone().try_acquire_owned() else { return RemoteRead::Pending };
        if log.reads.lock().insert(offset, ReadStage::Loading) != Some(ReadStage::Loading) {
            ottla_runtime::spawn(async move {
                self.load_for_reader(&log, range.offsets, max_bytes, priority).await;
                drop(permit);
            });
        }
        RemoteRead::Pending
    }

    fn find(
        self: Arc<Self>,
        replica: &Arc<Partition>,
        range: RemoteRange,
        query: TimeQuery,
    ) -> BoxFuture<Result<Option<TimestampOffset>, ErrorCode>> {
        let log = self.log_of(replica, range.stamp);
        Box::pin(async move {
            self.search(&log, range.offsets, query).await.map_err(|error| {
                log.warn(&error);
                ErrorCode::KafkaStorageError
            })
        })
    }

    fn log_start(
        self: Arc<Self>,
        replica: &Arc<Partition>,
        stamp: Stamp,
    ) -> BoxFuture<Option<TimestampOffset>> {
        let log = self.log_of(replica, stamp);
        Box::pin(async move { self.checked_start(&log).await })
    }

    fn wake(&self) {
        self.has_work.notify_one();
    }
}

impl Tier {
    fn read_cached(
        self: &Arc<Self>,
        log: &Arc<RemoteLog>,
        offsets: &Range<Offset>,
        max_bytes: u64,
        priority: CachePriority,
        may_wait: bool,
    ) -> Option<RemoteRead> {
        let object = self.cache.get(log, offsets.start)?;
        let locate = || object.open()?.slice(offsets.clone(), max_bytes);
        // The load meets an error again, and deals with it.
        let located = if may_wait { locate() } else { cache_only::attempt(locate).0 }.ok()?;
        let end_offset = object.entry.end_offset.min(offsets.end);
        let Some(slice) = located else { return Some(RemoteRead::Gap(end_offset)) };
        if !may_wait && !is_cached(&slice, false) {
            return None;
        }
        if self.cache.note_read(log, &object.entry, &slice, priority) {
            ottla_runtime::spawn(self.clone().read_ahead(log.clone(), end_offset..offsets.end, priority));
        }
        let aborted = object.aborted_in(&slice);
        Some(RemoteRead::Found(slice, aborted))
    }

    async fn read_ahead(
        self: Arc<Self>,
        log: Arc<RemoteLog>,
        mut offsets: Range<Offset>,
        priority: CachePriority,
    ) -> Option<()> {
        let view = log.view()?;
        let _permit = self.lookups.try_acquire().ok()?;
        for _ in 0..OBJECTS_AHEAD {
            // The reader meets an error itself when it gets there.
            let entry = self.pages(&log).object_at(&view, offsets.start).await.ok()??;
            if offsets.is_empty() || !self.cache.load_ahead(&log, entry, priority) {
                break;
            }
            offsets.start = entry.end_offset;
        }
        Some(())
    }

    async fn load_for_reader(
        &self,
        log: &Arc<RemoteLog>,
        offsets: Range<Offset>,
        max_bytes: u64,
        priority: CachePriority,
    ) {
        let offset = offsets.start;
        let stage = match self.load_records(log, offsets, max_bytes, priority).await {
            Ok(()) | Err(TierError::Fenced) => ReadStage::Loaded,
            Err(error) => {
                log.warn(&error);
                self.note_refusal(log, offset, error);
                tokio::time::sleep(FAILURE_PAUSE).await;
                ReadStage::Failed
            }
        };
        {
            let mut reads = log.reads.lock();
            if reads.values().filter(|stage| **stage != ReadStage::Loading).count() >= MAX_FINISHED_READS {
                reads.retain(|_, stage| *stage == ReadStage::Loading);
            }
            reads.insert(offset, stage);
        }
        if let Some(mut state) = log.replica.lock_unless_hung() {
            state.data.wake_all();
        }
    }

    async fn load_records(
        &self,
        log: &Arc<RemoteLog>,
        offsets: Range<Offset>,
        max_bytes: u64,
        priority: CachePriority,
    ) -> Result<(), TierError> {
        let object = self.object_at(log, offsets.start, priority).await?;
        self.with_file(log, object, move |object| {
            if let Some(slice) = object.open()?.slice(offsets, max_bytes)? {
                load_pages(&slice);
            }
            Ok(())
        })
        .await
    }

    /// An object whose file fails is dropped, so that the next attempt downloads it again.
    pub(super) async fn with_file<T: Send + 'static>(
        &self,
        log: &RemoteLog,
        object: Arc<CachedObject>,
        read: impl FnOnce(&CachedObject) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, TierError> {
        let dir = log.replica.dir.load_full();
        let _permit = dir.loads.acquire().await;
        let cached = object.clone();
        blocking(move || Ok(read(&cached))).await?.map_err(|error| {
            self.cache.discard(log, &object);
            TierError::Unavailable(format!("cannot read from the cache: {error}"))
        })
    }

    /// An old view may lack an object, or name one that has expired. Only the latest manifest can show damage.
    pub(super) async fn object_at(
        &self,
        log: &Arc<RemoteLog>,
        offset: Offset,
        priority: CachePriority,
    ) -> Result<Arc<CachedObject>, TierError> {
        let known = log.view();
        if let Some(view) = &known {
            match self.object_in(log, view, offset, priority).await {
                Err(TierError::Damaged(_)) => {}
                loaded => return loaded,
            }
        }
        let view = self.renew_view(log, known).await?;
        if offset < view.start_offset {
            adopt_start(log, &view).await?;
            return Err(TierError::unavailable("the records have expired"));
        }
        let loaded = self.object_in(log, &view, offset, priority).await;
        if let Err(damage @ TierError::Damaged(_)) = &loaded {
            if self.rights() == super::access::Rights::Unknown {
                return Err(TierError::unavailable("the bucket is not known to be that of this cluster"));
            }
            if log.with_log(|_, local| local.log_start_offset())? <= offset {
                self.report_damage(log, &view, offset, damage).await?;
            }
        }
        loaded
    }

    async fn object_in(
        &self,
        log: &RemoteLog,
        view: &Manifest,
        offset: Offset,
        priority: CachePriority,
    ) -> Result<Arc<CachedObject>, TierError> {
        if offset >= view.end_offset {
            let (start, local_start) =
                log.with_log(|_, local| (local.log_start_offset(), local.local_start_offset()))?;
            reconcile::check_coverage(view, start, local_start)?;
        }
        let entry = self.first_entry(log, view, offset..offset + 1, TimestampMs::MIN).await?;
        let unlisted = || {
            TierError::Damaged(format!("offset {offset} cannot be read: no manifest in the bucket lists it"))
        };
        self.cache.load(log, entry.ok_or_else(unlisted)?, priority).await
    }

    async fn first_entry(
        &self,
        log: &RemoteLog,
        view: &Manifest,
        offsets: Range<Offset>,
        min_timestamp: TimestampMs,
    ) -> Result<Option<Entry>, TierError> {
        let is_wanted = |entry: &Entry| {
            entry.end_offset > offsets.start
                && entry.base_offset < offsets.end
                && entry.max_timestamp >= min_timestamp
        };
        // A search that needs no page must not queue behind those that wait for the bucket.
        match view.entries.iter().find(|entry| is_wanted(entry)) {
            Some(page) if page.level > 0 => {
                let _permit = self.lookups.acquire().await;
                self.pages(log).find(view, is_wanted).await
            }
            found => Ok(found.copied()),
        }
    }

    async fn search(
        &self,
        log: &Arc<RemoteLog>,
        offsets: Range<Offset>,
        query: TimeQuery,
    ) -> Result<Option<TimestampOffset>, TierError> {
        let view = match log.view() {
            Some(view) if view.end_offset >= offsets.end => view,
            outdated => self.renew_view(log, outdated).await?,
        };
        let found = match query {
            TimeQuery::AtStart => return self.time_at(log, &view, offsets).await,
            TimeQuery::From(target) => self.first_from(log, &view, offsets.clone(), target).await?,
            TimeQuery::Greatest(least) => self.greatest(log, &view, offsets.clone(), least).await?,
        };
        if found.is_none() {
            reconcile::check_coverage(&view, offsets.start, offsets.end)?;
        }
        Ok(found)
    }

    async fn first_from(
        &self,
        log: &Arc<RemoteLog>,
        view: &Manifest,
        mut offsets: Range<Offset>,
        target: TimestampMs,
    ) -> Result<Option<TimestampOffset>, TierError> {
        while let Some(entry) = self.first_entry(log, view, offsets.clone(), target).await? {
            let object =
                self.object_at(log, entry.base_offset.max(offsets.start), CachePriority::Normal).await?;
            let searched = offsets.clone();
            if let Some(found) =
                self.with_file(log, object, move |object| object.open()?.find(searched, target)).await?
            {
                return Ok(Some(found));
            }
            // The records that match are outside of the range.
            offsets.start = entry.end_offset;
        }
        Ok(None)
    }

    async fn greatest(
        &self,
        log: &Arc<RemoteLog>,
        view: &Manifest,
        offsets: Range<Offset>,
        least: TimestampMs,
    ) -> Result<Option<TimestampOffset>, TierError> {
        let mut candidates = least..=view.max_timestamp().unwrap_or(-1);
        let mut best = None;
        // The first try finds it, unless that record is deleted or local. The second finds out whether there is any.
        let mut first_targets = [*candidates.end(), least].into_iter();
        while !candidates.is_empty() {
            let (low, high) = candidates.into_inner();
            let target = first_targets.next().unwrap_or(low.midpoint(high));
            candidates = match self.first_from(log, view, offsets.clone(), target).await? {
                Some(found) if found.timestamp >= high => return Ok(Some(found)),
                Some(found) => best.insert(found).timestamp.max(target) + 1..=high,
                None => low..=target - 1,
            };
        }
        Ok(best)
    }

    /// Every scrape asks for the offsets of the same stopped groups, so the answers are remembered.
    async fn time_at(
        &self,
        log: &RemoteLog,
        view: &Manifest,
        offsets: Range<Offset>,
    ) -> Result<Option<TimestampOffset>, TierError> {
        const REMEMBERED: usize = 16;
        let offset = offsets.start;
        if let Some(known) = log.status.lock().times.iter().find(|known| known.offset == offset) {
            return Ok(Some(*known));
        }
        let Some(entry) = self.first_entry(log, view, offsets, TimestampMs::MIN).await? else {
            return Ok(None);
        };
        let _permit = self.lookups.acquire().await;
        let point = log.folder.footer(&entry).await?.last_point(|point| point.offset <= offset);
        let found =
            TimestampOffset { timestamp: point.max_timestamp, offset, leader_epoch: LeaderEpoch::NONE };
        let times = &mut log.status.lock().times;
        times.truncate(REMEMBERED - 1);
        times.insert(0, found);
        Ok(Some(found))
    }
}
