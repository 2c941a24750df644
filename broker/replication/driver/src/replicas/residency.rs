//! Lets a fetch return only records that are in memory, and reads the others from the disk in the background.
//!
//! A partition whose records are not cached is answered without them, so that it delays no other partition. Its
//! readers are woken once they have been loaded. The next read of that offset returns them even if they were
//! evicted again, so every reader makes progress.

use super::fresh::FreshRecords;
use super::partition::{Partition, ReplicaState, lock_log};
use super::read::{ReadRequest, ReadResult, Reader};
use bytes::Bytes;
use ottla_node::metrics::Exposition;
use ottla_runtime::PerShard;
use ottla_storage::cache_only::{self, Miss};
use ottla_storage::{CacheTest, LogSlice};
use ottla_types::{LeaderEpoch, Offset};
use parking_lot::MutexGuard;
use std::io;
use std::io::ErrorKind::{Unsupported, WouldBlock};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A smaller slice is copied from the page cache, which takes fewer system calls than `sendfile`.
const SMALL_SLICE_BYTES: u64 = 16 << 10;
/// The records that one response may hold in memory.
const RESPONSE_COPY_BYTES: u64 = 128 << 10;
/// A slice counts as cached if a byte at every such distance is.
const PROBE_STEP_BYTES: usize = 1 << 20;
const LOAD_STEP_BYTES: u64 = 256 << 10;
/// Each step must end soon even on a slow device, or its directory would count as hung.
const MAPPED_STEP_BYTES: u64 = 1 << 20;
/// A larger buffer would be mapped anew by the allocator for every check.
const CHECK_STEP_BYTES: u64 = 64 << 10;
/// Records that are loaded far ahead of their reader could be evicted before it asks again.
const LOADS_PER_FETCH: usize = 16;
const LOADS_PER_PARTITION: usize = 16;
const PARTLY_CACHED_MS: u64 = 5_000;

/// Where the records of a read were found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Memory,
    PageCache,
    Disk,
    Bucket,
}

/// The bytes of records that were sent, by [`Source`].
#[derive(Debug, Default)]
pub struct FetchedBytes(PerShard<[AtomicU64; 4]>);

impl FetchedBytes {
    pub fn count(&self, result: &ReadResult) {
        self.0.local()[result.source as usize].fetch_add(result.bytes(), Relaxed);
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        let name = "ottla_fetched_bytes_total";
        out.family(
            name,
            "counter",
            "Bytes of records sent to consumers and followers, by where they were found.",
        );
        for (index, source) in ["memory", "page_cache", "disk", "bucket"].into_iter().enumerate() {
            let bytes: u64 = self.0.iter().map(|shard| shard[index].load(Relaxed)).sum();
            out.sample(name, &[("source", source)], bytes);
        }
    }
}

/// The memory and the loads that the reads of one fetch have used.
#[derive(Debug, Default)]
pub struct ReadBudget {
    pub copied_bytes: u64,
    /// The partitions whose records are not cached.
    pub cold: usize,
    /// The partitions that wait for the bucket. They must not use up the loads of the others.
    pub remote: usize,
}

impl ReadBudget {
    pub fn release(&mut self, result: &ReadResult) {
        self.copied_bytes -= result.copied_bytes();
        self.cold -= usize::from(result.is_cold);
        self.remote -= usize::from(result.is_remote);
    }

    fn may_copy(&self, slice: &LogSlice) -> bool {
        self.copied_bytes + slice.bytes <= RESPONSE_COPY_BYTES
    }
}

#[derive(Debug, Clone, Copy)]
struct Load {
    offset: Offset,
    max_bytes: u64,
    is_finished: bool,
}

/// The loads of one replica, oldest first. A finished one is kept for its reader.
#[derive(Debug, Default)]
pub struct Loads {
    loads: Vec<Load>,
    /// Until this time the log counts as partly cached, with gaps that probes can miss.
    partly_cached_until_ms: u64,
    fresh: FreshRecords,
}

impl Loads {
    /// Returns false if the reader must wait for a running load instead.
    fn begin(&mut self, request: &ReadRequest, now_ms: u64) -> bool {
        self.partly_cached_until_ms = now_ms + PARTLY_CACHED_MS;
        if self.loads.len() == LOADS_PER_PARTITION {
            self.loads.extract_if(.., |load| load.is_finished).next();
        }
        let load = Load { offset: request.fetch_offset, max_bytes: request.max_bytes, is_finished: false };
        let begins = self.loads.len() < LOADS_PER_PARTITION && self.running(load.offset).is_none();
        self.loads.extend(begins.then_some(load));
        begins
    }

    fn running(&mut self, offset: Offset) -> Option<&mut Load> {
        self.loads.iter_mut().find(|load| load.offset == offset && !load.is_finished)
    }

    fn take_finished(&mut self, offset: Offset) -> Option<Load> {
        self.loads.extract_if(.., |load| load.offset == offset && load.is_finished).last()
    }
}

impl Partition {
    /// Locates the requested records, after calling `subscribe` under the same lock. A follower's read also
    /// updates its replication progress. Returns `None` if a slow write holds the replica.
    pub fn read(
        self: &Arc<Self>,
        request: &ReadRequest,
        budget: &mut ReadBudget,
        now_ms: u64,
        subscribe: impl FnOnce(&mut ReplicaState),
    ) -> Option<ReadResult> {
        let mut state = self.lock_promptly()?;
        subscribe(&mut state);
        self.read_locked(state, request, budget, now_ms)
    }

    fn read_locked(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, ReplicaState>,
        request: &ReadRequest,
        budget: &mut ReadBudget,
        now_ms: u64,
    ) -> Option<ReadResult> {
        let (offset, wants_records) = (request.fetch_offset, request.max_bytes > 0 || request.min_one_batch);
        let mut result;
        if wants_records && state.loads.running(offset).is_some() {
            result = state.read(&request.without_records(), now_ms);
            result.is_cold = !result.is_urgent();
        } else {
            let loaded = if wants_records { state.loads.take_finished(offset) } else { None };
            // The response may have more room than when the load began, but the rest is not cached.
            let max_bytes = loaded.map_or(u64::MAX, |load| load.max_bytes).min(request.max_bytes);
            let request = &ReadRequest { max_bytes, ..*request };
            let miss;
            (result, miss) = cache_only::attempt(|| state.read(request, now_ms));
            if loaded.is_some() {
                if let Some(Miss::Forbidden) = miss {
                    result = state.read(request, now_ms);
                }
                result.source = Source::Disk;
            } else {
                // A follower that catches up shares its connection with partitions for which producers wait.
                let catches_up =
                    matches!(request.reader, Reader::Follower { .. }) && offset < result.high_watermark;
                // Where each probe needs a mapping, one test of all pages costs less.
                let checks_all_pages = || {
                    catches_up
                        || now_ms < state.loads.partly_cached_until_ms
                        || self.dir.load().cache_test() == CacheTest::Mapping
                };
                find_in_memory(&state, &mut result, budget, checks_all_pages);
            }
            if result.is_cold && budget.cold < LOADS_PER_FETCH && state.loads.begin(request, now_ms) {
                ottla_runtime::spawn(self.clone().load(*request));
            }
        }
        if result.slice.is_some() || result.is_urgent() {
            self.mark_changed();
        }
        plan_check(&mut state, &mut result, offset, now_ms);
        self.run_effects(&mut state);
        if result.is_remote {
            let range = state.log().ok().and_then(|log| state.remote_range(&log, offset));
            drop(state);
            if let Some(fetch_offset) = self.read_remote(range, request, &mut result) {
                let following =
                    ReadRequest { fetch_offset, last_fetched_epoch: LeaderEpoch::NONE, ..*request };
                return self.read_locked(self.lock_promptly()?, &following, budget, now_ms);
            }
            budget.remote += usize::from(result.is_remote);
        }
        budget.copied_bytes += result.copied_bytes();
        budget.cold += usize::from(result.is_cold);
        Some(result)
    }

    async fn load(self: Arc<Self>, request: ReadRequest) {
        let dir = self.dir.load_full();
        let _permit = dir.loads.acquire().await;
        let load = move || {
            // A lookup also takes long when it starts the kernel's read-ahead.
            ottla_runtime::with_long_slices(|| {
                if let Some(slice) = cache_only::retry(|| self.lock().locate(&request)) {
                    load_pages(&slice);
                }
            });
            let mut state = self.lock();
            if let Some(load) = state.loads.running(request.fetch_offset) {
                load.is_finished = true;
            }
            state.data.wake_all();
            state.followers.wake_all();
        };
        let _ = ottla_runtime::spawn_blocking(load).await;
    }
}

/// Lets all records be verified that may have come from the disk.
fn plan_check(state: &mut ReplicaState, result: &mut ReadResult, offset: Offset, now_ms: u64) {
    let Ok(log) = lock_log(&state.log) else { return };
    let loads = &mut state.loads;
    loads.fresh.observe(log.log_end_offset(), now_ms);
    // Under memory pressure, even fresh records are evicted and read again.
    let is_fresh = loads.fresh.contains(offset, now_ms) && now_ms >= loads.partly_cached_until_ms;
    if let Some(slice) = result.slice.as_ref().filter(|_| !is_fresh && result.source != Source::Memory) {
        result.check = Some(Box::new(log.slice_check(slice, offset)));
    }
}

/// Copies the records if they are few, and removes them from the result unless they are known to be cached. Other
/// errors recur when the file is sent, and are reported then.
fn find_in_memory(
    state: &ReplicaState,
    result: &mut ReadResult,
    budget: &ReadBudget,
    checks_all_pages: impl FnOnce() -> bool,
) {
    let Some(slice) = &result.slice else { return };
    let Ok(log) = state.log() else { return };
    if let Some(recent) = log.recent_bytes(slice).filter(|_| budget.may_copy(slice)) {
        (result.records, result.source) = (Some(Bytes::copy_from_slice(recent)), Source::Memory);
        return;
    }
    if slice.bytes <= SMALL_SLICE_BYTES && budget.may_copy(slice) {
        let mut copy = vec![0; slice.bytes as usize];
        if slice.file.read_cached_at(&mut copy, slice.position).is_ok_and(|read| read == copy.len()) {
            result.records = Some(copy.into());
            return;
        }
    }
    if !is_cached(slice, checks_all_pages()) {
        (result.slice, result.aborted, result.is_cold) = (None, Vec::new(), true);
    }
}

pub fn is_cached(slice: &LogSlice, checks_all_pages: bool) -> bool {
    if checks_all_pages
        && let Ok(is_cached) = slice.file.is_cached(slice.position..slice.position + slice.bytes)
    {
        return is_cached;
    }
    let checked = if checks_all_pages {
        read_through(slice, CHECK_STEP_BYTES, |buffer, at| slice.file.read_cached_at(buffer, at))
    } else {
        let last = slice.position + slice.bytes - 1;
        let mut probes = (slice.position..last).step_by(PROBE_STEP_BYTES).chain([last]);
        probes.try_for_each(|at| slice.file.read_cached_at(&mut [0], at).map(drop))
    };
    !checked.is_err_and(|error| matches!(error.kind(), WouldBlock | Unsupported))
}

/// Brings the records into the page cache. An error recurs when they are sent.
pub fn load_pages(slice: &LogSlice) {
    let range = slice.position..slice.position + slice.bytes;
    // A load through mappings copies nothing, but can only be used where its success can be tested.
    let mut is_cached = slice.file.is_cached(range.clone());
    if matches!(is_cached, Ok(false)) {
        for start in range.clone().step_by(MAPPED_STEP_BYTES as usize) {
            slice.file.load(start..range.end.min(start + MAPPED_STEP_BYTES));
        }
        is_cached = slice.file.is_cached(range);
    }
    if !matches!(is_cached, Ok(true)) {
        let _ = read_through(slice, LOAD_STEP_BYTES, |buffer, at| slice.file.read_at(buffer, at));
    }
}

fn read_through(
    slice: &LogSlice,
    step_bytes: u64,
    read: impl Fn(&mut [u8], u64) -> io::Result<usize>,
) -> io::Result<()> {
    let mut buffer = vec![0; step_bytes.min(slice.bytes) as usize];
    let (mut position, end) = (slice.position, slice.position + slice.bytes);
    while position < end
        && let bytes @ 1.. = read(&mut buffer[..step_bytes.min(end - position) as usize], position)?
    {
        position += bytes as u64;
    }
    Ok(())
}
