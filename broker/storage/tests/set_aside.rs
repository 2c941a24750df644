//! Records that were set aside outlive the truncation that follows.

use crate::common::for_each_crash_point;
use crate::durability::append;
use ottla_storage::sim_disk::SimDisk;
use ottla_storage::{DirsOptions, Disk, FsDisk, LogConfig, LogDirs, LogHandle, StagedStray, names};
use ottla_types::{BrokerId, TopicId, TopicPartition, random_uuid};
use std::path::Path;
use std::sync::Arc;

fn open(disk: Arc<dyn Disk>, dir: &Path) -> LogDirs {
    let options =
        DirsOptions { dirs: vec![dir.into()], node_id: BrokerId(1), cluster_id: None, boot_id: "a".into() };
    LogDirs::open(disk, &options).unwrap()
}

/// Six batches of equal size in three segments.
fn filled(disk: Arc<dyn Disk>, dir: &Path) -> LogHandle {
    let dirs = open(disk, dir);
    let config = Arc::new(LogConfig { segment_bytes: 2_500, ..LogConfig::default() });
    let log = dirs.create(&TopicPartition::new("t", 0), TopicId(random_uuid()), None, config, 0).unwrap();
    (0..6).for_each(|_| append(&log, 1_000).unwrap());
    assert_eq!(log.lock().segment_count(), 3);
    dirs.flush_all();
    log
}

fn batches(disk: &dyn Disk, dir: &Path) -> Vec<u8> {
    let mut entries = disk.list(dir).unwrap();
    entries.retain(|entry| entry.name.ends_with(names::LOG));
    entries.sort();
    entries.iter().flat_map(|entry| disk.read_all(&dir.join(&entry.name)).unwrap()).collect()
}

fn staged(log: &LogHandle, offset: i64) -> StagedStray {
    log.lock().set_aside_plan(offset).unwrap().run().unwrap()
}

fn copies(disk: &SimDisk) -> Vec<String> {
    let entries = disk.list(Path::new("/data")).unwrap();
    entries.into_iter().map(|entry| entry.name).filter(|name| name.starts_with("t-0.")).collect()
}

#[test]
fn the_stray_log_has_exactly_the_truncated_batches_with_and_without_hard_links() {
    for offset in 0..6 {
        let (folder, simulated) = (tempfile::tempdir().unwrap(), SimDisk::new(0));
        for disk in [Arc::new(FsDisk) as Arc<dyn Disk>, Arc::new(simulated.clone())] {
            let log = filled(disk.clone(), folder.path());
            let all = batches(&*disk, log.lock().dir());
            let copy = staged(&log, offset);
            let outcome = log.lock().truncate_beside(Some(copy), |log| log.truncate_to(offset, 0));
            outcome.truncated.unwrap();
            (0..6).for_each(|_| append(&log, 900).unwrap());
            simulated.crash_machine();
            assert_eq!(batches(&*disk, &outcome.stray.unwrap()), all[all.len() / 6 * offset as usize..]);
        }
    }
}

#[test]
fn a_full_disk_leaves_no_partial_stray_log() {
    let disk = SimDisk::new(0);
    let plan = filled(Arc::new(disk.clone()), Path::new("/data")).lock().set_aside_plan(0).unwrap();
    disk.set_capacity(disk.used_bytes() + 3_000);
    assert!(plan.run().unwrap_err().is_full());
    assert_eq!(copies(&disk), [""; 0]);
}

#[test]
fn a_log_that_keeps_its_records_leaves_no_copy() {
    let disk = SimDisk::new(0);
    let log = filled(Arc::new(disk.clone()), Path::new("/data"));
    drop(staged(&log, 1));
    assert_eq!(copies(&disk), [""; 0]);

    let copy = staged(&log, 1);
    let outcome = log.lock().truncate_beside(Some(copy), |log| log.truncate_to(6, 0));
    assert_eq!(outcome.stray, None);
    assert_eq!(copies(&disk), [""; 0]);
}

#[test]
fn a_crash_before_the_truncation_leaves_no_stray_log() {
    let folder = tempfile::tempdir().unwrap();
    let log = filled(Arc::new(FsDisk), folder.path());
    let all = batches(&FsDisk, log.lock().dir());
    std::mem::forget(staged(&log, 1));
    drop(log);

    let dirs = open(Arc::new(FsDisk), folder.path());
    dirs.load(1, 0, &|_, _| Arc::new(LogConfig::default()));
    assert_eq!(dirs.stray_logs().unwrap(), []);
    assert_eq!(batches(&FsDisk, &folder.path().join("t-0")), all);
}

#[test]
fn each_record_is_in_the_log_or_in_a_stray_log_after_a_power_loss_at_any_point() {
    let data = Path::new("/data");
    for_each_crash_point(0, 1, |at| {
        let disk = SimDisk::new(at);
        let log = filled(Arc::new(disk.clone()), data);
        let all = batches(&disk, log.lock().dir());
        let plan = log.lock().set_aside_plan(1).unwrap();
        disk.crash_at(at);
        if let Ok(copy) = plan.run() {
            let _ = log.lock().truncate_beside(Some(copy), |log| log.truncate_to(1, 0));
        }
        let was_interrupted = disk.has_stopped();
        disk.crash_machine();
        match copies(&disk).iter().find(|name| name.ends_with(names::STRAY_DIR)) {
            Some(stray) => assert_eq!(batches(&disk, &data.join(stray)), all[all.len() / 6..], "at {at}"),
            None => assert_eq!(batches(&disk, &data.join("t-0")), all, "at {at}"),
        }
        was_interrupted
    });
}
