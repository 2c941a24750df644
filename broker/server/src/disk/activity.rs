//! The calls that are in progress in each log directory, from which it counts as slow or hung.

use crate::metrics::Exposition;
use ottla_core::fail_point;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// A call that the page cache should have served has waited for the device if it takes this long.
const SLOW_CALL: Duration = Duration::from_millis(10);
/// A directory counts as slow for this long after such a call.
const SLOW_PERIOD: Duration = Duration::from_secs(1);
const HUNG_CALL: Duration = Duration::from_secs(2);
const CONCURRENT_LOADS: usize = 8;
const CONCURRENT_SLOW_APPENDS: usize = 4;

/// The `operation` label of the time that calls take.
#[derive(Debug, Clone, Copy)]
pub(super) enum Operation {
    Read,
    Write,
    Sync,
    Metadata,
}

const OPERATION_LABELS: [&str; 4] = ["read", "write", "sync", "metadata"];

#[derive(Debug)]
pub struct DirActivity {
    pub path: PathBuf,
    calls: Mutex<Calls>,
    /// Limits the threads that read records into the page cache.
    pub loads: Semaphore,
    /// Limits the threads that append for producers while the directory is slow.
    pub appends: Semaphore,
}

#[derive(Debug, Default)]
struct Calls {
    /// The start of each running call that normally returns at once, oldest first.
    started: Vec<Instant>,
    slow_until: Option<Instant>,
    total: [Duration; OPERATION_LABELS.len()],
}

impl Calls {
    fn is_slow(&mut self) -> bool {
        self.slow_until.take_if(|until| *until <= Instant::now());
        self.slow_until.is_some() || self.stall() >= SLOW_CALL
    }

    fn stall(&self) -> Duration {
        self.started.first().map_or(Duration::ZERO, Instant::elapsed)
    }
}

impl Default for DirActivity {
    fn default() -> Self {
        Self {
            path: PathBuf::new(),
            calls: Mutex::default(),
            loads: Semaphore::new(CONCURRENT_LOADS),
            appends: Semaphore::new(CONCURRENT_SLOW_APPENDS),
        }
    }
}

impl DirActivity {
    /// The age of the oldest running call that normally returns at once.
    pub fn stall(&self) -> Duration {
        self.calls.lock().stall()
    }

    /// True if the next write is likely to wait.
    pub fn is_slow(&self) -> bool {
        self.calls.lock().is_slow()
    }

    pub fn is_hung(&self) -> bool {
        self.stall() >= HUNG_CALL
    }

    /// Makes a call that is expected to wait for the device.
    pub(super) fn waiting<R>(&self, operation: Operation, call: impl FnOnce() -> R) -> R {
        ottla_runtime::hand_off();
        let started = Instant::now();
        let result = call();
        self.calls.lock().total[operation as usize] += started.elapsed();
        result
    }

    /// Makes a call that may wait for the device, but shows that the directory hangs if it takes seconds.
    pub(super) fn brief<R>(&self, operation: Operation, call: impl FnOnce() -> R) -> R {
        ottla_runtime::hand_off();
        self.cached(operation, call)
    }

    /// Makes a call that the page cache normally serves. Once such a call has cost the pool a thread, the following
    /// ones hand off in advance.
    pub(super) fn cached<R>(&self, operation: Operation, call: impl FnOnce() -> R) -> R {
        let mut calls = self.calls.lock();
        let (started, is_slow) = (Instant::now(), calls.is_slow());
        calls.started.push(started);
        drop(calls);
        fail_point!("write-on-serving-thread", let is_slow = false);
        if is_slow {
            ottla_runtime::hand_off();
        }
        let was_serving = ottla_runtime::is_serving();
        let result = call();
        let (mut calls, ended) = (self.calls.lock(), Instant::now());
        if let Some(index) = calls.started.iter().position(|at| *at == started) {
            calls.started.remove(index);
        }
        calls.total[operation as usize] += ended - started;
        // The duration alone does not make a directory slow, because the thread may only have lacked a CPU.
        if was_serving && !ottla_runtime::is_serving() || is_slow && ended - started >= SLOW_CALL {
            calls.slow_until = Some(ended + SLOW_PERIOD);
        }
        result
    }
}

/// The activity of all log directories.
#[derive(Debug, Clone, Default)]
pub struct DirActivities {
    dirs: Vec<Arc<DirActivity>>,
    /// Stands for every path outside of them.
    pub elsewhere: Arc<DirActivity>,
}

impl DirActivities {
    pub fn new(paths: &[PathBuf]) -> Self {
        let dirs =
            paths.iter().map(|path| Arc::new(DirActivity { path: path.clone(), ..DirActivity::default() }));
        Self { dirs: dirs.collect(), elsewhere: Arc::default() }
    }

    pub fn all(&self) -> &[Arc<DirActivity>] {
        &self.dirs
    }

    pub fn of(&self, path: &Path) -> &Arc<DirActivity> {
        let parents = self.dirs.iter().filter(|dir| path.starts_with(&dir.path));
        parents.max_by_key(|dir| dir.path.as_os_str().len()).unwrap_or(&self.elsewhere)
    }

    /// Resolves when a directory hangs that did not at the first poll.
    pub async fn until_one_hangs(&self) {
        let working: Vec<_> = self.dirs.iter().filter(|dir| !dir.is_hung()).collect();
        while !working.iter().any(|dir| dir.is_hung()) {
            tokio::time::sleep(HUNG_CALL / 2).await;
        }
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        let name = "ottla_log_dir_wait_seconds_total";
        out.family(name, "counter", "Time that threads have spent in completed calls to a log directory.");
        for dir in &self.dirs {
            let total = dir.calls.lock().total;
            for (operation, total) in OPERATION_LABELS.into_iter().zip(total) {
                out.sample(
                    name,
                    &[("dir", &dir.path.to_string_lossy()), ("operation", operation)],
                    total.as_secs_f64(),
                );
            }
        }
        let name = "ottla_log_dir_stall_seconds";
        out.family(name, "gauge", "Age of the oldest write to a log directory that has not returned.");
        for dir in &self.dirs {
            out.sample(name, &[("dir", &dir.path.to_string_lossy())], dir.stall().as_secs_f64());
        }
    }
}
