//! Records that were set aside outlive the truncation that follows.

use crate::durability::append;
use ottla_storage::sim_disk::SimDisk;
use ottla_storage::{DirsOptions, Disk, FsDisk, LogConfig, LogDirs, LogHandle, names};
use ottla_types::{BrokerId, TopicId, TopicPartition, random_uuid};
use std::path::Path;
use std::sync::Arc;

/// Six batches of equal size in three segments.
fn filled(disk: Arc<dyn Disk>, dir: &Path) -> LogHandle {
    let options =
        DirsOptions { dirs: vec![dir.into()], node_id: BrokerId(1), cluster_id: None, boot_id: "a".into() };
    let dirs = LogDirs::open(disk, &options).unwrap();
    let config = Arc::new(LogConfig { segment_bytes: 2_500, ..LogConfig::default() });
    let log = dirs.create(&TopicPartition::new("t", 0), TopicId(random_uuid()), None, config, 0).unwrap();
    (0..6).for_each(|_| append(&log, 1_000).unwrap());
    assert_eq!(log.lock().segment_count(), 3);
    log
}

fn batches(disk: &dyn Disk, dir: &Path) -> Vec<u8> {
    let mut entries = disk.list(dir).unwrap();
    entries.retain(|entry| entry.name.ends_with(names::LOG));
    entries.sort();
    entries.iter().flat_map(|entry| disk.read_all(&dir.join(&entry.name)).unwrap()).collect()
}

#[test]
fn the_stray_log_has_exactly_the_truncated_batches_with_and_without_hard_links() {
    for offset in 0..6 {
        let (folder, simulated) = (tempfile::tempdir().unwrap(), SimDisk::new(0));
        for disk in [Arc::new(FsDisk) as Arc<dyn Disk>, Arc::new(simulated.clone())] {
            let log = filled(disk.clone(), folder.path());
            let all = batches(&*disk, log.lock().dir());
            let plan = log.lock().set_aside_plan(offset).unwrap();
            plan.run().unwrap();
            log.lock().truncate_to(offset, 0).unwrap();
            (0..6).for_each(|_| append(&log, 900).unwrap());
            simulated.crash_machine();
            assert_eq!(batches(&*disk, plan.path()), all[all.len() / 6 * offset as usize..]);
        }
    }
}

#[test]
fn a_full_disk_leaves_no_partial_stray_log() {
    let disk = SimDisk::new(0);
    let plan = filled(Arc::new(disk.clone()), Path::new("/data")).lock().set_aside_plan(0).unwrap();
    disk.set_capacity(disk.used_bytes() + 3_000);
    assert!(plan.run().unwrap_err().is_full());
    assert!(!disk.exists(plan.path()));
}
