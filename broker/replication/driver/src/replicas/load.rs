//! Counts the client traffic of a replica for balancing.

use ottla_types::Offset;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

/// A read of old records, such as a backfill or a search, does not last and is not counted.
#[derive(Debug, Default)]
pub struct LoadCounters {
    produced: AtomicU64,
    consumed: AtomicU64,
    is_queue: AtomicBool,
    /// The high watermarks at the last two samples. Records from the earlier one on are recent.
    recent_offset: AtomicI64,
    sampled_offset: AtomicI64,
}

/// The bytes since the previous sample.
#[derive(Debug, PartialEq, Eq)]
pub struct Sample {
    pub produced: u64,
    pub consumed: u64,
    /// A share group has acquired records.
    pub is_queue: bool,
}

impl LoadCounters {
    /// What a log has at its opening is old.
    pub fn new(log_end_offset: Offset) -> Self {
        Self {
            recent_offset: log_end_offset.into(),
            sampled_offset: log_end_offset.into(),
            ..Self::default()
        }
    }

    pub fn count_produced(&self, bytes: u64) {
        self.produced.fetch_add(bytes, Relaxed);
    }

    pub fn count_consumed(&self, first_offset: Offset, bytes: u64) {
        if first_offset >= self.recent_offset.load(Relaxed) {
            self.consumed.fetch_add(bytes, Relaxed);
        }
    }

    pub fn count_acquired(&self, first_offset: Offset, bytes: u64) {
        self.is_queue.store(true, Relaxed);
        self.count_consumed(first_offset, bytes);
    }

    pub fn sample(&self, high_watermark: Offset) -> Sample {
        self.recent_offset.store(self.sampled_offset.swap(high_watermark, Relaxed), Relaxed);
        Sample {
            produced: self.produced.swap(0, Relaxed),
            consumed: self.consumed.swap(0, Relaxed),
            is_queue: self.is_queue.swap(false, Relaxed),
        }
    }
}
