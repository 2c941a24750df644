//! Slows producers down when the disk or the followers fall behind.
//!
//! Records that wait for followers occupy the page cache. Too many are evicted before they are fetched, and reading
//! them back lowers the throughput just when it is needed.

use super::budget::Charge;
use super::reader::CHUNK_BYTES;
use super::slot::PIPELINED_BYTES;
use ottla_runtime::BatchedSum;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A connection with fewer unacknowledged bytes is always read, so that none depends on another's partitions.
const GUARANTEED_BYTES: usize = 256 << 10;

/// The waiting Produce requests of all connections.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    unacknowledged_bytes: BatchedSum<GUARANTEED_BYTES>,
    pipelined: BatchedSum<16>,
    awaiting_disk: AtomicUsize,
}

/// One connection's part of the [`Totals`].
pub(crate) struct Pressure {
    totals: Arc<Totals>,
    unacknowledged_bytes: usize,
    /// The number of requests that do not count as a whole request in flight.
    pipelined: usize,
    /// The budget and the size of the request that waits for a disk.
    held: Option<(Vec<Charge>, usize)>,
}

impl Pressure {
    pub fn new(totals: Arc<Totals>) -> Self {
        Self { totals, unacknowledged_bytes: 0, pipelined: 0, held: None }
    }

    pub(crate) fn set_unacknowledged(&mut self, bytes: usize) {
        self.totals.unacknowledged_bytes.replace(self.unacknowledged_bytes, bytes);
        self.unacknowledged_bytes = bytes;
    }

    pub(crate) fn pipelined(&self) -> usize {
        self.pipelined
    }

    pub(crate) fn set_pipelined(&mut self, requests: usize) {
        self.totals.pipelined.replace(self.pipelined, requests);
        self.pipelined = requests;
    }

    pub(crate) fn allows_pipelining(&self, limit_bytes: usize) -> bool {
        self.totals.pipelined.estimate() < limit_bytes / PIPELINED_BYTES
    }

    pub(crate) fn add_unacknowledged(&mut self, bytes: usize) {
        self.set_unacknowledged(self.unacknowledged_bytes + bytes);
    }

    pub(crate) fn allows_request(&self, limit_bytes: usize) -> bool {
        self.unacknowledged_bytes < GUARANTEED_BYTES
            || self.totals.unacknowledged_bytes.estimate() < limit_bytes
    }

    pub fn hold(&mut self, charges: Vec<Charge>, request_bytes: usize) {
        if self.held.replace((charges, request_bytes)).is_none() {
            self.totals.awaiting_disk.fetch_add(1, Relaxed);
        }
    }

    pub fn release(&mut self) {
        if self.held.take().is_some() {
            self.totals.awaiting_disk.fetch_sub(1, Relaxed);
        }
    }

    /// The waiting bytes that are no backlog. A large frame is either charged to the request budget, or was read
    /// before any request waited, which holds for one frame in each thread.
    pub fn charged_bytes(&self) -> usize {
        self.held
            .as_ref()
            .filter(|(charges, bytes)| !charges.is_empty() || *bytes > CHUNK_BYTES)
            .map_or(0, |(_, bytes)| *bytes)
    }

    pub(crate) fn is_disk_behind(&self) -> bool {
        self.totals.awaiting_disk.load(Relaxed) > 0
    }
}

impl Drop for Pressure {
    fn drop(&mut self) {
        self.set_unacknowledged(0);
        self.set_pipelined(0);
        self.release();
    }
}
