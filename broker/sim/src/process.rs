//! A simulated process: a single-threaded Tokio runtime that runs only when it is stepped.
//!
//! Dropping a process kills it, and not stepping it pauses it. Work that would block a thread runs atomically
//! at a random later time, and completes after the time that its disk operations take.

use crate::network::{self, HostId, SharedNetwork};
use crate::scenario::LOG_DIRS;
use crate::system::now_ms;
use ottla_runtime::simulated::{self, BoxFuture, Listener, Platform, Socket, ThreadRole};
use ottla_storage::sim_disk::SimDisk;
use rand::random_range;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Poll, ready};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{Instant, sleep};

/// The longest write or sync of a healthy disk.
const FAST_DISK_US: u64 = 800;
/// The longest write or sync during a `SlowDisk` fault.
const SLOW_DISK_US: u64 = 200_000;

/// A simulated disk and the time that its operations take.
#[derive(Debug, Clone)]
pub struct Volume {
    pub disk: SimDisk,
    max_latency_us: Arc<AtomicU64>,
    slow_until_ms: Arc<AtomicU64>,
}

impl Volume {
    pub fn empty() -> Self {
        let disk = SimDisk::new(rand::random());
        LOG_DIRS[1..].iter().for_each(|dir| disk.mount(dir.as_ref()));
        Self { disk, max_latency_us: Arc::new(FAST_DISK_US.into()), slow_until_ms: Arc::default() }
    }

    pub fn set_max_latency_us(&self, latency_us: u64) {
        self.max_latency_us.store(latency_us, Relaxed);
    }

    pub fn slow_down_for(&self, duration_ms: u64) {
        self.slow_until_ms.fetch_max(now_ms() + duration_ms, Relaxed);
    }

    pub fn is_slow(&self) -> bool {
        now_ms() < self.slow_until_ms.load(Relaxed)
    }

    /// A job runs atomically, so its operations that would follow the end of a fault must not count as slow.
    fn latency_ms(&self, operations: u64) -> u64 {
        let slow_us = self.slow_until_ms.load(Relaxed).saturating_sub(now_ms()) * 1_000;
        let add_operation = |elapsed_us, _| {
            let max_us = if elapsed_us < slow_us { SLOW_DISK_US } else { self.max_latency_us.load(Relaxed) };
            elapsed_us + random_range(0..max_us)
        };
        (0..operations).fold(0, add_operation) / 1_000
    }

    /// Runs `work` and returns how long it would have blocked its thread.
    fn timed<R>(&self, work: impl FnOnce() -> R) -> (R, Duration) {
        let before = self.disk.operations();
        let result = ThreadRole::Blocking.during(work);
        (result, Duration::from_millis(self.latency_ms(self.disk.operations() - before)))
    }
}

struct BlockingJob {
    start_ms: u64,
    work: Box<dyn FnOnce() + Send>,
    duration: oneshot::Sender<Duration>,
}

struct Kernel {
    host: HostId,
    network: SharedNetwork,
    volume: Volume,
    jobs: RefCell<Vec<BlockingJob>>,
}

impl Platform for Kernel {
    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Arc<dyn Socket>>> {
        Box::pin(network::connect(self.network.clone(), self.host, address))
    }

    fn listen(&self, _: SocketAddr) -> Box<dyn Listener> {
        network::listen(self.network.clone(), self.host)
    }

    fn run_blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()> {
        let (duration, finished) = oneshot::channel();
        self.jobs.borrow_mut().push(BlockingJob {
            start_ms: now_ms() + self.volume.latency_ms(3),
            work,
            duration,
        });
        Box::pin(async move { sleep(finished.await.unwrap_or_default()).await })
    }

    fn spawn_thread(&self, mut main: BoxFuture<()>) {
        let volume = self.volume.clone();
        let mut blocked = Box::pin(sleep(Duration::ZERO));
        tokio::spawn(poll_fn(move |cx| {
            ready!(blocked.as_mut().poll(cx));
            let (poll, duration): (Poll<()>, _) = volume.timed(|| main.as_mut().poll(cx));
            if !duration.is_zero() {
                blocked.as_mut().reset(Instant::now() + duration);
            }
            poll
        }));
    }
}

pub struct Process<T> {
    runtime: Runtime,
    kernel: Rc<Kernel>,
    main: JoinHandle<T>,
}

impl<T: Send + 'static> Process<T> {
    pub fn spawn(
        host: HostId,
        network: SharedNetwork,
        volume: Volume,
        main: impl Future<Output = T> + Send + 'static,
    ) -> Self {
        let runtime = Builder::new_current_thread().enable_time().event_interval(10_000).build();
        let runtime = runtime.expect("a runtime without I/O needs no system resources");
        let kernel = Rc::new(Kernel { host, network, volume, jobs: RefCell::default() });
        Self { main: runtime.spawn(ottla_runtime::pooled(main)), runtime, kernel }
    }

    /// Runs everything that is due in this millisecond. Returns the result of `main` when the process exits.
    pub fn step(&mut self) -> Option<T> {
        simulated::enter(self.kernel.clone());
        // Tokio resumes a yielding task after it has run all other runnable tasks and fired its timers.
        ThreadRole::Polling.during(|| self.runtime.block_on(yield_now()));
        let due: Vec<_> =
            self.kernel.jobs.borrow_mut().extract_if(.., |job| job.start_ms <= now_ms()).collect();
        for job in due {
            // A task that was just granted a lock must release it first, because a job cannot wait.
            ThreadRole::Polling.during(|| self.runtime.block_on(yield_now()));
            let _context = self.runtime.enter();
            let _ = job.duration.send(self.kernel.volume.timed(job.work).1);
        }
        self.main.is_finished().then(|| self.runtime.block_on(&mut self.main).expect("a panic ends the run"))
    }
}
