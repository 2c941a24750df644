//! Runs a workload on one log until an injected crash, then verifies recovery against a model.

use super::values::{Model, batch, check, content};
use super::{Machine, partition};
use ottla_storage::sim_disk::SimDisk;
use ottla_storage::{Disk, LogConfig, LogDirs, LogHandle};
use ottla_types::{LeaderEpoch, Offset, TimestampMs, TopicId, Uuid};
use std::sync::Arc;

/// Applies each operation to the log and the model. Methods return `None` once the disk has stopped.
pub struct Workload {
    pub dirs: LogDirs,
    pub model: Model,
    pub loses_power: bool,
    disk: SimDisk,
    now: TimestampMs,
    value: u8,
    epoch: i32,
}

impl Workload {
    pub fn new(machine: &Machine) -> Self {
        let (dirs, model) = (machine.start(), Model::default());
        let (disk, now) = (machine.disk.clone(), machine.now);
        Self { dirs, model, loses_power: machine.loses_power, disk, now, value: 0, epoch: 0 }
    }

    pub fn log(&self) -> Option<LogHandle> {
        self.dirs.get(&partition())
    }

    pub fn create(&self, config: &Arc<LogConfig>) -> Option<()> {
        let id = TopicId(Uuid::from_u128(1));
        self.dirs.create(&partition(), id, None, Arc::clone(config), self.now).ok().map(drop)
    }

    /// Appends batches of two records.
    pub fn append(&mut self, count: usize) -> Option<()> {
        for _ in 0..count {
            self.value = self.value % 250 + 1;
            self.model.appending(self.value, self.epoch);
            let (new, epoch) = (batch(self.value), LeaderEpoch(self.epoch));
            self.log()?.lock().append_as_leader(&[new], epoch, self.now).ok()?;
            self.model.appended();
        }
        Some(())
    }

    pub fn sync(&mut self) -> Option<()> {
        self.log()?.lock().sync().ok()?;
        self.model.synced = self.model.acked;
        Some(())
    }

    /// Syncs the log and checkpoints its recovery point and log start offset.
    pub fn checkpoint(&mut self) -> Option<()> {
        self.dirs.flush_all();
        let reached = self.log()?.lock().recovery_point() as usize;
        self.model.synced = self.model.synced.max(reached.min(self.model.acked));
        if !self.dirs.offline_dirs().is_empty() {
            return None;
        }
        self.model.checkpointed_start = self.log()?.lock().log_start_offset() as usize;
        Some(())
    }

    pub fn truncate(&mut self, offset: usize) -> Option<()> {
        self.model.truncating(offset);
        let log = self.log()?;
        let mut log = log.lock();
        log.truncate_to(offset as Offset, self.now).ok()?;
        self.model.truncated(offset, log.log_start_offset() as usize);
        self.epoch += 1;
        Some(())
    }

    pub fn delete_records(&mut self, start: usize) -> Option<()> {
        self.model.start = start;
        self.log()?.lock().delete_records_before(start as Offset).ok().map(drop)
    }

    pub fn retain(&mut self, now: TimestampMs) -> Option<()> {
        let log = self.log()?;
        let mut log = log.lock();
        let end = log.log_end_offset();
        let before = std::mem::replace(&mut self.model.start, end as usize);
        log.apply_retention(end, now).ok()?;
        self.model.start = before.max(log.log_start_offset() as usize);
        Some(())
    }

    /// Deletes segments at `now` and expects their files to be unlinked at `later`.
    pub fn delete_segments(&mut self, now: TimestampMs, later: TimestampMs) -> Option<()> {
        self.retain(now)?;
        let files = self.deleted_files()?;
        assert!(!files.is_empty(), "no segment was deleted");
        self.append(3)?;
        self.retain(later)?;
        // Retention does not report a failed unlink, but the listing detects a stopped disk.
        let left = self.deleted_files()?;
        assert!(files.iter().all(|file| !left.contains(file)), "{files:?} of {left:?}");
        Some(())
    }

    fn deleted_files(&self) -> Option<Vec<String>> {
        let dir = self.log()?.lock().dir().to_owned();
        let names = self.disk.list(&dir).ok()?.into_iter().map(|entry| entry.name);
        Some(names.filter(|name| name.ends_with(".deleted")).collect())
    }
}

/// Crashes the workload at disk operation `at`, then crashes recovery several times. The recovered log must
/// match the model, be stable across restarts and accept appends. Returns true if the crash point was
/// reached.
pub fn run_with_crash(
    mut machine: Machine,
    at: u64,
    scenario: impl FnOnce(&mut Workload) -> Option<()>,
) -> bool {
    let mut workload = Workload::new(&machine);
    machine.disk.crash_at(at);
    let completed = scenario(&mut workload).is_some();
    let stopped = machine.disk.has_stopped();
    assert!(completed || stopped, "operation {at}: the workload failed without a crash");
    let Workload { dirs, model, loses_power, .. } = workload;
    drop(dirs);
    let trace = format!("seed {}, operation {at}, power loss {loses_power}", machine.seed);
    machine.crash();
    for step in [1, 3, 6, 11] {
        machine.open_until_crash(step + at % 5);
        machine.crash();
    }
    let dirs = machine.start();
    let end = check(&dirs, &model, model.guaranteed(loses_power), &trace);
    machine.check_directories(&dirs, &trace);
    drop(dirs);
    machine.disk.crash_process();
    let mut workload = Workload::new(&machine);
    assert_eq!(
        check(&workload.dirs, &model, 0, &trace),
        end,
        "{trace}: a second recovery gave a different result"
    );
    workload.model = model;
    resume(workload, &machine.config, &trace);
    stopped
}

/// Fails read `at` of the scenario with `errno`, and checks that the next start has every acknowledged record.
/// Returns true if that read was reached.
pub fn run_with_failed_read(
    mut machine: Machine,
    at: u64,
    errno: i32,
    scenario: impl FnOnce(&mut Workload) -> Option<()>,
) -> bool {
    let trace = format!("read {at}, errno {errno}");
    let mut workload = Workload::new(&machine);
    machine.disk.fail_read_at(at, errno);
    let completed = scenario(&mut workload).is_some();
    let has_failed = machine.disk.end_read_failure();
    assert!(completed || has_failed, "{trace}: the workload failed on a sound disk");
    let Workload { dirs, model, .. } = workload;
    drop(dirs);
    machine.crash();
    let dirs = machine.start();
    check(&dirs, &model, model.guaranteed(false), &trace);
    machine.check_directories(&dirs, &trace);
    has_failed
}

fn resume(mut workload: Workload, config: &Arc<LogConfig>, trace: &str) {
    (workload.value, workload.epoch) = (200, 99);
    workload.create(config).unwrap();
    let (start, found, end) = {
        let log = workload.log().unwrap();
        let mut log = log.lock();
        (log.log_start_offset() as usize, content(&mut log), log.log_end_offset() as usize)
    };
    workload.model.values = vec![(0, 0); start];
    workload.model.values.extend(found);
    assert_eq!(workload.model.values.len(), end, "{trace}");
    workload.model.appended();
    workload.append(20).unwrap_or_else(|| panic!("{trace}: cannot append after the crash"));
    workload.sync().unwrap();
    check(&workload.dirs, &workload.model, end + 40, trace);
}
