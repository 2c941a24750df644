//! Damaged and missing files at startup, transient errors, failed syncs and group syncs.

use crate::common::Machine;
use bytes::Bytes;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::{
    AppendError, CreateError, Disk, LogConfig, LogDirs, LogHandle, MetadataLog, sync_together,
};
use ottla_types::{LeaderEpoch, TopicId, TopicPartition, Uuid};
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const NOW: i64 = 1_000;
const FIRST_SEGMENT: &str = "/data/t-0/00000000000000000000.log";

pub fn machine(seed: u64) -> Machine {
    Machine::new(seed, 16 << 20, Arc::new(LogConfig::default()), NOW, false)
}

pub fn log_of(dirs: &LogDirs, index: i32) -> Result<LogHandle, CreateError> {
    dirs.create(&TopicPartition::new("t", index), TopicId(Uuid::from_u128(1)), None, Arc::default(), NOW)
}

fn batch(bytes: usize) -> RecordBatch {
    let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
    builder.append(NOW, None, Some(&vec![7; bytes]), &[]).unwrap();
    RecordBatch::new(&builder.build()).unwrap()
}

pub fn append(log: &LogHandle, bytes: usize) -> Result<(), AppendError> {
    log.lock().append_as_leader(&[batch(bytes)], LeaderEpoch(0), NOW).map(drop)
}

pub fn end_of(dirs: &LogDirs, index: i32) -> Option<i64> {
    log_of(dirs, index).ok().map(|log| log.lock().log_end_offset())
}

pub fn lose_power(machine: &mut Machine) {
    machine.loses_power = true;
    machine.crash();
}

fn files_in(machine: &Machine, dir: &str) -> Vec<PathBuf> {
    let entries = machine.disk.list(Path::new(dir)).unwrap().into_iter();
    entries.filter(|entry| entry.len_bytes > 0).map(|entry| Path::new(dir).join(entry.name)).collect()
}

/// One copy of the machine for each way of damaging the file.
fn damaged(machine: &Machine, path: &Path) -> [(&'static str, Machine); 5] {
    ["emptied", "halved", "removed", "not text", "a directory"].map(|how| {
        let copy = machine.copy();
        let file = copy.disk.open(path).unwrap();
        match how {
            "emptied" => file.set_len(0),
            "halved" => file.set_len(file.len().unwrap() / 2),
            "removed" => copy.disk.remove_file(path),
            "not text" => file.write_all_at(&[IoSlice::new(&[0xff])], 0),
            _ => copy.disk.remove_file(path).and_then(|()| copy.disk.create_dir(path)),
        }
        .unwrap();
        (how, copy)
    })
}

#[test]
fn a_damaged_file_leaves_its_log_complete_or_offline_and_spares_other_logs() {
    let mut machine = machine(1);
    let dirs = machine.start();
    for index in 0..20 {
        append(&log_of(&dirs, index % 2).unwrap(), 1_000).unwrap();
    }
    dirs.shutdown(1);
    machine.crash();
    for path in files_in(&machine, "/data/t-0") {
        for (how, mut machine) in damaged(&machine, &path) {
            for start in 0..3 {
                let (dirs, _) = machine.load();
                assert!(matches!(end_of(&dirs, 0), None | Some(10)), "{path:?} {how}, start {start}");
                append(&log_of(&dirs, 1).unwrap(), 10)
                    .unwrap_or_else(|error| panic!("{path:?} {how}: {error}"));
                dirs.checkpoint();
                machine.crash();
            }
        }
    }
}

#[test]
fn an_emptied_segment_is_noticed_after_a_kill_whether_it_is_active_or_closed() {
    for rolls in [false, true] {
        let mut machine = machine(1);
        let log = log_of(&machine.start(), 0).unwrap();
        append(&log, 10).unwrap();
        if rolls {
            log.lock().roll(NOW).unwrap();
            append(&log, 10).unwrap();
        }
        machine.crash();
        machine.disk.create(Path::new(FIRST_SEGMENT)).unwrap();
        assert_eq!(machine.load().1.failed.len(), 1, "rolls: {rolls}");
    }
}

#[test]
fn a_metadata_log_opens_with_all_applied_entries_or_not_at_all() {
    let open = |machine: &Machine| {
        let (log_dir, trust) = machine.start().metadata_dir().unwrap();
        MetadataLog::open(log_dir, trust, NOW)
    };
    let mut machine = machine(1);
    let (mut log, _) = open(&machine).unwrap();
    log.save_snapshot(1, 1, b"image", NOW).unwrap();
    log.append(&(2..12).map(|index| (index, 1, Bytes::from("entry"))).collect::<Vec<_>>(), NOW).unwrap();
    log.sync().unwrap();
    log.record_applied(11).unwrap();
    machine.crash();
    assert_eq!(open(&machine).unwrap().1.entries.len(), 10);
    let dir = "/data/__cluster_metadata-0";
    for path in files_in(&machine, dir) {
        for (how, machine) in damaged(&machine, &path) {
            let before = machine.disk.read_all(&path).ok();
            match open(&machine) {
                Ok((_, found)) => {
                    assert!(found.snapshot.is_some() && found.entries.len() == 10, "{path:?} {how}")
                }
                Err(_) => assert_eq!(machine.disk.read_all(&path).ok(), before, "{path:?} {how} was changed"),
            }
        }
    }
    machine.disk.remove_dir_all(Path::new(dir)).unwrap();
    assert!(open(&machine).is_err());
}

#[test]
fn records_of_a_failed_sync_are_written_again_by_the_next_process() {
    for seed in 0..5 {
        let mut machine = machine(seed);
        let dirs = machine.start();
        dirs.record_registration(ottla_types::BrokerEpoch(1));
        let log = log_of(&dirs, 0).unwrap();
        append(&log, 10_000).unwrap();
        machine.disk.fail_syncs(true);
        log.lock().sync().unwrap_err();
        machine.disk.fail_syncs(false);
        machine.crash();
        let dirs = machine.start();
        assert_eq!(dirs.previous_run(), None);
        log_of(&dirs, 0).unwrap().lock().sync().unwrap();
        lose_power(&mut machine);
        assert_eq!(end_of(&machine.start(), 0), Some(1));
    }
}

#[test]
fn operations_can_be_retried_after_descriptor_exhaustion() {
    let mut machine = machine(1);
    let dirs = machine.start();
    let log = log_of(&dirs, 0).unwrap();
    let operations: [&dyn Fn() -> bool; 5] = [
        &|| log_of(&dirs, 1).is_ok(),
        &|| append(&log, 10).is_ok(),
        &|| log.lock().roll(NOW).is_ok(),
        &|| append(&log, 10).is_ok() && log.lock().roll(NOW).is_ok(),
        &|| log.lock().truncate_to(1, NOW).is_ok(),
    ];
    for (index, operation) in operations.iter().enumerate() {
        dirs.flush_all();
        machine.disk.exhaust_descriptors(true);
        assert!(!operation(), "operation {index}");
        machine.disk.exhaust_descriptors(false);
        assert!(operation(), "operation {index}");
    }
    machine.disk.exhaust_descriptors(true);
    assert!(log.lock().sync().unwrap_err().is_transient());
    machine.disk.exhaust_descriptors(false);
    log.lock().sync().unwrap();
    lose_power(&mut machine);
    assert_eq!(end_of(&machine.start(), 0), Some(1));
}

#[test]
fn a_lost_sector_is_a_torn_write_at_any_batch_alignment() {
    for first_offset in [1, 300, 70_000, 1 << 33] {
        for left in 1..16 {
            let mut machine = machine(1);
            let log = log_of(&machine.start(), 0).unwrap();
            log.lock().truncate_fully_and_start_at(first_offset, NOW).unwrap();
            let filling = (0..).find(|bytes| batch(*bytes).bytes.len() == 512 - left).unwrap();
            for bytes in [filling, 100, 100] {
                append(&log, bytes).unwrap();
            }
            let file = machine.disk.open(format!("/data/t-0/{first_offset:020}.log").as_ref()).unwrap();
            file.write_all_at(&[IoSlice::new(&vec![0; left])], 512 - left as u64).unwrap();
            machine.disk.sync_volume(Path::new("/data")).unwrap();
            lose_power(&mut machine);
            assert!(end_of(&machine.start(), 0) > Some(first_offset), "{first_offset} {left}");
        }
    }
}

#[test]
fn logs_synced_together_survive_a_power_loss_and_many_share_one_sync() {
    for count in [3, 100] {
        let mut machine = machine(1);
        let dirs = machine.start();
        let plan = |index| {
            let log = log_of(&dirs, index).unwrap();
            append(&log, 2_000).unwrap();
            log.lock().sync_plan().unwrap().unwrap()
        };
        let plans: Vec<_> = (0..count).map(plan).collect();
        let before = machine.disk.operations();
        assert!(sync_together(&plans).iter().all(Result::is_ok));
        assert!(machine.disk.operations() - before <= 12);
        machine.disk.fail_syncs(true);
        assert!(sync_together(&plans).iter().all(Result::is_err));
        machine.disk.fail_syncs(false);
        lose_power(&mut machine);
        let dirs = machine.start();
        assert!((0..count).all(|index| end_of(&dirs, index) == Some(1)));
    }
}
