//! Deletions on a volume without a free byte, and their durability.

use crate::common::{Machine, for_each_crash_point, partition};
use crate::damage::{CLEAN, NOW, TOPIC_ID, append, offsets, written};
use bytes::Bytes;
use ottla_storage::compaction::{CleanError, clean};
use ottla_storage::{MetadataLog, sync_log_start};
use std::sync::Arc;

const EXPIRED: i64 = NOW + 8 * 24 * 3_600_000;

fn fill(machine: &Machine) -> u64 {
    machine.disk.set_capacity(machine.disk.used_bytes());
    machine.disk.used_bytes()
}

#[test]
fn retention_needs_no_space_and_survives_a_crash_at_any_point() {
    for (records, loses_power) in [(9, false), (9, true), (35, false), (35, true)] {
        for_each_crash_point(0, 1, |at| {
            let (mut machine, dirs, log) = written(at, records - 4);
            dirs.flush_all();
            (0..4).for_each(|key| append(&log, key, 0));
            log.lock().sync().unwrap();
            let (used, end) = (fill(&machine), i64::from(records));
            machine.disk.crash_at(at);
            let applied = log.lock().apply_retention(end, EXPIRED);
            let has_stopped = machine.disk.has_stopped();
            if !has_stopped {
                assert!(applied.unwrap());
                assert!(used - machine.disk.used_bytes() >= 95 * u64::from(records));
                assert_eq!(offsets(&dirs), end..end);
            }
            machine.loses_power = loses_power;
            machine.crash();
            assert_eq!(offsets(&machine.start()).end, end, "{records} records, crash at {at}");
            has_stopped
        });
    }
}

#[test]
fn a_synced_log_start_offset_needs_no_space_and_survives_a_power_loss() {
    for seed in 0..20 {
        let (mut machine, _dirs, log) = written(seed, [9, 35][seed as usize % 2]);
        fill(&machine);
        log.lock().delete_records_before(7).unwrap();
        assert_eq!(log.lock().durable_start_offset(), 0);
        sync_log_start(&log, NOW).unwrap();
        assert_eq!(log.lock().durable_start_offset(), 7);
        machine.loses_power = seed > 1;
        machine.crash();
        assert_eq!(offsets(&machine.start()).start, 7);
    }
}

#[test]
fn a_log_start_offset_whose_sync_failed_is_not_durable() {
    let (machine, _dirs, log) = written(1, 9);
    log.lock().delete_records_before(7).unwrap();
    machine.disk.fail_syncs(true);
    sync_log_start(&log, NOW).unwrap_err();
    assert_eq!(log.lock().durable_start_offset(), 0);
}

#[test]
fn deleting_a_compacted_log_needs_no_space_and_does_not_make_it_lost() {
    let (mut machine, dirs, log) = written(1, 35);
    clean(&log, &CLEAN, &|_| true).unwrap().unwrap();
    fill(&machine);
    assert!(dirs.delete(&partition(), NOW).unwrap());
    dirs.maintain(NOW);
    assert!(machine.disk.used_bytes() < 500);
    machine.crash();
    machine.start().create(&partition(), TOPIC_ID, None, Arc::default(), NOW).unwrap();
}

#[test]
fn compaction_needs_room_for_one_output_segment_only() {
    let (machine, dirs, log) = written(1, 35);
    let used = fill(&machine);
    machine.disk.set_capacity(used + 400);
    assert!(matches!(clean(&log, &CLEAN, &|_| true), Err(CleanError::InsufficientSpace { .. })));
    assert!(machine.disk.used_bytes() < used + 10, "the output is discarded");
    assert_eq!(dirs.full_dirs(), []);
    machine.disk.set_capacity(used + 600);
    assert_eq!(clean(&log, &CLEAN, &|_| true).unwrap().unwrap().written_bytes, 1_500);
}

#[test]
fn the_metadata_log_finds_space_after_another_program_took_the_released_reserve() {
    let mut machine = Machine::new(1, 64 << 20, Arc::default(), NOW, false);
    let (log_dir, trusted) = machine.start().metadata_dir().unwrap();
    let (mut metadata, _) = MetadataLog::open(log_dir, trusted, NOW).unwrap();
    for index in 1..5 {
        fill(&machine);
        metadata.append(&[(index, 1, Bytes::from("entry"))], NOW).unwrap();
    }
    machine.crash();
    machine.disk.set_capacity(64 << 20);
    assert_eq!(machine.start().full_dirs(), []);
}

#[test]
fn an_unsynced_segment_below_the_log_start_offset_costs_no_synced_record() {
    for seed in 0..10 {
        let (mut machine, _dirs, log) = written(seed, 35);
        log.lock().delete_records_before(25).unwrap();
        sync_log_start(&log, NOW).unwrap();
        machine.crash();
        machine.start().get(&partition()).unwrap().lock().sync().unwrap();
        machine.loses_power = true;
        machine.crash();
        assert_eq!(offsets(&machine.start()), 25..35);
    }
}
