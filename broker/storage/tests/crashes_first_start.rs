//! Injects a crash at every disk operation of a first startup that formats two log directories on separate
//! disks.

use crate::common::{Machine, for_each_crash_point};
use ottla_storage::{Disk, LogConfig, LogDirs};
use ottla_types::DirectoryId;
use std::collections::BTreeSet;
use std::sync::Arc;

const NOW: i64 = 1_000;
const RESERVE_BYTES: u64 = 8 << 20;

/// Asserts that the directories are fully formatted and returns their ids.
fn check(machine: &Machine, dirs: &LogDirs, trace: &str) -> Vec<DirectoryId> {
    assert_eq!(dirs.cluster_id(), "c", "{trace}");
    assert!(dirs.offline_dirs().is_empty(), "{trace}: {:?}", dirs.offline_dirs());
    let ids = dirs.directory_ids();
    let different: BTreeSet<_> = ids.iter().filter(|id| **id != DirectoryId::ZERO).collect();
    assert_eq!(different.len(), machine.dirs.len(), "{trace}: {ids:?}");
    for dir in &machine.dirs {
        let entries = machine.disk.list(dir).unwrap();
        let reserves = entries.iter().filter(|entry| entry.len_bytes == RESERVE_BYTES).count();
        assert_eq!(reserves, 1, "{trace}: {entries:?}");
    }
    ids
}

fn run_with_crash(seed: u64, at: u64, loses_power: bool) -> bool {
    let config = Arc::new(LogConfig::default());
    let machine = Machine::new(seed, 100 << 20, config, NOW, loses_power);
    let mut machine = machine.with_disks(&["/a", "/b"]);
    machine.dirs.iter_mut().for_each(|dir| dir.push("data"));
    let stopped = machine.open_until_crash(at);
    machine.crash();
    machine.open_until_crash(at / 2);
    machine.crash();
    let trace = format!("seed {seed}, operation {at}, power loss {loses_power}");
    let dirs = machine.start();
    let ids = check(&machine, &dirs, &trace);
    drop(dirs);
    machine.crash();
    // Formatting is durable, so the cluster id can now be read from disk.
    machine.cluster_id = None;
    assert_eq!(check(&machine, &machine.start(), &trace), ids, "{trace}");
    stopped
}

#[test]
fn the_next_startup_completes_interrupted_formatting() {
    for loses_power in [false, true] {
        let operations = for_each_crash_point(0, 1, |at| run_with_crash(at, at, loses_power));
        assert!(operations > 20, "only {operations} operations");
    }
}
