//! Shared fixtures, mainly for the tests that inject a crash at every disk operation.

pub mod values;
pub mod workload;

use ottla_records::RecordBatch;
use ottla_records::control::{Marker, MarkerOptions, marker_batch};
use ottla_storage::sim_disk::SimDisk;
use ottla_storage::{DirsOptions, Disk, LoadReport, LogConfig, LogDirs, verify_range};
use ottla_types::{BrokerId, TimestampMs, TopicPartition};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub fn marker(producer_id: i64, marker: Marker, timestamp: TimestampMs) -> RecordBatch {
    let options = MarkerOptions {
        base_offset: 0,
        leader_epoch: 0,
        timestamp,
        producer_id,
        producer_epoch: 0,
        coordinator_epoch: 1,
    };
    RecordBatch::new(&marker_batch(marker, &options).unwrap()).unwrap()
}

pub fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

/// A simulated host whose disk and configuration survive crashes.
#[derive(Clone)]
pub struct Machine {
    pub disk: SimDisk,
    pub config: Arc<LogConfig>,
    pub now: TimestampMs,
    /// True if a crash is a power loss rather than a process crash.
    pub loses_power: bool,
    pub seed: u64,
    pub dirs: Vec<PathBuf>,
    pub cluster_id: Option<String>,
    boots: u32,
}

impl Machine {
    /// A host with an empty disk. A `capacity` of 32 MiB or less disables the reserve file.
    pub fn new(
        seed: u64,
        capacity: u64,
        config: Arc<LogConfig>,
        now: TimestampMs,
        loses_power: bool,
    ) -> Self {
        let disk = SimDisk::new(seed);
        disk.set_capacity(capacity);
        disk.create_dir_all(Path::new("/data")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        Self {
            disk,
            config,
            now,
            loses_power,
            seed,
            dirs: vec!["/data".into()],
            cluster_id: Some("c".to_owned()),
            boots: 0,
        }
    }

    /// Uses one log directory per root, each on its own file system.
    pub fn with_disks(mut self, roots: &[&str]) -> Self {
        roots.iter().for_each(|root| self.disk.mount(Path::new(root)));
        self.dirs = roots.iter().map(PathBuf::from).collect();
        self
    }

    pub fn options(&self) -> DirsOptions {
        DirsOptions {
            dirs: self.dirs.clone(),
            node_id: BrokerId(1),
            cluster_id: self.cluster_id.clone(),
            boot_id: self.boots.to_string(),
        }
    }

    /// Opens the directories and loads their logs, some of which may fail.
    pub fn load(&self) -> (LogDirs, LoadReport) {
        let dirs = LogDirs::open(Arc::new(self.disk.clone()), &self.options()).unwrap();
        let report = dirs.load(1, self.now, &|_, _| Arc::clone(&self.config));
        dirs.resolve_duplicates(|_| None);
        (dirs, report)
    }

    /// Like [`Self::load`], but asserts that every log loads and passes a scrub.
    pub fn start(&self) -> LogDirs {
        let (dirs, report) = self.load();
        assert!(report.failed.is_empty(), "{report:?}");
        for (_, hosted) in dirs.logs() {
            let end = hosted.log.lock().log_end_offset();
            verify_range(&hosted.log, 0..end, self.now);
            assert_eq!(hosted.log.lock().damage(), None);
        }
        dirs
    }

    /// Starts up with a crash point at `operation`. Returns true if it was reached.
    pub fn open_until_crash(&self, operation: u64) -> bool {
        self.disk.crash_at(operation);
        if let Ok(dirs) = LogDirs::open(Arc::new(self.disk.clone()), &self.options()) {
            dirs.load(1, self.now, &|_, _| Arc::clone(&self.config));
        }
        self.disk.has_stopped()
    }

    /// Clones the host with an independent copy of its disk.
    pub fn copy(&self) -> Self {
        Self { disk: self.disk.copy(), ..self.clone() }
    }

    /// Asserts that each log has one directory and that deleted and future directories are cleaned up.
    pub fn check_directories(&self, dirs: &LogDirs, trace: &str) {
        dirs.maintain(self.now + 1_000);
        let names = |dir: &PathBuf| self.disk.list(dir).unwrap().into_iter().map(|entry| entry.name);
        let all: Vec<String> = self.dirs.iter().flat_map(names).collect();
        // An empty directory is not known to be a log, and stays until its partition is created.
        let listings = self.dirs.iter().flat_map(|dir| self.disk.list(&dir.join(partition().to_string())));
        let logs = listings.filter(|files| !files.is_empty()).count();
        assert_eq!(logs, dirs.logs().len(), "{trace}: {all:?}");
        let left = all.iter().any(|name| name.ends_with("-delete") || name.ends_with("-future"));
        assert!(!left, "{trace}: {all:?}");
    }

    pub fn crash(&mut self) {
        if self.loses_power {
            self.disk.crash_machine();
            self.boots += 1;
        } else {
            self.disk.crash_process();
        }
    }
}

/// Runs a test at crash points `from`, `from + step` and so on, and returns the first that is not reached.
pub fn for_each_crash_point(from: u64, step: usize, mut stops: impl FnMut(u64) -> bool) -> u64 {
    (from..).step_by(step).find(|at| !stops(*at)).unwrap()
}

/// The error number with which read `at` fails. The broker treats each of the three in another way.
pub fn read_error(at: u64) -> i32 {
    [libc::EIO, libc::EACCES, libc::EMFILE][at as usize % 3]
}
