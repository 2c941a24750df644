//! The transaction index must list every aborted transaction that can be read, whatever fails.

mod damage;

use crate::common;
use ottla_records::control::Marker::{self, Abort, Commit};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::sim_disk::SimDisk;
use ottla_storage::{Disk, Log, LogConfig, OpenError, Recovery};
use ottla_types::{LeaderEpoch, Offset};
use std::path::Path;
use std::sync::Arc;

const NOW: i64 = 1_000;
const DIR: &str = "/d/t-0";

fn create(seed: u64) -> (SimDisk, Log) {
    let disk = SimDisk::new(seed);
    disk.create_dir_all(Path::new(DIR)).unwrap();
    let log = restart(&disk);
    (disk, log)
}

fn open(disk: &SimDisk, recovery: Recovery) -> Result<Log, OpenError> {
    let config = Arc::new(LogConfig { index_interval_bytes: 0, ..LogConfig::default() });
    Ok(Log::open(Arc::new(disk.clone()), Path::new(DIR), config, recovery, NOW)?.0)
}

/// Opens the log after a process crash.
fn restart(disk: &SimDisk) -> Log {
    disk.crash_process();
    open(disk, Recovery { trust_written: true, ..Recovery::default() }).unwrap()
}

/// Appends the producer's next transactional record and returns its offset.
fn write(log: &mut Log, producer_id: i64) -> Offset {
    let known = log.producers().find(|producer| producer.producer_id.0 == producer_id);
    let producer = Some((producer_id, 0, known.map_or(0, |known| known.last_sequence + 1)));
    let mut builder =
        RecordBatchBuilder::new(BuilderOptions { producer, transactional: true, ..Default::default() });
    builder.append(NOW, None, Some(b"value"), &[]).unwrap();
    let batch = RecordBatch::new(&builder.build()).unwrap();
    log.append_as_leader(&[batch], LeaderEpoch(0), NOW).unwrap().base_offset
}

fn end(log: &mut Log, producer_id: i64, marker: Marker) {
    log.append_as_leader(&[common::marker(producer_id, marker, NOW)], LeaderEpoch(0), NOW).unwrap();
}

/// Appends a transaction of one record and returns its first offset.
fn transaction(log: &mut Log, marker: Marker) -> Offset {
    let first_offset = write(log, 7);
    end(log, 7, marker);
    first_offset
}

fn checkpoint(log: &mut Log) {
    let plan = log.checkpoint_plan().unwrap().unwrap();
    plan.sync().unwrap();
    log.flushed(&plan);
}

/// The first offset of each aborted transaction in the log.
fn aborted(log: &mut Log) -> Vec<Offset> {
    let listed = log.aborted_transactions(log.log_start_offset(), log.log_end_offset()).unwrap();
    listed.iter().map(|transaction| transaction.first_offset).collect()
}

#[test]
fn an_abort_without_a_free_file_descriptor_is_not_forgotten() {
    for earlier in [Abort, Commit] {
        let (disk, mut log) = create(1);
        transaction(&mut log, earlier);
        checkpoint(&mut log);
        let mut log = restart(&disk);
        write(&mut log, 7);
        disk.exhaust_descriptors(true);
        end(&mut log, 7, Abort);
        disk.exhaust_descriptors(false);
        let expected = if earlier == Abort { vec![0, 2] } else { vec![2] };
        assert_eq!(aborted(&mut log), expected);
        checkpoint(&mut log);
        assert_eq!(aborted(&mut restart(&disk)), expected);
    }
}

#[test]
fn an_abort_that_recovery_cannot_write_to_a_full_disk_is_not_forgotten() {
    let (disk, mut log) = create(1);
    transaction(&mut log, Abort);
    checkpoint(&mut log);
    disk.crash_process();
    disk.set_capacity(0);
    assert_eq!(aborted(&mut open(&disk, Recovery::default()).unwrap()), [0]);
    disk.set_capacity(1 << 30);
    assert_eq!(aborted(&mut restart(&disk)), [0]);
}

/// The names of the log's files that contain `part`.
fn files(disk: &SimDisk, part: &str) -> Vec<String> {
    let names = disk.list(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name);
    names.filter(|name| name.contains(part)).collect()
}

#[test]
fn a_segment_that_outlives_an_interrupted_deletion_keeps_its_index() {
    common::for_each_crash_point(0, 1, |at| {
        let (disk, mut log) = create(1);
        for _ in 0..3 {
            transaction(&mut log, Abort);
            log.roll(NOW).unwrap();
        }
        log.delete_records_before(4).unwrap();
        disk.crash_at(at);
        let _ = log.apply_retention(6, NOW);
        let stopped = disk.has_stopped();
        let mut log = restart(&disk);
        let expected: Vec<_> = (log.log_start_offset()..6).step_by(2).collect();
        assert_eq!(aborted(&mut log), expected, "operation {at}");
        for deleted in (0..log.log_start_offset()).step_by(2) {
            let mut left = files(&disk, &format!("{deleted:020}"));
            left.retain(|name| !name.ends_with(".snapshot"));
            // The log start offset is recorded first, so all five files may await the next retention pass.
            assert!(left.is_empty() || left.len() == 5, "operation {at}: {left:?}");
        }
        stopped
    });
}

/// Runs `history` and a checkpoint, and asserts that a power loss then changes no index file.
fn assert_checkpoint_covers_indexes(history: impl Fn(&SimDisk, Log) -> Log) {
    let indexes = |disk: &SimDisk| -> Vec<_> {
        let read = |name: String| (disk.read_all(&Path::new(DIR).join(&name)).unwrap(), name);
        files(disk, "index").into_iter().chain(files(disk, ".ottla_aborted")).map(read).collect()
    };
    for seed in 0..16 {
        let (disk, mut log) = create(seed);
        transaction(&mut log, Commit);
        checkpoint(&mut log);
        // This many batches give the offset and time indexes entries too.
        (0..40).for_each(|_| _ = transaction(&mut log, Abort));
        checkpoint(&mut history(&disk, log));
        let before = indexes(&disk);
        assert_eq!(before.len(), 4);
        disk.crash_machine();
        assert!(indexes(&disk) == before, "seed {seed}");
    }
}

#[test]
fn a_checkpoint_syncs_the_names_of_new_indexes() {
    assert_checkpoint_covers_indexes(|_, log| log);
}

#[test]
fn a_checkpoint_syncs_the_indexes_that_the_previous_process_wrote() {
    assert_checkpoint_covers_indexes(|disk, log| {
        log.close().unwrap();
        restart(disk)
    });
}

#[test]
fn a_checkpoint_syncs_the_indexes_of_an_unfinished_checkpoint() {
    assert_checkpoint_covers_indexes(|_, mut log| {
        log.roll(NOW).unwrap();
        log.checkpoint_plan().unwrap();
        log
    });
}

#[test]
fn a_checkpoint_syncs_the_indexes_of_one_that_could_not_be_planned() {
    assert_checkpoint_covers_indexes(|disk, mut log| {
        // The roll closes the index files and takes the snapshot, so the plan fails at the first index.
        log.roll(NOW).unwrap();
        disk.exhaust_descriptors(true);
        log.checkpoint_plan().unwrap_err();
        disk.exhaust_descriptors(false);
        log
    });
}

#[test]
fn a_full_transaction_index_rolls_the_segment() {
    let (_, mut log) = create(1);
    log.set_config(Arc::new(LogConfig { segment_index_bytes: 10 * 34, ..LogConfig::default() }));
    (0..25).for_each(|_| _ = transaction(&mut log, Abort));
    assert_eq!(log.segment_count(), 3);
}

#[test]
fn recovery_cuts_a_long_index_at_its_first_lost_entry() {
    for lost in [1, 63, 64, 65, 199] {
        let (disk, mut log) = create(1);
        let mut expected: Vec<_> = (0..lost).map(|_| transaction(&mut log, Abort)).collect();
        checkpoint(&mut log);
        let recovery = Recovery { recovery_point: log.recovery_point(), ..Recovery::default() };
        expected.extend((lost..200).map(|_| transaction(&mut log, Abort)));
        let index = disk.open(&Path::new(DIR).join(&files(&disk, ".txnindex")[0])).unwrap();
        ottla_storage::write_all_at(&*index, &[0; 34], lost * 34).unwrap();
        assert_eq!(aborted(&mut open(&disk, recovery).unwrap()), expected, "entry {lost}");
    }
}
