//! Injects a crash at every disk operation while a log moves to another disk and back. Exactly one complete
//! log must remain.

use crate::common::values::check;
use crate::common::workload::{Workload, run_with_crash, run_with_failed_read};
use crate::common::{Machine, for_each_crash_point, partition, read_error};
use ottla_storage::{CopyProgress, LogConfig};
use std::path::Path;
use std::sync::Arc;

const NOW: i64 = 1_000;

fn config() -> Arc<LogConfig> {
    Arc::new(LogConfig {
        segment_bytes: 1_200,
        index_interval_bytes: 200,
        file_delete_delay_ms: 10,
        ..LogConfig::default()
    })
}

fn begin_move(workload: &Workload, to: &str) -> Option<()> {
    workload.dirs.begin_move(&partition(), Path::new(to), NOW).ok().filter(|begun| *begun).map(drop)
}

fn copy_step(workload: &Workload) -> Option<CopyProgress> {
    workload.dirs.copy_step(&partition(), 500, NOW).ok()
}

fn finish_move(workload: &Workload) -> Option<()> {
    while copy_step(workload)? != CopyProgress::CaughtUp {}
    workload.dirs.sync_move(&partition()).ok()?;
    workload.dirs.finish_move(&partition(), NOW).ok()?.map(drop)
}

fn scenario(workload: &mut Workload) -> Option<()> {
    workload.create(&config())?;
    workload.append(14)?;
    workload.delete_records(7)?;
    workload.checkpoint()?;
    workload.append(5)?;
    begin_move(workload, "/b")?;
    copy_step(workload)?;
    workload.dirs.cancel_move(&partition());
    workload.dirs.maintain(NOW);
    workload.append(8)?;
    workload.checkpoint()?;
    begin_move(workload, "/b")?;
    copy_step(workload)?;
    copy_step(workload)?;
    workload.append(3)?;
    workload.delete_records(11)?;
    workload.checkpoint()?;
    finish_move(workload)?;
    workload.append(3)?;
    workload.sync()?;
    workload.dirs.maintain(NOW + 10);
    // The first directory's checkpoints are now stale and must not apply when the log returns.
    workload.truncate(22)?;
    workload.append(2)?;
    workload.sync()?;
    begin_move(workload, "/a")?;
    finish_move(workload)?;
    workload.append(3)?;
    workload.sync()?;
    workload.append(2)?;
    workload.dirs.maintain(NOW + 10);
    workload.dirs.shutdown(1);
    Some(())
}

fn run(seed: u64, at: u64, loses_power: bool) -> bool {
    let machine = Machine::new(seed, 16 << 20, config(), NOW, loses_power);
    run_with_crash(machine.with_disks(&["/a", "/b"]), at, scenario)
}

#[test]
fn a_process_crash_during_a_move_leaves_one_complete_log() {
    let operations = for_each_crash_point(0, 1, |at| run(0, at, false));
    assert!(operations > 200, "only {operations} operations");
}

#[test]
fn a_power_loss_during_a_move_preserves_synced_records() {
    for seed in 0..4 {
        for_each_crash_point(0, 1, |at| run(seed, at, true));
    }
}

#[test]
fn a_failed_read_during_a_move_leaves_one_complete_log() {
    let reads = for_each_crash_point(0, 1, |at| {
        let errno = read_error(at);
        let machine = Machine::new(0, 16 << 20, config(), NOW, false).with_disks(&["/a", "/b"]);
        run_with_failed_read(machine, at, errno, scenario)
    });
    assert!(reads > 40, "only {reads} reads");
}

#[test]
fn a_future_log_is_not_promoted_if_its_rename_cannot_be_synced() {
    let machine = Machine::new(0, 16 << 20, config(), NOW, false).with_disks(&["/a", "/b"]);
    let mut workload = Workload::new(&machine);
    workload.create(&config()).unwrap();
    workload.append(5).unwrap();
    begin_move(&workload, "/b").unwrap();
    finish_move(&workload).unwrap();
    // Startup prefers the first directory's log among duplicates, so this direction is the dangerous one.
    begin_move(&workload, "/a").unwrap();
    while copy_step(&workload) != Some(CopyProgress::CaughtUp) {}
    workload.dirs.sync_move(&partition()).unwrap();
    machine.disk.fail_syncs(true);
    assert!(workload.dirs.finish_move(&partition(), NOW).is_err());
    machine.disk.fail_syncs(false);
    // The current log keeps growing, and the abandoned copy must not shadow it after a restart.
    workload.append(3).unwrap();
    drop(workload.dirs);
    machine.disk.crash_process();
    let dirs = machine.start();
    assert_eq!(check(&dirs, &workload.model, 16, "after the failure"), Some(16));
    machine.check_directories(&dirs, "after the failure");
}
