//! Lets a fetch return only records that are in memory, and reads the others from the disk in the background.
//!
//! A partition whose records are not cached is answered without them, so that it delays no other partition. Its
//! readers are woken once they have been loaded. The next read of that offset returns them even if they were
//! evicted again, so every reader makes progress.

use super::partition::{Partition, ReplicaState};
use super::read::{ReadRequest, ReadResult};
use crate::observability::metrics::Exposition;
use bytes::Bytes;
use ottla_storage::LogSlice;
use ottla_storage::cache_only::{self, Miss};
use ottla_types::Offset;
use std::io::ErrorKind::WouldBlock;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A smaller slice is copied from the page cache, which takes fewer system calls than `sendfile`.
const SMALL_SLICE_BYTES: u64 = 16 << 10;
/// The records that one response may hold in memory.
const RESPONSE_COPY_BYTES: u64 = 128 << 10;
/// A slice counts as cached if a byte at every such distance is. It is also loaded in steps of this size.
const PROBE_STEP_BYTES: usize = 256 << 10;
/// Records that are loaded far ahead of their reader could be evicted before it asks again.
const LOADS_PER_FETCH: usize = 16;
const LOADS_PER_PARTITION: usize = 16;

/// Where the records of a read were found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Memory,
    PageCache,
    Disk,
}

/// The bytes of records that were sent, by [`Source`].
#[derive(Debug, Default)]
pub struct FetchedBytes([AtomicU64; 3]);

impl FetchedBytes {
    pub fn count(&self, result: &ReadResult) {
        self.0[result.source as usize].fetch_add(result.bytes(), Relaxed);
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        let name = "ottla_fetched_bytes_total";
        out.family(
            name,
            "counter",
            "Bytes of records sent to consumers and followers, by where they were found.",
        );
        for (source, bytes) in ["memory", "page_cache", "disk"].into_iter().zip(&self.0) {
            out.sample(name, &[("source", source)], bytes.load(Relaxed));
        }
    }
}

/// The memory and the loads that the reads of one fetch have used.
#[derive(Debug, Default)]
pub struct ReadBudget {
    pub copied_bytes: u64,
    /// The partitions whose records are not cached.
    pub cold: usize,
}

impl ReadBudget {
    pub fn release(&mut self, result: &ReadResult) {
        self.copied_bytes -= result.copied_bytes();
        self.cold -= usize::from(result.is_cold);
    }

    fn may_copy(&self, slice: &LogSlice) -> bool {
        self.copied_bytes + slice.bytes <= RESPONSE_COPY_BYTES
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Load {
    Running(Offset),
    Finished(Offset),
}

/// The loads of one replica, oldest first. A finished one is kept for its reader.
#[derive(Debug, Default)]
pub struct Loads(Vec<Load>);

impl Loads {
    /// Returns false if the reader must wait for a running load instead.
    fn begin(&mut self, offset: Offset) -> bool {
        if self.0.len() == LOADS_PER_PARTITION {
            self.0.extract_if(.., |load| matches!(load, Load::Finished(_))).next();
        }
        let begins = self.0.len() < LOADS_PER_PARTITION && !self.0.contains(&Load::Running(offset));
        self.0.extend(begins.then_some(Load::Running(offset)));
        begins
    }

    fn take(&mut self, load: Load) -> bool {
        self.0.extract_if(.., |known| *known == load).count() > 0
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
        let (offset, wants_records) = (request.fetch_offset, request.max_bytes > 0 || request.min_one_batch);
        let mut result;
        if wants_records && state.loads.0.contains(&Load::Running(offset)) {
            result = state.read(&request.without_records(), now_ms);
            result.is_cold = !result.is_urgent();
        } else {
            let miss;
            (result, miss) = cache_only::attempt(|| state.read(request, now_ms));
            if wants_records && state.loads.take(Load::Finished(offset)) {
                if let Some(Miss::Forbidden) = miss {
                    result = state.read(request, now_ms);
                }
                result.source = Source::Disk;
            } else {
                find_in_memory(&state, &mut result, budget);
            }
            if result.is_cold && budget.cold < LOADS_PER_FETCH && state.loads.begin(offset) {
                ottla_runtime::spawn(self.clone().load(*request));
            }
        }
        if result.slice.is_some() || result.is_urgent() {
            self.mark_changed();
        }
        state.check_refetch(request, &result, now_ms);
        self.run_effects(&mut state);
        budget.copied_bytes += result.copied_bytes();
        budget.cold += usize::from(result.is_cold);
        Some(result)
    }

    async fn load(self: Arc<Self>, request: ReadRequest) {
        let dir = self.dir.load_full();
        let _permit = dir.loads.acquire().await;
        let load = move || {
            if let Some(slice) = cache_only::retry(|| self.lock().locate(&request)) {
                read_through(&slice);
            }
            let mut state = self.lock();
            state.loads.take(Load::Running(request.fetch_offset));
            state.loads.0.push(Load::Finished(request.fetch_offset));
            state.data.wake_all();
            state.followers.records_available(self.id);
        };
        let _ = ottla_runtime::spawn_blocking(load).await;
    }
}

/// Copies the records if they are few, and removes them from the result if they are not cached. Other errors
/// recur when the file is sent, and are reported then.
fn find_in_memory(state: &ReplicaState, result: &mut ReadResult, budget: &ReadBudget) {
    let (Some(slice), Ok(log)) = (&result.slice, state.log()) else { return };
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
    let last = slice.position + slice.bytes - 1;
    let mut probes = (slice.position..last).step_by(PROBE_STEP_BYTES).chain([last]);
    if probes.any(|at| slice.file.read_cached_at(&mut [0], at).is_err_and(|error| error.kind() == WouldBlock))
    {
        (result.slice, result.aborted, result.is_cold) = (None, Vec::new(), true);
    }
}

fn read_through(slice: &LogSlice) {
    let mut buffer = vec![0; PROBE_STEP_BYTES.min(slice.bytes as usize)];
    let mut position = slice.position;
    while position < slice.position + slice.bytes
        && let Ok(read @ 1..) = slice.file.read_at(&mut buffer, position)
    {
        position += read as u64;
    }
}
