//! Reads a share-partition's log from the page cache, and keeps the last reads for the next consumers.

use super::Queues;
use super::copies::Copies;
use ottla_node::config::MemoryBudget;
use ottla_queues_core::{Charge, Config, LetterRef, Log, LogBatch, Lookup, Selector};
use ottla_records::{AbortedFilter, split};
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::read::{CachePriority, ReadRequest, ReadResult, Reader};
use ottla_replication::replicas::residency::ReadBudget;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, fail_point};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::Notify;

/// One each for deliveries, for new records, for retries, for the schedule and for the census.
const MAX_CHUNKS: usize = 5;
const SEQUENTIAL_BYTES: u64 = 128 << 10;
const RANDOM_BYTES: u64 = 4 << 10;
/// All caches share one account, under a name that no group can have. They keep nothing between requests once they use
/// this percentage of the free memory.
pub(super) const CACHE_ACCOUNT: &str = "";
pub(super) const CACHE_PERCENT: usize = 100;

#[derive(Debug)]
struct Chunk {
    offsets: Range<Offset>,
    batches: Vec<Arc<LogBatch>>,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct BatchCache {
    replica: Arc<Partition>,
    /// Notified after a read, when the log or the leadership changes.
    changed: Arc<Notify>,
    memory: MemoryBudget,
    /// The most recently used one is first.
    chunks: VecDeque<Chunk>,
    pub copies: Copies,
    charge: Charge,
    selector: Arc<Selector>,
    pub is_read_committed: bool,
    pub now_ms: u64,
    /// The error of the last read, if it failed.
    pub error: Option<ErrorCode>,
}

impl BatchCache {
    pub fn new(queues: &Queues, replica: Arc<Partition>, changed: Arc<Notify>) -> Self {
        Self {
            replica,
            changed,
            memory: queues.broker.config.memory.clone(),
            chunks: VecDeque::new(),
            copies: Copies::default(),
            charge: queues.quota.account(&CACHE_ACCOUNT.into()).charge(0),
            selector: Arc::default(),
            is_read_committed: false,
            now_ms: 0,
            error: None,
        }
    }

    pub fn configure(&mut self, config: &Config) {
        self.is_read_committed = config.is_read_committed;
        self.selector = config.selector.clone();
        self.clear();
    }

    pub fn clear(&mut self) {
        self.chunks.clear();
    }

    /// Accounts for the chunks that stay after a request.
    pub fn settle(&mut self) {
        loop {
            self.charge.set(self.chunks.iter().map(|chunk| chunk.bytes).sum::<usize>() + self.copies.bytes);
            if self.charge.account.may_grow(CACHE_PERCENT) {
                return;
            }
            if self.chunks.pop_back().is_none() {
                // The last copies must stay until the request that has asked for them comes again.
                return self.copies.keep(1);
            }
        }
    }

    /// Returns `None` while a slow write holds the replica.
    pub fn locate(&self, fetch_offset: Offset, max_bytes: u64) -> Option<ReadResult> {
        let request = ReadRequest {
            reader: if self.is_read_committed { Reader::CommittedConsumer } else { Reader::Consumer },
            fetch_offset,
            max_bytes,
            min_one_batch: true,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start_offset: -1,
            any_replica: false,
            priority: CachePriority::Normal,
        };
        self.replica.read(&request, &mut ReadBudget::default(), self.now_ms, |state| {
            state.data.register(&self.changed)
        })
    }

    fn read(&mut self, offset: Offset) -> Result<Chunk, Lookup> {
        let previous = self.chunks.iter().position(|chunk| chunk.offsets.end == offset);
        let mut result =
            self.locate(offset, previous.map_or(RANDOM_BYTES, |_| SEQUENTIAL_BYTES)).ok_or(Lookup::Failed)?;
        if offset < result.log_start_offset {
            return Err(Lookup::Deleted { end: result.log_start_offset });
        }
        result.verify();
        self.error = Some(result.error).filter(|error| *error != ErrorCode::None);
        let slice = result.slice.as_ref().ok_or(self.error.map_or(Lookup::Pending, |_| Lookup::Failed))?;
        let batches = self.intact_batches(&result).unwrap_or_default();
        let Some(end) = batches.last().map(|last| last.offsets().end).filter(|end| *end > offset) else {
            slice.suspect(None);
            self.error = Some(ErrorCode::KafkaStorageError);
            return Err(Lookup::Failed);
        };
        self.chunks.remove(previous.unwrap_or(MAX_CHUNKS - 1));
        Ok(Chunk {
            offsets: offset..end,
            bytes: batches.iter().map(|batch| batch.memory_bytes()).sum(),
            batches,
        })
    }

    /// Stops at a damaged batch. ShareFetch has no list of aborted transactions, so their batches are marked here.
    fn intact_batches(&self, result: &ReadResult) -> Option<Vec<Arc<LogBatch>>> {
        let bytes = result.records.clone().or_else(|| Some(result.slice.as_ref()?.read().ok()?.into()))?;
        let mut filter =
            AbortedFilter::new(result.aborted.iter().map(|it| (it.producer_id.0, it.first_offset)));
        let intact = split(bytes).map_while(|batch| batch.ok().filter(|batch| batch.verify_crc().is_ok()));
        let batches = intact.map(|batch| {
            let is_aborted = filter.is_aborted(&batch.header);
            fail_point!("share-aborted-records", let is_aborted = false);
            LogBatch::new(batch, is_aborted, self.selector.clone(), self.memory.decompressed_bytes())
        });
        Some(batches.collect())
    }
}

impl Log for BatchCache {
    fn batch_at(&mut self, offset: Offset) -> Lookup {
        let cached = self.chunks.iter().position(|chunk| chunk.offsets.contains(&offset));
        let chunk =
            match cached.and_then(|index| self.chunks.remove(index)).map_or_else(|| self.read(offset), Ok) {
                Ok(chunk) => chunk,
                Err(lookup) => return lookup,
            };
        let batch =
            chunk.batches[chunk.batches.partition_point(|batch| batch.offsets().end <= offset)].clone();
        self.chunks.push_front(chunk);
        if batch.offsets().start > offset {
            Lookup::Gap { end: batch.offsets().start }
        } else {
            Lookup::Batch(batch)
        }
    }

    fn copy_of(&mut self, offset: Offset, letter: LetterRef) -> Option<Lookup> {
        self.copies.get(offset, letter)
    }
}
