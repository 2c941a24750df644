//! Loads a coordinator's shard by replaying its partition.

use bytes::Bytes;
use ottla_metadata::memory::Use;
use ottla_node::config::MemoryBudget;
use ottla_node::network::LogLimit;
use ottla_records::{RecordBatch, split};
use ottla_replication::replicas::Partition;
use ottla_types::Offset;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};

const READ_BYTES: u64 = 4 << 20;

/// The pause before a failed load is tried again.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Shards of one coordinator that load at a time; each needs a read buffer.
const CONCURRENT_LOADS: usize = 2;

/// Lets the shards of one coordinator take turns, and foresees whether they will fit into memory.
#[derive(Debug)]
pub struct Loads {
    permits: Semaphore,
    memory: MemoryBudget,
    /// The uses of memory that the shards fill.
    uses: &'static [Use],
    /// The number of shards on this broker, and of those that wait for their turn.
    pub(super) shards: AtomicUsize,
    waiting: AtomicUsize,
}

/// Counts a shard as waiting until it is dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Loads {
    pub(super) fn new(memory: MemoryBudget, uses: &'static [Use]) -> Self {
        let (shards, waiting) = Default::default();
        Self { permits: Semaphore::new(CONCURRENT_LOADS), memory, uses, shards, waiting }
    }

    async fn take_turn(&self) -> Option<SemaphorePermit<'_>> {
        self.waiting.fetch_add(1, Relaxed);
        let _waiting = Waiting(&self.waiting);
        self.permits.acquire().await.ok()
    }

    /// Assumes that the waiting shards are like the others. A small sample could be one large group, and proves nothing.
    fn check_memory(&self) {
        let loaded_bytes: usize = self.uses.iter().map(|of| self.memory.ledger.used_bytes(*of)).sum();
        let waiting = self.waiting.load(Relaxed);
        let begun = self.shards.load(Relaxed).saturating_sub(waiting).max(1);
        let is_telling = loaded_bytes > self.memory.limit_bytes() / 3;
        self.memory.check_state_fits(if is_telling { loaded_bytes / begun * waiting } else { 0 });
    }
}

/// A shard that is rebuilt from its log. The methods that change it run on a blocking thread.
pub trait Replay: Send + Sync + 'static {
    /// The shard's contents as log messages name them, such as "groups".
    const CONTENTS: &'static str;

    fn replica(&self) -> &Partition;

    /// False once the leadership that the shard was created for has ended.
    fn is_current(&self) -> bool;

    /// Replays the records of `batch` at or after `from`, and returns their number.
    fn replay_batch(&self, batch: &RecordBatch, from: Offset) -> Result<u64, String>;

    /// Opens the shard for requests.
    fn finish_loading(self: &Arc<Self>);
}

/// Replays the log and opens the shard for requests. After a failed read the replay continues from there, for as long
/// as this broker leads the partition; meanwhile clients get `COORDINATOR_LOAD_IN_PROGRESS`. Returns whether
/// the shard was opened.
pub async fn load<S: Replay>(shard: Arc<S>, loads: Arc<Loads>) -> bool {
    let mut offset = 0;
    while shard.is_current() {
        let permit = loads.take_turn().await;
        let (loading, all) = (shard.clone(), loads.clone());
        let attempt = ottla_runtime::spawn_blocking(move || {
            let replayed = replay_from(&*loading, &all, &mut offset);
            replayed.inspect(|_| loading.finish_loading()).map_err(|error| (error, offset))
        });
        match attempt.await {
            Ok(Ok(records)) => {
                tracing::debug!(shard = %shard.replica(), records, "{} loaded", S::CONTENTS);
                return true;
            }
            Ok(Err((error, reached))) => {
                static LIMIT: LogLimit = LogLimit::new();
                if let Some(suppressed) = LIMIT.pass() {
                    tracing::error!(shard = %shard.replica(), error, suppressed, "cannot load {}; retrying", S::CONTENTS);
                }
                offset = reached;
            }
            Err(_) => return false,
        }
        drop(permit);
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    false
}

fn replay_from(shard: &impl Replay, loads: &Loads, position: &mut Offset) -> Result<u64, String> {
    let mut records = 0;
    loop {
        let mut offset = *position;
        let (slice, check) = {
            let state = shard.replica().lock();
            let mut log = state.log().map_err(|error| error.to_string())?;
            let end = log.log_end_offset();
            offset = offset.max(log.log_start_offset());
            if offset >= end {
                return Ok(records);
            }
            let slice = log.read(offset, READ_BYTES, true, end).map_err(|error| error.to_string())?;
            let check = log.slice_check(&slice, offset);
            (slice, check)
        };
        check.run()?;
        let bytes = Bytes::from(slice.read().map_err(|error| error.to_string())?);
        for batch in split(bytes) {
            let batch = batch.map_err(|error| error.to_string())?;
            records += shard.replay_batch(&batch, offset)?;
            *position = batch.header.next_offset();
            loads.check_memory();
        }
        if *position <= offset {
            return Err(format!("nothing can be read at offset {offset}"));
        }
    }
}
