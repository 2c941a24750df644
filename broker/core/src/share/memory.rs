//! Bounds the memory of the sessions, share-partitions and stored share state on one broker.
//!
//! A charge always succeeds, so that stored state loads whatever its size. Callers ask before they grow.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The estimated memory of a range of offsets in a map.
pub(super) const RANGE_BYTES: usize = 64;

#[derive(Debug)]
pub struct MemoryQuota {
    pub limit_bytes: usize,
    used: AtomicUsize,
}

impl MemoryQuota {
    #[must_use]
    pub fn new(limit_bytes: usize) -> Arc<Self> {
        Arc::new(Self { limit_bytes, used: AtomicUsize::new(0) })
    }

    pub fn used_bytes(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Each use of memory stops at its own percentage, so that consumers can always return to drain a queue.
    pub fn is_below(&self, percent: usize) -> bool {
        self.used_bytes() < self.limit_bytes / 100 * percent
    }

    pub fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        self.used.fetch_add(bytes, Relaxed);
        Charge { quota: self.clone(), bytes }
    }
}

/// A part of the quota, which is returned when this is dropped.
#[derive(Debug)]
pub struct Charge {
    pub quota: Arc<MemoryQuota>,
    bytes: usize,
}

impl Charge {
    pub fn set(&mut self, bytes: usize) {
        self.quota.used.fetch_add(bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes)), Relaxed);
    }

    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
