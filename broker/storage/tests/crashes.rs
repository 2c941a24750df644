//! Injects a crash at every disk operation of a workload that appends, syncs, truncates, rolls and deletes.

use crate::common::workload::{Workload, run_with_crash};
use crate::common::{Machine, for_each_crash_point};
use ottla_storage::LogConfig;
use std::sync::Arc;

const NOW: i64 = 1_000;

fn config() -> Arc<LogConfig> {
    Arc::new(LogConfig {
        segment_bytes: 2_500,
        index_interval_bytes: 200,
        file_delete_delay_ms: 10,
        ..LogConfig::default()
    })
}

fn scenario(workload: &mut Workload) -> Option<()> {
    workload.create(&config())?;
    workload.append(12)?;
    workload.sync()?;
    workload.append(15)?;
    workload.checkpoint()?;
    workload.append(20)?;
    workload.truncate(62)?;
    workload.append(7)?;
    workload.truncate(40)?;
    workload.append(30)?;
    workload.delete_records(67)?;
    workload.delete_segments(NOW, NOW + 100)?;
    workload.checkpoint()?;
    workload.append(5)?;
    workload.log()?.lock().roll(NOW).ok()?;
    workload.append(3)?;
    workload.dirs.maintain(NOW);
    workload.append(3)?;
    workload.sync()?;
    workload.dirs.shutdown(1);
    Some(())
}

fn run(seed: u64, at: u64, loses_power: bool) -> bool {
    run_with_crash(Machine::new(seed, 16 << 20, config(), NOW, loses_power), at, scenario)
}

#[test]
fn a_process_crash_preserves_acknowledged_records() {
    for seed in 0..2 {
        let operations = for_each_crash_point(0, 1, |at| run(seed, at, false));
        assert!(operations > 100, "only {operations} operations");
    }
}

#[test]
fn a_power_loss_preserves_synced_records() {
    for seed in 0..6 {
        for_each_crash_point(0, 1, |at| run(seed, at, true));
    }
}
