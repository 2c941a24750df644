//! Cuts objects from a leader's log, uploads them, and reads them back.
//!
//! Only records below the last stable offset are uploaded, so the outcome of each transaction in an object is known.

use super::remote_log::RemoteLog;
use super::{Tier, blocking, pace};
use bytes::Bytes;
use ottla_bucket::TierError;
use ottla_bucket::manifest::{Author, Entry, Manifest};
use ottla_bucket::object::{Aborted, Builder, NewObject};
use ottla_records::split;
use ottla_runtime::{Pauses, pooled};
use ottla_storage::producer_state::ProducerStates;
use ottla_storage::{Log, LogSlice, ReadError, SliceCheck, cache_only};
use ottla_types::{LeaderEpoch, Offset, TimestampMs, fail_point};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;

/// A partition that is behind writes one manifest for this many objects.
const OBJECTS_PER_MANIFEST: usize = 8;
/// Each slice holds a segment open.
const MAX_SLICES: usize = 32;
/// The copies of a higher page would not fit into a manifest.
const MAX_REPAIRED_LEVEL: u32 = 2;

/// The records that a leader uploads.
pub(super) struct Wanted {
    /// If these begin after the end of the manifest, the first object has a gap.
    pub offsets: Range<Offset>,
    /// The records from this offset on are uploaded only if they fill an object.
    pub due_offset: Offset,
}

/// The records of the next object, as located under the replica's lock.
struct Source {
    base_offset: Offset,
    slices: Vec<LogSlice>,
    checks: Vec<SliceCheck>,
    aborted: Vec<Aborted>,
    log_start_offset: Offset,
    /// See [`Log::arrival_before`]. The manifest keeps this time, so that it survives a restore.
    arrival_ms: Option<TimestampMs>,
    writable_epoch: Option<LeaderEpoch>,
    producer_expiration_ms: i64,
}

impl Tier {
    /// Returns verified objects that continue `manifest`. `producers` is the state at its end, if the caller has it
    /// from the previous call.
    pub(super) async fn upload(
        self: &Arc<Self>,
        log: &Arc<RemoteLog>,
        manifest: &Manifest,
        wanted: &Wanted,
        producers: &mut Option<ProducerStates>,
    ) -> Result<Vec<Entry>, TierError> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut transfers = JoinSet::new();
        while entries.len() < OBJECTS_PER_MANIFEST {
            let offset = entries.last().map_or(manifest.end_offset, |last| last.end_offset);
            let Some(source) = self.next_source(log, offset, wanted).await? else { break };
            let earlier = match producers.take() {
                Some(states) => states,
                None => self.producers_at(log, manifest, offset).await?,
            };
            let memory = self.admit(&source).await?;
            while let Some(transferred) = transfers.try_join_next() {
                transferred.map_err(TierError::unavailable)??;
            }
            let (object, states) = self.build(source, manifest.author, earlier).await?;
            *producers = Some(states);
            entries.push(object.entry);
            transfers.spawn(pooled(self.clone().transfer(log.clone(), object, memory)));
        }
        while let Some(transferred) = transfers.join_next().await {
            transferred.map_err(TierError::unavailable)??;
        }
        Ok(entries)
    }

    async fn next_source(
        &self,
        log: &Arc<RemoteLog>,
        base_offset: Offset,
        wanted: &Wanted,
    ) -> Result<Option<Source>, TierError> {
        let stable_offset = log.with_log(|state, local| {
            fail_point!("tier-uploads-open-transactions", return state.high_watermark());
            local.last_stable_offset(state.high_watermark())
        })?;
        let offsets = base_offset.max(wanted.offsets.start)..stable_offset.min(wanted.offsets.end);
        if offsets.is_empty() {
            return Ok(None);
        }
        let source = Source { base_offset, ..self.locate(log, offsets.clone()).await? };
        let is_wanted = |last: &LogSlice| last.next_offset < offsets.end || offsets.start < wanted.due_offset;
        Ok(source.slices.last().is_some_and(is_wanted).then_some(source))
    }

    /// Uploads the records of the object or page `lost` again, as far as the local log has them. Returns entries with
    /// the same offsets, or `None` if nothing could be saved.
    pub(super) async fn upload_again(
        self: &Arc<Self>,
        log: &Arc<RemoteLog>,
        manifest: &Manifest,
        lost: &Entry,
    ) -> Result<Option<Vec<Entry>>, TierError> {
        let local = log.local()?;
        let mut offsets = lost.base_offset.max(local.local_start_offset)..lost.end_offset;
        if offsets.is_empty() || lost.level > MAX_REPAIRED_LEVEL {
            return Ok(None);
        }
        let is_partial = offsets.start > lost.base_offset.max(local.start_offset);
        let base_offset = if is_partial { offsets.start } else { lost.base_offset };
        let mut producers = self.producers_at(log, manifest, base_offset).await?;
        let mut copies: Vec<Entry> = Vec::new();
        while !offsets.is_empty() {
            let mut source = self.locate(log, offsets.clone()).await?;
            if source.slices.last().is_none_or(|last| last.next_offset > offsets.end) {
                return Ok(None);
            }
            // The records below the log start offset become a gap in the first copy.
            source.base_offset = copies.last().map_or(base_offset, |last| last.end_offset);
            let memory = self.admit(&source).await?;
            let (object, states) = self.build(source, manifest.author, producers).await?;
            producers = states;
            offsets.start = object.entry.end_offset;
            let retained_since = object.entry.retained_since.min(lost.retained_since);
            copies.push(Entry { retained_since, ..object.entry });
            self.clone().transfer(log.clone(), object, memory).await?;
        }
        if is_partial {
            copies.insert(0, lost.before(&copies));
        }
        Ok(Some(copies))
    }

    /// The first records of `offsets` that fit into an object.
    async fn locate(&self, log: &Arc<RemoteLog>, offsets: Range<Offset>) -> Result<Source, TierError> {
        let log = log.clone();
        let max_bytes = self.settings.object_bytes;
        blocking(move || {
            let locate = || log.with_log(|_, local| Source::locate(local, offsets.clone(), max_bytes));
            cache_only::retry(locate)?.map_err(TierError::unavailable)
        })
        .await
    }

    /// Waits for the quota, and then for the memory of an object.
    async fn admit(&self, source: &Source) -> Result<OwnedSemaphorePermit, TierError> {
        let bytes = source.slices.iter().map(|slice| slice.bytes).sum();
        pace(&self.upload_quota, self.broker.clock, bytes).await;
        self.uploads.clone().acquire_owned().await.map_err(TierError::unavailable)
    }

    async fn build(
        &self,
        source: Source,
        author: Author,
        producers: ProducerStates,
    ) -> Result<(NewObject, ProducerStates), TierError> {
        let now = self.broker.clock.wall_ms();
        blocking(move || ottla_runtime::with_long_slices(|| source.build(author, producers, now))).await
    }

    pub(super) async fn transfer(
        self: Arc<Self>,
        log: Arc<RemoteLog>,
        object: NewObject,
        memory: OwnedSemaphorePermit,
    ) -> Result<(), TierError> {
        let entry = object.entry;
        log.folder.upload(object).await?;
        fail_point!("tier-trusts-uploads", return Ok(()));
        let _verifying = self.verifications.acquire().await;
        drop(memory);
        // Nothing is lost yet, so a bad copy does not count as damage.
        let verified = log.folder.download(&entry).finish().await;
        verified
            .map(drop)
            .map_err(|error| TierError::Unavailable(format!("cannot verify an upload: {error}")))
    }
}

impl Source {
    fn locate(log: &mut Log, offsets: Range<Offset>, max_bytes: u64) -> Result<Self, ReadError> {
        let mut slices: Vec<LogSlice> = Vec::new();
        let mut checks = Vec::new();
        let mut next_offset = offsets.start;
        let mut room_bytes = max_bytes;
        while next_offset < offsets.end && slices.len() < MAX_SLICES {
            // A compacted topic is restored as a replica is, so it needs the empty batches too.
            let read = if log.config().compact { Log::read } else { Log::read_records };
            let slice = read(log, next_offset, room_bytes, slices.is_empty(), offsets.end)?;
            if slice.is_empty() {
                break;
            }
            checks.push(log.slice_check(&slice, next_offset));
            next_offset = slice.next_offset;
            room_bytes = room_bytes.saturating_sub(slice.bytes);
            slices.push(slice);
        }
        let aborted = log.aborted_with_markers(offsets.start..next_offset)?.into_iter().map(
            |(transaction, marker_offset)| Aborted {
                producer_id: transaction.producer_id.0,
                first_offset: transaction.first_offset,
                marker_offset,
            },
        );
        let mut aborted: Vec<Aborted> = aborted.collect();
        aborted.sort_unstable_by_key(|transaction| transaction.first_offset);
        Ok(Self {
            base_offset: offsets.start,
            slices,
            checks,
            aborted,
            log_start_offset: log.log_start_offset(),
            arrival_ms: log.arrival_before(next_offset),
            writable_epoch: log.writable_epoch(),
            producer_expiration_ms: log.config().producer_expiration_ms,
        })
    }

    /// An upload turns several copies into one, so this verifies every batch. Damage makes the log verify itself and
    /// go offline, after which another replica uploads its own copy.
    fn build(
        self,
        author: Author,
        mut producers: ProducerStates,
        now: TimestampMs,
    ) -> Result<(NewObject, ProducerStates), TierError> {
        // Only the batch that follows a slice confirms the offset of its last one.
        self.checks.into_iter().try_for_each(SliceCheck::run).map_err(TierError::Unavailable)?;
        let mut builder = Builder::new(self.base_offset);
        let mut epoch = i32::MIN;
        let mut pauses = Pauses::default();
        for slice in &self.slices {
            let read = slice.read_in_steps(Pauses::STEP_BYTES, |step_bytes| pauses.count(step_bytes));
            let bytes = Bytes::from(read.map_err(TierError::unavailable)?);
            for batch in split(bytes.clone()) {
                let intact = batch.ok().filter(|batch| {
                    builder.is_continued_by(&batch.header)
                        && batch.header.next_offset() <= slice.next_offset
                        && (epoch..=author.leader_epoch).contains(&batch.header.leader_epoch)
                        && batch.verify_crc().is_ok()
                });
                let Some(batch) = intact else {
                    slice.suspect(None);
                    return Err(TierError::Unavailable(format!(
                        "the local log is damaged after offset {}",
                        slice.start
                    )));
                };
                epoch = batch.header.leader_epoch;
                producers.replay(&batch, self.writable_epoch);
                builder.add_header(&batch.header);
                pauses.count(batch.bytes.len());
            }
            builder.add_bytes(bytes);
        }
        producers.prune(self.log_start_offset, now, self.producer_expiration_ms);
        let mut object = builder.finish(rand::random(), author, self.aborted, producers.encode(), now);
        object.entry.retained_since = object.entry.retained_since.max(self.arrival_ms.unwrap_or(-1).min(now));
        Ok((object, producers))
    }
}
