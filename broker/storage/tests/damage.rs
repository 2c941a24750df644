//! Missing, shortened and changed segments: their detection, and the offline repairs.

use crate::common::{Machine, for_each_crash_point, partition};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::compaction::{CleanOptions, clean};
use ottla_storage::salvage::{SalvageError, plan_adoption, plan_intact_prefix, stray_logs};
use ottla_storage::{Disk, LogConfig, LogDirs, LogHandle, verify_range};
use ottla_types::{LeaderEpoch, Offset, TopicId, Uuid};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub const NOW: i64 = 1_000;
pub const TOPIC_ID: TopicId = TopicId(Uuid::from_u128(1));
const DIR: &str = "/data/t-0";
const BATCH_BYTES: u64 = 100;
pub const CLEAN: CleanOptions = CleanOptions {
    high_watermark: Offset::MAX,
    replicated_offset: Offset::MAX,
    now: NOW,
    key_bytes: 1 << 16,
    mark_bytes: 0,
    load_factor: 0.9,
    buffer_bytes: 1_000,
    hash_key: (1, 2),
};

pub fn append(log: &LogHandle, key: u8, epoch: i32) {
    let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
    builder.append(NOW, Some(&[key]), Some(&[7; 31]), &[]).unwrap();
    let batch = RecordBatch::new(&builder.build()).unwrap();
    assert_eq!(batch.bytes.len() as u64, BATCH_BYTES);
    log.lock().append_as_leader(&[batch], LeaderEpoch(epoch), NOW).unwrap();
}

/// A log with segments of ten records, in which every other record supersedes its predecessor.
pub fn written(seed: u64, records: u8) -> (Machine, LogDirs, LogHandle) {
    let config =
        LogConfig { segment_bytes: 10 * BATCH_BYTES, index_interval_bytes: 250, ..LogConfig::default() };
    let machine = Machine::new(seed, 16 << 20, Arc::new(config), NOW, false);
    let dirs = machine.start();
    let log = dirs.create(&partition(), TOPIC_ID, None, machine.config.clone(), NOW).unwrap();
    (0..records).for_each(|offset| append(&log, offset / 2, 0));
    (machine, dirs, log)
}

pub fn offsets(dirs: &LogDirs) -> Range<Offset> {
    let log = dirs.get(&partition()).unwrap();
    verify_range(&log, 0..40, NOW);
    let log = log.lock();
    assert_eq!(log.offline_reason(), None);
    log.log_start_offset()..log.log_end_offset()
}

fn segment(base_offset: Offset) -> PathBuf {
    format!("{DIR}/{base_offset:020}.log").into()
}

fn remove_where(machine: &Machine, matches: impl Fn(&str) -> bool) {
    for entry in machine.disk.list(Path::new(DIR)).unwrap().iter().filter(|entry| matches(&entry.name)) {
        machine.disk.remove_file(&Path::new(DIR).join(&entry.name)).unwrap();
    }
}

/// An earlier build removes the temporary files of a log when it opens it.
fn run_earlier_build(machine: &Machine) {
    remove_where(machine, |name| name.ends_with(".tmp"));
}

#[derive(Debug, Clone, Copy)]
enum Damage {
    Removed(Offset),
    RemovedWithIndexes(Offset),
    Cut(Offset, u64),
    Flipped(Offset, u64),
}
use Damage::{Cut, Flipped, Removed, RemovedWithIndexes};

impl Damage {
    fn apply(self, machine: &Machine) {
        match self {
            Removed(base) => machine.disk.remove_file(&segment(base)).unwrap(),
            RemovedWithIndexes(base) => {
                remove_where(machine, |name| name.starts_with(&format!("{base:020}")))
            }
            Cut(base, bytes) => machine.disk.open(&segment(base)).unwrap().set_len(bytes).unwrap(),
            Flipped(base, position) => machine.disk.flip_bit(&segment(base), position, 2).unwrap(),
        }
        machine.disk.sync_volume(Path::new("/data")).unwrap();
    }
}

fn losses() -> impl Iterator<Item = Damage> {
    let removals = [0, 10, 20, 30].into_iter().flat_map(|base| [Removed(base), RemovedWithIndexes(base)]);
    removals.chain([Cut(0, 400), Cut(10, 0), Cut(10, 250), Cut(20, 300)])
}

#[test]
fn every_start_finds_a_missing_or_shortened_segment() {
    for (is_compacted, reboots) in [(false, false), (false, true), (true, false), (true, true)] {
        for damage in losses() {
            let (mut machine, dirs, log) = written(1, 35);
            if is_compacted {
                clean(&log, &CLEAN, &|_| true).unwrap().unwrap();
            }
            if reboots {
                dirs.flush_all();
            }
            machine.loses_power = reboots;
            machine.crash();
            damage.apply(&machine);
            for _ in 0..2 {
                let (dirs, report) = machine.load();
                assert_eq!(report.failed.len(), 1, "{damage:?}, compacted {is_compacted}, reboots {reboots}");
                assert_eq!(dirs.damaged_logs(), 1);
                dirs.checkpoint();
                machine.crash();
            }
        }
    }
}

#[test]
fn losses_are_found_in_the_log_of_an_earlier_build() {
    for damage in [Removed(0), Removed(10), RemovedWithIndexes(10), Cut(10, 900)] {
        let (mut machine, ..) = written(1, 35);
        machine.crash();
        run_earlier_build(&machine);
        damage.apply(&machine);
        assert_eq!(machine.load().1.failed.len(), 1, "{damage:?}");
    }
}

#[test]
fn retention_and_truncation_by_an_earlier_build_are_not_damage() {
    let (mut machine, ..) = written(1, 35);
    machine.crash();
    run_earlier_build(&machine);
    RemovedWithIndexes(0).apply(&machine);
    machine.disk.rename(&segment(10), &segment(10).with_extension("log.deleted")).unwrap();
    Removed(30).apply(&machine);
    for _ in 0..2 {
        assert_eq!(offsets(&machine.start()), 20..30);
        machine.crash();
    }
}

#[test]
fn a_roll_after_a_truncation_into_a_compacted_range_is_not_damage() {
    let (mut machine, _dirs, log) = written(1, 35);
    clean(&log, &CLEAN, &|_| true).unwrap().unwrap();
    log.lock().truncate_to(15, NOW).unwrap();
    log.lock().roll(NOW).unwrap();
    append(&log, 99, 1);
    for start in 0..3 {
        machine.crash();
        if start == 1 {
            run_earlier_build(&machine);
        }
        assert_eq!(offsets(&machine.start()), 0..16);
    }
}

#[test]
fn verification_finds_a_change_in_any_byte_and_any_loss_of_an_open_log() {
    let flips = (400..500).chain(900..1_000).map(|position| Flipped(10, position));
    for damage in flips.chain(losses()).chain([Cut(30, 200), Flipped(30, 470)]) {
        let (machine, dirs, log) = written(1, 35);
        damage.apply(&machine);
        let mut offset = Some(0);
        while let Some(from) = offset.filter(|offset| *offset < 35) {
            let plan = log.lock().verify_plan(from, NOW);
            offset = plan.and_then(|plan| plan.run(&log, 150)).map(|verified| verified.next_offset);
        }
        assert!(log.lock().damage().is_some(), "{damage:?}");
        assert_eq!(dirs.damaged_logs(), 1);
    }
}

/// Reads from `offset` to the end as a consumer does, and returns the bytes that have passed their checks.
fn checked_bytes(log: &LogHandle, mut offset: Offset, max_bytes: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while offset < 35 {
        let Ok(slice) = log.lock().read_records(offset, max_bytes, true, 35) else { break };
        let check = log.lock().slice_check(&slice, offset);
        if check.run().is_err() {
            assert_eq!(log.lock().take_suspect_offsets(), None);
            break;
        }
        bytes.extend(slice.read().unwrap());
        offset += (slice.bytes / BATCH_BYTES) as Offset;
    }
    bytes
}

#[test]
fn no_changed_bit_passes_the_check_of_a_slice_and_each_takes_the_log_offline() {
    // These batches are the first of a segment, an indexed one, another one, and the last of a segment and the log.
    for (base, index) in [(10, 0), (10, 3), (10, 4), (10, 9), (30, 4)] {
        let offset = base + index;
        for (from, max_bytes) in [(0, 1), (0, 300), (0, 10_000), (offset, 1)] {
            for bit in (0..21 * 8).chain((21 * 8..BATCH_BYTES * 8).step_by(13)) {
                let (machine, dirs, log) = written(1, 35);
                let intact = checked_bytes(&log, from, max_bytes);
                assert_eq!(intact.len() as u64, (35 - from) as u64 * BATCH_BYTES);
                let position = index as u64 * BATCH_BYTES + bit / 8;
                machine.disk.flip_bit(&segment(base), position, (bit % 8) as u8).unwrap();
                let served = checked_bytes(&log, from, max_bytes);
                let case = format!("bit {bit} of offset {offset}, from {from} in steps of {max_bytes}");
                // The sign of the epoch is in order where no predecessor is read.
                if bit != 12 * 8 + 7 {
                    assert!(served.len() as u64 <= (offset - from) as u64 * BATCH_BYTES, "{case}");
                    assert!(intact.starts_with(&served), "{case}");
                    assert_eq!(dirs.damaged_logs(), 1, "{case}");
                }
            }
        }
    }
}

#[test]
fn a_batch_that_is_larger_than_the_buffer_of_a_check_is_verified_to_its_end() {
    let machine = Machine::new(1, 16 << 20, Arc::default(), NOW, false);
    let dirs = machine.start();
    let log = dirs.create(&partition(), TOPIC_ID, None, machine.config.clone(), NOW).unwrap();
    for value_bytes in [10, 65_400, 40_000, 200_000, 10] {
        let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
        builder.append(NOW, None, Some(&vec![7; value_bytes]), &[]).unwrap();
        log.lock()
            .append_as_leader(&[RecordBatch::new(&builder.build()).unwrap()], LeaderEpoch(0), NOW)
            .unwrap();
    }
    let slice = log.lock().read(0, u64::MAX, true, 5).unwrap();
    let check = || log.lock().slice_check(&slice, 0).run();
    for position in (70..slice.bytes).step_by(9_973).chain([slice.bytes - 1]) {
        assert_eq!(check(), Ok(()));
        Flipped(0, position).apply(&machine);
        assert!(check().is_err(), "byte {position}");
        Flipped(0, position).apply(&machine);
    }
}

#[test]
fn a_damaged_record_count_does_not_turn_a_batch_into_a_placeholder() {
    let (mut machine, _dirs, log) = written(1, 35);
    clean(&log, &CLEAN, &|_| true).unwrap().unwrap();
    machine.crash();
    machine.disk.flip_bit(&segment(30), BATCH_BYTES + 60, 0).unwrap();
    let dirs = machine.load().0;
    let log = dirs.get(&partition()).unwrap();
    log.lock().set_config(Arc::new(LogConfig { compact: true, ..LogConfig::default() }));
    assert!(log.lock().read_records(31, 10_000, true, 35).unwrap_err().to_string().contains("CRC"));
}

#[test]
fn a_lookup_by_time_does_not_use_a_damaged_batch() {
    let (machine, dirs, log) = written(1, 35);
    Flipped(0, 80).apply(&machine);
    assert!(log.lock().offset_for_timestamp(NOW).is_err());
    assert_eq!(dirs.damaged_logs(), 1);
}

#[test]
fn a_raised_offset_in_the_last_batch_is_found_at_the_start() {
    for (position, reboots) in [(407, false), (406, true), (405, false)] {
        let (mut machine, dirs, _) = written(1, 35);
        dirs.flush_all();
        dirs.checkpoint();
        machine.loses_power = reboots;
        machine.crash();
        Flipped(30, position).apply(&machine);
        assert!(machine.load().1.failed[0].1.contains("where 34 was written"), "byte {position}");
        machine.crash();
        let disk: Arc<dyn Disk> = Arc::new(machine.disk.clone());
        plan_intact_prefix(&disk, &machine.dirs, &partition()).unwrap().unwrap().execute(&disk).unwrap();
        assert_eq!(offsets(&machine.start()), 0..34);
    }
}

#[test]
fn a_complete_last_batch_that_is_out_of_order_is_not_cut_off_as_a_torn_write() {
    // The changes raise the offset and the epoch of the last batch but one.
    for position in [306, 315] {
        let (mut machine, ..) = written(1, 35);
        machine.crash();
        Flipped(30, position).apply(&machine);
        assert_eq!(machine.load().1.failed.len(), 1, "byte {position}");
        assert_eq!(segment_bytes(&machine), 35 * BATCH_BYTES);
    }
}

#[test]
fn a_truncation_before_the_check_of_a_slice_is_not_damage() {
    let (_machine, dirs, log) = written(1, 35);
    let slice = log.lock().read(10, 1_000, true, 35).unwrap();
    let check = log.lock().slice_check(&slice, 10);
    log.lock().truncate_to(13, NOW).unwrap();
    assert!(check.run().is_err());
    assert_eq!(log.lock().take_suspect_offsets(), None);
    assert_eq!(offsets(&dirs), 0..13);
}

#[test]
fn a_truncation_during_a_verification_is_not_damage() {
    let (_machine, dirs, log) = written(1, 35);
    let plan = log.lock().verify_plan(10, NOW).unwrap();
    log.lock().truncate_to(13, NOW).unwrap();
    assert_eq!(plan.run(&log, u64::MAX), None);
    assert_eq!(offsets(&dirs), 0..13);
}

#[test]
fn a_changed_segment_stays_offline_after_a_restart_until_it_is_restored() {
    let (mut machine, _dirs, log) = written(1, 35);
    Flipped(10, 180).apply(&machine);
    verify_range(&log, 0..35, NOW);
    machine.crash();
    assert!(machine.load().1.failed[0].1.contains("CRC"));
    machine.crash();
    Flipped(10, 180).apply(&machine);
    assert_eq!(offsets(&machine.start()), 0..35);
}

#[test]
fn a_read_error_takes_its_log_offline_and_the_directory_only_if_that_fails_too() {
    for (failing, offline_dirs) in [(segment(10), 0), ("/data".into(), 1)] {
        let (machine, dirs, log) = written(1, 35);
        let slice = log.lock().read(10, 1_000, true, 35).unwrap();
        machine.disk.fail_path(&failing);
        slice.read().unwrap_err();
        assert_eq!(log.lock().take_suspect_offsets(), None);
        assert!(log.lock().offline_reason().is_some());
        assert_eq!(dirs.offline_dirs().len(), offline_dirs);
    }
}

fn segment_bytes(machine: &Machine) -> u64 {
    let dirs = machine.disk.list(Path::new("/data")).unwrap().into_iter().filter(|entry| entry.is_dir);
    let files = dirs.flat_map(|dir| machine.disk.list(&Path::new("/data").join(dir.name)).unwrap());
    files.filter(|file| file.name.ends_with(".log")).map(|file| file.len_bytes).sum()
}

#[test]
fn the_intact_prefix_is_kept_and_the_rest_set_aside_despite_a_power_loss_at_any_point() {
    let cases = [
        (Flipped(10, 480), 0..14),
        (Flipped(10, 406), 0..14),
        (Flipped(0, 80), 0..0),
        (Cut(10, 250), 0..12),
        (Removed(0), 10..35),
        (Removed(20), 0..20),
        (Removed(30), 0..30),
    ];
    for (damage, kept) in cases {
        for_each_crash_point(0, 1, |at| {
            let (mut machine, dirs, _) = written(at, 35);
            dirs.flush_all();
            machine.crash();
            damage.apply(&machine);
            let (disk, paths): (Arc<dyn Disk>, _) = (Arc::new(machine.disk.clone()), machine.dirs.clone());
            let plan = || plan_intact_prefix(&disk, &paths, &partition()).unwrap();
            let (bytes, operations) = (segment_bytes(&machine), machine.disk.operations());
            let first = plan().unwrap();
            assert_eq!(first.start_offset..first.end_offset, kept, "{damage:?}");
            assert_eq!(machine.disk.operations(), operations, "planning changes nothing");
            machine.disk.crash_at(at);
            machine.loses_power = first.execute(&disk).is_err();
            machine.crash();
            plan().iter().for_each(|again| again.execute(&disk).unwrap());
            assert_eq!(plan(), None);
            assert_eq!(offsets(&machine.start()), kept, "{damage:?} at {at}");
            assert!(segment_bytes(&machine) >= bytes, "{damage:?} at {at}");
            machine.loses_power
        });
    }
}

#[test]
fn a_stray_log_is_adopted_only_in_place_of_an_empty_one() {
    for_each_crash_point(0, 1, |at| {
        let (mut machine, dirs, _) = written(at, 35);
        dirs.forget_replica(&partition(), TOPIC_ID).unwrap();
        let log = dirs.create(&partition(), TOPIC_ID, None, machine.config.clone(), NOW).unwrap();
        let (disk, paths): (Arc<dyn Disk>, _) = (Arc::new(machine.disk.clone()), machine.dirs.clone());
        let stray = stray_logs(&disk, &paths).unwrap().remove(0);
        assert_eq!((stray.topic_id, stray.end_offset, &stray.damage), (Some(TOPIC_ID), 35, &None));
        append(&log, 0, 1);
        assert!(matches!(plan_adoption(&disk, &paths, &stray), Err(SalvageError::Occupied { .. })));
        log.lock().truncate_fully_and_start_at(50, NOW).unwrap();
        dirs.checkpoint();
        disk.sync_volume(&paths[0]).unwrap();
        machine.disk.crash_at(at);
        machine.loses_power = plan_adoption(&disk, &paths, &stray).unwrap().execute(&disk).is_err();
        machine.crash();
        if disk.try_exists(&stray.path).unwrap() {
            plan_adoption(&disk, &paths, &stray).unwrap().execute(&disk).unwrap();
        }
        assert_eq!(offsets(&machine.start()), 0..35);
        machine.loses_power
    });
}
