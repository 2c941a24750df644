//! The calls that are in progress in each log directory, from which it counts as slow or hung.

use super::device_waits::{Backlog, DeviceWaits, MAX_BACKLOG, Wait};
use super::open_files::OpenFiles;
use crate::metrics::Exposition;
use ottla_runtime::{PerShard, clock};
use ottla_storage::{CacheTest, Capabilities, Disk, names};
use ottla_types::fail_point;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// A call that the page cache should have served has waited for the device if it takes this long.
const SLOW_CALL: Duration = Duration::from_millis(10);
/// A directory counts as slow for this long after such a call.
const SLOW_PERIOD: Duration = Duration::from_secs(1);
const HUNG_CALL: Duration = Duration::from_secs(2);
const CONCURRENT_LOADS: usize = 8;
const CONCURRENT_SLOW_APPENDS: usize = 4;
const CONCURRENT_LOG_START_SYNCS: usize = 2;

/// The `operation` label of the time that calls take.
#[derive(Debug, Clone, Copy)]
pub(super) enum Operation {
    Read,
    Write,
    Sync,
    Metadata,
}

const OPERATION_LABELS: [&str; 4] = ["read", "write", "sync", "metadata"];

/// The call that is most overdue.
#[derive(Debug, Clone, Copy)]
pub struct Stall {
    pub kind: &'static str,
    pub age: Duration,
    pub overdue: Duration,
}

#[derive(Debug)]
pub struct DirActivity {
    pub path: PathBuf,
    capabilities: OnceLock<Capabilities>,
    /// Each shard finds out by itself that the directory is slow.
    calls: PerShard<Mutex<Calls>>,
    waits: Mutex<Waits>,
    /// Limits the threads that read records into the page cache.
    pub loads: Semaphore,
    /// Limits the threads that append for producers while the directory is slow.
    pub appends: Semaphore,
    /// Limits the threads that sync the log start offsets of followers.
    pub log_start_syncs: Semaphore,
}

#[derive(Debug, Default)]
struct Calls {
    /// The start of each running call that normally returns at once, oldest first.
    started: Vec<Instant>,
    backlog: Backlog,
    slow_until: Option<Instant>,
    total: [Duration; OPERATION_LABELS.len()],
}

impl Calls {
    fn is_slow(&mut self) -> bool {
        self.slow_until.take_if(|until| *until <= Instant::now());
        self.slow_until.is_some() || self.started.first().is_some_and(|at| at.elapsed() >= SLOW_CALL)
    }
}

/// The running calls that are expected to wait for the device.
#[derive(Debug, Default)]
struct Waits {
    reads: DeviceWaits,
    syncs: DeviceWaits,
}

impl Waits {
    fn of(&mut self, operation: Operation) -> Option<&mut DeviceWaits> {
        match operation {
            Operation::Read => Some(&mut self.reads),
            Operation::Write | Operation::Sync => Some(&mut self.syncs),
            // Removing a large directory has no upper bound.
            Operation::Metadata => None,
        }
    }
}

impl Default for DirActivity {
    fn default() -> Self {
        Self {
            path: PathBuf::new(),
            capabilities: OnceLock::new(),
            calls: PerShard::default(),
            waits: Mutex::default(),
            loads: Semaphore::new(CONCURRENT_LOADS),
            appends: Semaphore::new(CONCURRENT_SLOW_APPENDS),
            log_start_syncs: Semaphore::new(CONCURRENT_LOG_START_SYNCS),
        }
    }
}

impl DirActivity {
    pub(super) fn tests_ranges(&self) -> bool {
        self.capabilities.get().is_some_and(|found| found.tests_ranges)
    }

    pub fn cache_test(&self) -> CacheTest {
        self.capabilities.get().map(|found| found.cache_test).unwrap_or_default()
    }

    pub(super) fn reads_block_writes(&self) -> bool {
        self.capabilities.get().is_some_and(|found| found.reads_block_writes)
    }

    /// The longest time by which a running call is overdue.
    pub fn stall(&self) -> Duration {
        self.worst_stall().map_or(Duration::ZERO, |stall| stall.overdue)
    }

    /// The call because of which the directory counts as hung.
    pub fn hang(&self) -> Option<Stall> {
        self.worst_stall().filter(|stall| stall.overdue >= HUNG_CALL)
    }

    fn worst_stall(&self) -> Option<Stall> {
        let oldest = self.calls.iter().filter_map(|calls| calls.lock().started.first().copied()).min();
        let mut waits = self.waits.lock();
        let device_work = || self.capabilities.get()?.device.as_ref()?.read();
        let write =
            oldest.as_ref().map(Instant::elapsed).map(|age| Stall { kind: "write", age, overdue: age });
        let stall_of = |kind, waits: &mut DeviceWaits, counters: &dyn Fn() -> Option<_>| {
            let started = waits.oldest_start()?;
            let now = Instant::now();
            Some(Stall { kind, age: now - started, overdue: waits.overdue(now, counters) })
        };
        let read = stall_of("read", &mut waits.reads, &|| Some(device_work()?.reads));
        let sync = stall_of("sync", &mut waits.syncs, &|| Some(device_work()?.writes));
        [read, sync, write].into_iter().flatten().max_by_key(|stall| stall.overdue)
    }

    /// True if the next write is likely to wait.
    pub fn is_slow(&self) -> bool {
        self.calls.local().lock().is_slow()
    }

    pub fn is_hung(&self) -> bool {
        self.hang().is_some()
    }

    /// Makes a call that is expected to wait for the device.
    pub(super) fn waiting<R>(&self, operation: Operation, call: impl FnOnce() -> R) -> R {
        ottla_runtime::hand_off();
        let mut all_waits = self.waits.lock();
        let started = Instant::now();
        let backlog: Duration = self.calls.iter().map(|calls| calls.lock().backlog.at(started)).sum();
        let wait = Wait { started, backlog: backlog.min(MAX_BACKLOG) };
        if let Some(waits) = all_waits.of(operation) {
            waits.begin(wait);
        }
        drop(all_waits);
        let result = call();
        if let Some(waits) = self.waits.lock().of(operation) {
            waits.end(wait);
        }
        self.calls.local().lock().total[operation as usize] += started.elapsed();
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
        self.watch(operation, 0, call)
    }

    /// Like [`Self::cached`], for a call that leaves the device `bytes` to write back.
    pub(super) fn writing<R>(&self, bytes: usize, call: impl FnOnce() -> R) -> R {
        self.watch(Operation::Write, bytes, call)
    }

    fn watch<R>(&self, operation: Operation, written_bytes: usize, call: impl FnOnce() -> R) -> R {
        let mut calls = self.calls.local().lock();
        let (started, is_slow) = (Instant::now(), calls.is_slow());
        calls.started.push(started);
        if written_bytes > 0 {
            calls.backlog.add(written_bytes, started);
        }
        drop(calls);
        fail_point!("write-on-serving-thread", let is_slow = false);
        if is_slow {
            ottla_runtime::hand_off();
        }
        ottla_runtime::watch_closely();
        let was_serving = ottla_runtime::is_serving();
        let result = call();
        let (mut calls, ended) = (self.calls.local().lock(), clock::now());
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
    pub open_files: Arc<OpenFiles>,
}

impl DirActivities {
    pub fn new(paths: &[PathBuf]) -> Self {
        let dirs =
            paths.iter().map(|path| Arc::new(DirActivity { path: path.clone(), ..DirActivity::default() }));
        Self { dirs: dirs.collect(), ..Self::default() }
    }

    /// Finds out what each formatted directory can do, and logs what it lacks. Until then, and if that fails, each
    /// call finds out by itself.
    pub fn probe(&self, disk: &dyn Disk) {
        for activity in &self.dirs {
            let dir = activity.path.display();
            match disk.probe(&activity.path.join(names::META_PROPERTIES)) {
                Ok(found) => {
                    if !found.lacks.is_empty() {
                        tracing::info!(%dir, "the file system has {}", found.lacks.join("; "));
                    }
                    activity.capabilities.set(found).expect("a directory is probed once");
                }
                Err(error) => tracing::warn!(%dir, %error, "cannot find out what the file system supports"),
            }
        }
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
        let files = [
            ("ottla_open_log_files", "Open files in all log directories.", self.open_files.count()),
            (
                "ottla_open_log_files_kept_max",
                "Files that can stay open between uses.",
                self.open_files.max_kept(),
            ),
        ];
        for (name, help, value) in files {
            out.family(name, "gauge", help);
            out.sample(name, &[], value);
        }
        let name = "ottla_log_dir_wait_seconds_total";
        out.family(name, "counter", "Time that threads have spent in completed calls to a log directory.");
        for dir in &self.dirs {
            for (index, operation) in OPERATION_LABELS.into_iter().enumerate() {
                let total: Duration = dir.calls.iter().map(|calls| calls.lock().total[index]).sum();
                out.sample(
                    name,
                    &[("dir", &dir.path.to_string_lossy()), ("operation", operation)],
                    total.as_secs_f64(),
                );
            }
        }
        let name = "ottla_log_dir_stall_seconds";
        out.family(
            name,
            "gauge",
            "Longest time by which a write, read or sync of a log directory is overdue.",
        );
        for dir in &self.dirs {
            out.sample(name, &[("dir", &dir.path.to_string_lossy())], dir.stall().as_secs_f64());
        }
    }
}
