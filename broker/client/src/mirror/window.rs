//! Lets the requests of many partitions share their round trips, within a limit on memory.
//!
//! Requests are pipelined on a connection, so a distant cluster answers a whole window in one round trip. Only a
//! long range needs large fetches and tables, and its time goes into transfers, so few of those run at once.

use crate::reader::is_short;
use ottla_types::Offset;
use std::ops::Range;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The number of topics or partitions that are handled at once.
pub(super) const WIDTH: usize = 64;
const LONG_RANGES: usize = 4;

pub(super) struct LongRanges(Semaphore);

impl LongRanges {
    pub(super) fn new() -> Self {
        Self(Semaphore::new(LONG_RANGES))
    }

    /// Waits until `range` may be read. The caller holds the result while it reads.
    pub(super) async fn admit(&self, range: &Range<Offset>) -> Option<SemaphorePermit<'_>> {
        if is_short(range) {
            return None;
        }
        Some(self.0.acquire().await.expect("the semaphore is never closed"))
    }
}
