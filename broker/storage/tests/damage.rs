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
