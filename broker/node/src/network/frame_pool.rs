//! Buffers for larger frames, reused so that steady traffic neither maps nor faults fresh memory.
//!
//! Size classes are powers of two from 64 KiB to 2 MiB. Each shard of the serving threads keeps a bounded number
//! of bytes, which [`FramePool::trim`] frees when its traffic has ceased.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use ottla_runtime::PerShard;
use parking_lot::Mutex;

const SMALLEST_CLASS_BYTES: usize = 64 * 1024;
/// Largest buffer that is kept for reuse.
pub(crate) const LARGEST_CLASS_BYTES: usize = 2 * 1024 * 1024;
/// The most bytes that a shard keeps for reuse over all classes.
const MAX_POOLED_BYTES: usize = 16 * 1024 * 1024;

#[derive(Debug)]
pub(crate) struct FramePool {
    shards: PerShard<Arc<Mutex<Free>>>,
    /// The shards that have taken a buffer divide this equally.
    max_bytes: AtomicUsize,
}

/// The free lists of a shard, one per size class.
#[derive(Debug, Default)]
struct Free {
    classes: [Vec<Vec<u8>>; 6],
    bytes: usize,
    /// `None` until the shard has got its part.
    max_bytes: Option<usize>,
    is_used: bool,
}

/// Backs a frame's `Bytes` and returns to the pool when dropped.
#[derive(Debug)]
pub(crate) struct FrameBuffer {
    pub bytes: Vec<u8>,
    pool: Option<Arc<Mutex<Free>>>,
}

impl FramePool {
    /// A pool that keeps up to `max_bytes`, and never more than [`MAX_POOLED_BYTES`] for each shard.
    pub fn new(max_bytes: usize) -> Self {
        Self { shards: PerShard::default(), max_bytes: max_bytes.into() }
    }

    pub fn resize(&self, max_bytes: usize) {
        self.max_bytes.store(max_bytes, Relaxed);
        self.divide();
    }

    fn divide(&self) {
        for shard in self.shards.iter() {
            let mut free = shard.lock();
            let part_bytes =
                (self.max_bytes.load(Relaxed) / self.shards.iter().count()).min(MAX_POOLED_BYTES);
            free.max_bytes = Some(part_bytes);
            if free.bytes > part_bytes {
                free.clear();
            }
        }
    }

    /// An empty buffer of at least `bytes` capacity; from the pool up to [`LARGEST_CLASS_BYTES`].
    pub fn take(&self, bytes: usize) -> FrameBuffer {
        let Some(class) = class_of(bytes) else {
            return FrameBuffer { bytes: Vec::with_capacity(bytes), pool: None };
        };
        let shard = self.shards.local();
        let mut free = shard.lock();
        let is_new = free.max_bytes.is_none();
        let reused = free.take(class);
        drop(free);
        if is_new {
            self.divide();
        }
        let bytes = reused.unwrap_or_else(|| Vec::with_capacity(class_bytes(class)));
        FrameBuffer { bytes, pool: Some(Arc::clone(shard)) }
    }

    /// Frees the buffers of each shard that has taken none since the previous call.
    pub fn trim(&self) {
        for shard in self.shards.iter() {
            let mut free = shard.lock();
            if !std::mem::take(&mut free.is_used) {
                free.clear();
            }
        }
    }
}

impl Free {
    fn take(&mut self, class: usize) -> Option<Vec<u8>> {
        self.is_used = true;
        let buffer = self.classes[class].pop()?;
        self.bytes -= class_bytes(class);
        Some(buffer)
    }

    fn clear(&mut self) {
        self.classes = Default::default();
        self.bytes = 0;
    }

    /// Takes `buffer` if it is of a size class and there is room.
    fn recycle(&mut self, buffer: &mut Vec<u8>) {
        let capacity = buffer.capacity();
        let Some(class) = class_of(capacity).filter(|class| class_bytes(*class) == capacity) else { return };
        if Some(self.bytes + capacity) <= self.max_bytes {
            buffer.clear();
            self.bytes += capacity;
            self.classes[class].push(std::mem::take(buffer));
        }
    }
}

impl AsRef<[u8]> for FrameBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for FrameBuffer {
    fn drop(&mut self) {
        if let Some(pool) = self.pool.take() {
            pool.lock().recycle(&mut self.bytes);
        }
    }
}

/// The capacity of the buffer that [`FramePool::take`] returns for `bytes`.
pub(crate) fn capacity_for(bytes: usize) -> usize {
    class_of(bytes).map_or(bytes, class_bytes)
}

fn class_of(bytes: usize) -> Option<usize> {
    if bytes > LARGEST_CLASS_BYTES {
        return None;
    }
    let rounded = bytes.max(SMALLEST_CLASS_BYTES).next_power_of_two();
    Some((rounded / SMALLEST_CLASS_BYTES).trailing_zeros() as usize)
}

fn class_bytes(class: usize) -> usize {
    SMALLEST_CLASS_BYTES << class
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_buffer_is_reused_and_trimmed_when_unused() {
        let pool = Arc::new(FramePool::new(MAX_POOLED_BYTES));
        let buffer = pool.take(100_000);
        let address = buffer.bytes.as_ptr();
        assert_eq!(buffer.bytes.capacity(), 128 * 1024);
        drop(buffer);
        assert_eq!(pool.take(70_000).bytes.as_ptr(), address);
        pool.trim();
        assert_eq!(pool.shards.local().lock().bytes, 128 * 1024);
        pool.trim();
        assert_eq!(pool.shards.local().lock().bytes, 0);
    }

    #[test]
    fn the_pool_keeps_no_more_than_its_bound() {
        let pool = Arc::new(FramePool::new(MAX_POOLED_BYTES));
        let buffers: Vec<_> = (0..20).map(|_| pool.take(LARGEST_CLASS_BYTES)).collect();
        drop(buffers);
        assert_eq!(pool.shards.local().lock().bytes, MAX_POOLED_BYTES);
        assert!(pool.take(LARGEST_CLASS_BYTES + 1).pool.is_none());
        pool.resize(LARGEST_CLASS_BYTES);
        drop([pool.take(LARGEST_CLASS_BYTES), pool.take(LARGEST_CLASS_BYTES)]);
        assert_eq!(pool.shards.local().lock().bytes, LARGEST_CLASS_BYTES);
    }
}
