//! A semaphore whose size follows the memory limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::Semaphore;

/// Clones share the permits.
#[derive(Debug, Clone)]
pub struct Permits {
    pub semaphore: Arc<Semaphore>,
    /// The number of permits that exist, whether they are free or held.
    size: Arc<AtomicUsize>,
}

impl Permits {
    pub fn new(size: usize) -> Self {
        Self { semaphore: Arc::new(Semaphore::new(size)), size: Arc::new(size.into()) }
    }

    pub fn size(&self) -> usize {
        self.size.load(Relaxed)
    }

    /// Only free permits can be removed, so one task must repeat this call until the held ones have returned.
    pub fn resize(&self, size: usize) {
        let before = self.size();
        if size > before {
            self.semaphore.add_permits(size - before);
            self.size.store(size, Relaxed);
        } else {
            self.size.store(before - self.semaphore.forget_permits(before - size), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_permits_are_removed_once_they_have_returned() {
        let permits = Permits::new(10);
        let held = permits.semaphore.try_acquire_many(8).unwrap();
        permits.resize(4);
        assert_eq!((permits.size(), permits.semaphore.available_permits()), (8, 0));
        drop(held);
        for size in [4, 20] {
            permits.resize(size);
            assert_eq!((permits.size(), permits.semaphore.available_permits()), (size, size));
        }
    }
}
