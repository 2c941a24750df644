//! Counts the files that are open in all log directories, and tells the logs when to be sparing.

use ottla_storage::Descriptors;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

#[derive(Debug)]
pub struct OpenFiles {
    count: AtomicUsize,
    available: AtomicUsize,
}

/// Counts as one open file until it is dropped.
#[derive(Debug)]
pub(super) struct Counted(Arc<OpenFiles>);

impl Default for OpenFiles {
    fn default() -> Self {
        Self { count: AtomicUsize::new(0), available: AtomicUsize::new(usize::MAX) }
    }
}

impl OpenFiles {
    /// Sets the number of descriptors that connections leave. Half of them can stay open between uses, and a quarter
    /// is for responses. The rest is for the calls in progress, and for new connections.
    pub fn set_available(&self, descriptors: usize) {
        self.available.store(descriptors, Relaxed);
    }

    pub fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    pub fn max_kept(&self) -> usize {
        self.available.load(Relaxed) / 2
    }

    pub(super) fn descriptors(&self) -> Descriptors {
        match self.count() {
            count if count < self.max_kept() => Descriptors::Ample,
            count if count < self.max_kept() / 2 * 3 => Descriptors::Scarce,
            _ => Descriptors::Exhausted,
        }
    }

    pub(super) fn add(self: &Arc<Self>) -> Counted {
        self.count.fetch_add(1, Relaxed);
        Counted(self.clone())
    }
}

/// A copy keeps the file open, so it counts too.
impl Clone for Counted {
    fn clone(&self) -> Self {
        self.0.add()
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.count.fetch_sub(1, Relaxed);
    }
}
