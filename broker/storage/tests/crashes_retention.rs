//! Injects a crash at every disk operation of size and time retention, and of truncation below the log start
//! offset.

use crate::common::workload::{Workload, run_with_crash};
use crate::common::{Machine, for_each_crash_point};
use ottla_storage::LogConfig;
use std::sync::Arc;

const NOW: i64 = 1_000;
const RETENTION_MS: i64 = 5_000;
/// A time at which all records have expired.
const LATER: i64 = NOW + 2 * RETENTION_MS;

fn config(retention_bytes: i64, retention_ms: i64) -> Arc<LogConfig> {
    Arc::new(LogConfig {
        segment_bytes: 900,
        index_interval_bytes: 200,
        file_delete_delay_ms: 10,
        retention_bytes,
        retention_ms,
        ..LogConfig::default()
    })
}

/// Applies retention and expects the log start offset to advance.
fn delete_segments(workload: &mut Workload, now: i64) -> Option<()> {
    let before = workload.log()?.lock().log_start_offset();
    workload.delete_segments(now, now + 10)?;
    let start = workload.log()?.lock().log_start_offset();
    assert!(start > before, "no segment was deleted");
    if !workload.loses_power {
        workload.model.checkpointed_start = start as usize;
    }
    Some(())
}

fn retention_scenario(workload: &mut Workload) -> Option<()> {
    workload.create(&config(2_000, -1))?;
    workload.append(25)?;
    delete_segments(workload, NOW)?;
    workload.append(9)?;
    workload.sync()?;
    delete_segments(workload, NOW + 20)?;
    workload.checkpoint()?;
    workload.append(11)?;
    workload.sync()?;
    workload.log()?.lock().set_config(config(-1, RETENTION_MS));
    // This also deletes the active segment.
    workload.retain(LATER)?;
    assert_eq!(workload.model.start, workload.model.acked);
    workload.append(5)?;
    workload.sync()?;
    workload.append(3)?;
    workload.retain(LATER + 20)?;
    workload.append(2)?;
    workload.dirs.shutdown(1);
    Some(())
}

fn truncation_scenario(workload: &mut Workload) -> Option<()> {
    workload.create(&config(-1, -1))?;
    workload.append(30)?;
    workload.sync()?;
    workload.delete_records(50)?;
    workload.checkpoint()?;
    workload.truncate(40)?;
    workload.append(20)?;
    workload.sync()?;
    workload.delete_records(70)?;
    workload.retain(NOW)?;
    workload.checkpoint()?;
    workload.append(2)?;
    let first_left = workload.model.start - 30;
    workload.truncate(first_left)?;
    assert_eq!(workload.model.start, first_left, "the log was fully truncated");
    workload.append(7)?;
    workload.sync()?;
    workload.append(2)?;
    workload.checkpoint()?;
    workload.dirs.shutdown(1);
    Some(())
}

fn retention(seed: u64, at: u64, loses_power: bool) -> bool {
    let machine = Machine::new(seed, 16 << 20, config(2_000, -1), NOW, loses_power);
    run_with_crash(machine, at, retention_scenario)
}

fn truncation(seed: u64, at: u64, loses_power: bool) -> bool {
    let machine = Machine::new(seed, 16 << 20, config(-1, -1), NOW, loses_power);
    run_with_crash(machine, at, truncation_scenario)
}

#[test]
fn a_process_crash_during_retention_preserves_later_records() {
    let operations = for_each_crash_point(0, 1, |at| retention(0, at, false));
    assert!(operations > 100, "only {operations} operations");
}

#[test]
fn a_power_loss_during_retention_preserves_later_synced_records() {
    for seed in 0..2 {
        for_each_crash_point(0, 1, |at| retention(seed, at, true));
    }
}

#[test]
fn truncation_below_the_log_start_offset_is_crash_safe() {
    for_each_crash_point(0, 1, |at| truncation(0, at, false));
    for seed in 0..2 {
        for_each_crash_point(0, 1, |at| truncation(seed, at, true));
    }
}
