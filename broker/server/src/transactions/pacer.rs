//! Admits new transactions in small groups, so that a busy broker ends transactions before it begins others.
//!
//! The runtime serves connections in turn. After a pause, a commit would therefore queue behind the first request
//! of every other producer, and keep `read_committed` consumers waiting. With the pacer, that backlog waits
//! before its transactions are open. It adds no delay while the broker keeps up.
//!
//! Invariant: each permit is available, was used by the current group, or is held by a task that will return it.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// A smaller group would shorten commits further, but leave the CPU idle between groups.
const GROUP_SIZE: usize = 16;
/// A group grows by one for each such period that it waits for other tasks, which therefore cannot starve
/// transactions. A transaction takes a fraction of this time, so transactions alone do not enlarge their groups.
const GROWTH_PERIOD: Duration = Duration::from_micros(500);
/// A larger request does not wait, because it may have to run off the network threads in its first poll.
const MAX_REQUEST_BYTES: usize = 128 << 10;
/// A waiting request keeps its receive buffer allocated, which can be this many times its size.
const BUFFER_FACTOR: usize = 4;
/// After this time, another worker takes over the permits that a blocked one cannot return.
const MAX_YIELD: Duration = Duration::from_millis(5);
/// The estimated memory of a waiting handler, besides its request.
const HANDLER_BYTES: usize = 8 << 10;

#[derive(Debug)]
pub(super) struct Pacer {
    permits: Semaphore,
    /// The admissions that complete the current group.
    remaining: Mutex<usize>,
    /// The memory that is left for waiting requests.
    queue_bytes: Semaphore,
}

impl Pacer {
    /// Allows one group of new transactions for each of the runtime's `workers`.
    pub fn new(workers: usize, queue_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            permits: Semaphore::new(GROUP_SIZE * workers),
            remaining: Mutex::new(GROUP_SIZE),
            queue_bytes: Semaphore::new(queue_bytes.min(Semaphore::MAX_PERMITS)),
        })
    }

    /// Waits until a transaction may begin, in the order of arrival. A request that does not fit into the queue
    /// is admitted at once.
    pub async fn admit(self: &Arc<Self>, request_bytes: usize) {
        if request_bytes > MAX_REQUEST_BYTES {
            return;
        }
        let bytes = BUFFER_FACTOR * request_bytes + HANDLER_BYTES;
        let Ok(_queued) = self.queue_bytes.try_acquire_many(bytes as u32) else { return };
        self.permits.acquire().await.expect("the semaphore is never closed").forget();
        let mut remaining = self.remaining.lock();
        *remaining -= 1;
        if *remaining == 0 {
            *remaining = GROUP_SIZE;
            tokio::spawn(self.clone().return_permits(Instant::now()));
        }
    }

    /// Lets the runtime poll its sockets and run the ready tasks before the next group begins.
    async fn return_permits(self: Arc<Self>, used_at: Instant) {
        let _ = tokio::time::timeout(MAX_YIELD, tokio::task::yield_now()).await;
        let growth = used_at.elapsed().div_duration_f64(GROWTH_PERIOD) as usize;
        *self.remaining.lock() += growth;
        self.permits.add_permits(GROUP_SIZE + growth);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::{Context, Waker};
    use tokio::task::JoinSet;

    /// Offers small requests without letting other tasks run, and cancels the first one that has to wait.
    fn admit_at_once(pacer: &Arc<Pacer>) -> usize {
        (0..).take_while(|_| is_admitted_at_once(pacer, 0)).count()
    }

    fn is_admitted_at_once(pacer: &Arc<Pacer>, bytes: usize) -> bool {
        let admit = pin!(tokio::task::unconstrained(pacer.admit(bytes)));
        admit.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    async fn wait_for_permits(pacer: &Pacer, count: usize) {
        while pacer.permits.available_permits() < count {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_backlog_begins_in_order_and_few_of_its_transactions_are_open_at_a_time() {
        let (pacer, begun, open) =
            (Pacer::new(1, usize::MAX), Arc::new(Mutex::new(Vec::new())), Arc::new(()));
        let mut producers = JoinSet::new();
        for index in 0..1_000 {
            let (pacer, begun, open) = (pacer.clone(), begun.clone(), Arc::downgrade(&open));
            producers.spawn(async move {
                pacer.admit(0).await;
                begun.lock().push(index);
                let _transaction = open.upgrade();
                tokio::task::yield_now().await;
                open.strong_count()
            });
        }
        let most_open = producers.join_all().await.into_iter().max().unwrap();
        assert!(most_open <= 2 * GROUP_SIZE, "{most_open} transactions were open");
        assert!(begun.lock().is_sorted());
    }

    #[tokio::test(start_paused = true)]
    async fn a_group_that_waited_for_other_work_is_larger_only_once() {
        let pacer = Pacer::new(1, usize::MAX);
        assert_eq!(admit_at_once(&pacer), GROUP_SIZE);
        tokio::time::advance(GROWTH_PERIOD * 100).await;
        for size in [GROUP_SIZE + 100, GROUP_SIZE] {
            wait_for_permits(&pacer, 1).await;
            assert_eq!(admit_at_once(&pacer), size);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_request_passes_its_turn_on() {
        let pacer = Pacer::new(2, usize::MAX);
        assert_eq!(admit_at_once(&pacer), 2 * GROUP_SIZE);
        let mut cancelled = Box::pin(pacer.admit(0));
        assert!(cancelled.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        wait_for_permits(&pacer, 2 * GROUP_SIZE - 1).await;
        drop(cancelled);
        assert_eq!(admit_at_once(&pacer), 2 * GROUP_SIZE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_is_large_or_exceeds_the_queue_does_not_wait() {
        for (queue_bytes, largest) in
            [(usize::MAX, MAX_REQUEST_BYTES), (HANDLER_BYTES + BUFFER_FACTOR * 100, 100)]
        {
            let pacer = Pacer::new(1, queue_bytes);
            admit_at_once(&pacer);
            assert!(!is_admitted_at_once(&pacer, largest));
            assert!(is_admitted_at_once(&pacer, largest + 1));
        }
    }
}
