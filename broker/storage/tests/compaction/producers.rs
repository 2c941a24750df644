//! Idempotent and transactional producers in a compacted log.

use super::harness::*;
use crate::common::{Machine, marker, partition};
use ottla_records::control::Marker;
use ottla_records::{BuilderOptions, Compression, RecordBatch, RecordBatchBuilder};
use ottla_storage::compaction::CleanOptions;
use ottla_storage::sim_disk::SimDisk;
use ottla_storage::{CopyProgress, Disk, Log, Recovery};
use ottla_types::{LeaderEpoch, Offset, TopicId, Uuid};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;

fn open(disk: &SimDisk) -> Arc<Mutex<Log>> {
    let log = Log::open(Arc::new(disk.clone()), Path::new(DIR), Arc::new(config()), Recovery::default(), NOW);
    shared(log.unwrap().0)
}

fn transactional(records: &[KeyValue<'_>], producer_id: i64, sequence: i32) -> RecordBatch {
    let mut builder = RecordBatchBuilder::new(BuilderOptions {
        producer: Some((producer_id, 0, sequence)),
        transactional: true,
        ..BuilderOptions::default()
    });
    for (key, value) in records {
        builder.append(NOW, Some(key.as_bytes()), value.map(str::as_bytes), &[]).unwrap();
    }
    RecordBatch::new(&builder.build()).unwrap()
}

fn end(log: &Mutex<Log>, ending: Marker, producer_id: i64) -> Offset {
    append_batch(log, marker(producer_id, ending, NOW))
}

/// The offset and value of each non-control record.
fn data(log: &Mutex<Log>) -> Vec<(Offset, String)> {
    let batches = batches(log);
    let plain = batches.iter().filter(|batch| !batch.header.is_control());
    plain
        .flat_map(|batch| batch.records(1 << 20).unwrap())
        .map(|record| record.unwrap())
        .map(|record| (record.offset, String::from_utf8(record.value.unwrap().to_vec()).unwrap()))
        .collect()
}

fn markers(log: &Mutex<Log>) -> Vec<Offset> {
    let batches = batches(log);
    let with_record = |batch: &&RecordBatch| batch.header.is_control() && batch.header.record_count > 0;
    batches.iter().filter(with_record).map(|batch| batch.header.base_offset).collect()
}

#[test]
fn producer_sequences_survive_compaction() {
    let disk = new_disk();
    let log = open(&disk);
    for sequence in 0..6 {
        append_batch(&log, batch(&[("a", Some("1"))], Compression::None, Some((7, 0, sequence))));
    }
    append(&log, &[("a", Some("latest"))]);
    roll(&log);
    append(&log, &[("z", Some("1"))]);
    clean_now(&log, &options(NOW)).unwrap().unwrap();
    let left: Vec<_> = batches(&log)
        .iter()
        .map(|batch| (batch.header.base_offset, batch.header.record_count, batch.header.base_sequence))
        .collect();
    assert_eq!(left, [(1, 0, 1), (2, 0, 2), (3, 0, 3), (4, 0, 4), (5, 0, 5), (6, 1, -1), (7, 1, -1)]);
    drop(log);
    // Without snapshots, the producer state must be rebuilt from the batches.
    for entry in disk.list(Path::new(DIR)).unwrap() {
        if entry.name.ends_with(".snapshot") {
            disk.remove_file(&Path::new(DIR).join(entry.name)).unwrap();
        }
    }
    let log = open(&disk);
    let refused = batch(&[("a", Some("1"))], Compression::None, Some((7, 0, 9)));
    assert!(log.lock().append_as_leader(&[refused], LeaderEpoch(0), NOW).is_err());
    for sequence in 1..=5 {
        let again = batch(&[("a", Some("1"))], Compression::None, Some((7, 0, sequence)));
        assert!(log.lock().append_as_leader(&[again], LeaderEpoch(0), NOW).unwrap().duplicate);
    }
    append_batch(&log, batch(&[("a", Some("1"))], Compression::None, Some((7, 0, 6))));
}

#[test]
fn aborted_records_are_removed_and_supersede_nothing() {
    let log = open(&new_disk());
    append(&log, &[("a", Some("committed"))]);
    append_batch(&log, transactional(&[("a", Some("aborted"))], 7, 0));
    end(&log, Marker::Abort, 7);
    roll(&log);
    append(&log, &[("z", Some("1"))]);
    clean_now(&log, &options(NOW)).unwrap().unwrap();
    assert_eq!(data(&log), [(0, "committed".to_owned()), (3, "1".to_owned())]);
    assert_eq!(markers(&log), [2]);
}

#[test]
fn aborted_records_supersede_nothing_while_their_marker_is_in_the_active_segment() {
    let log = open(&new_disk());
    append(&log, &[("a", Some("committed"))]);
    append_batch(&log, transactional(&[("a", Some("aborted"))], 7, 0));
    roll(&log);
    end(&log, Marker::Abort, 7);
    clean_now(&log, &options(NOW)).unwrap().unwrap();
    assert_eq!(data(&log), [(0, "committed".to_owned())]);
}

#[test]
fn an_open_transaction_blocks_cleaning_of_later_records() {
    let log = open(&new_disk());
    append(&log, &[("a", Some("1"))]);
    roll(&log);
    append_batch(&log, transactional(&[("a", Some("open"))], 7, 0));
    append(&log, &[("a", Some("2"))]);
    roll(&log);
    append(&log, &[("z", Some("1"))]);
    clean_now(&log, &options(NOW)).unwrap().unwrap();
    assert_eq!(data(&log).iter().map(|record| record.0).collect::<Vec<_>>(), [0, 1, 2, 3]);
}

#[test]
fn a_marker_expires_after_the_last_record_of_its_transaction() {
    let log = open(&new_disk());
    append_batch(&log, transactional(&[("a", Some("1"))], 7, 0));
    end(&log, Marker::Commit, 7);
    append_batch(&log, transactional(&[("b", Some("1"))], 7, 1));
    end(&log, Marker::Commit, 7);
    let clean_again = |now, key: &str| {
        append(&log, &[(key, Some("later"))]);
        roll(&log);
        append(&log, &[("z", Some("1"))]);
        clean_now(&log, &options(now)).unwrap().unwrap();
        markers(&log)
    };
    assert_eq!(clean_again(NOW, "x"), [1, 3]);
    assert_eq!(clean_again(NOW, "a"), [1, 3], "the record at 0 is removed in this pass");
    assert_eq!(clean_again(NOW, "x"), [1, 3], "now the marker at 1 has its horizon");
    assert_eq!(clean_again(NOW + 5_000, "x"), [3]);
}

#[test]
fn aborted_transactions_are_still_listed_while_their_records_may_be_read() {
    let disk = new_disk();
    let log = open(&disk);
    append(&log, &[("x", Some("1"))]);
    roll(&log);
    append_batch(&log, transactional(&[("a", Some("aborted"))], 7, 0));
    end(&log, Marker::Abort, 7);
    roll(&log);
    append(&log, &[("z", Some("1"))]);
    clean_now(&log, &options(NOW)).unwrap().unwrap();
    let listed = log.lock().aborted_transactions(0, 10).unwrap();
    assert_eq!(listed.iter().map(|aborted| aborted.first_offset).collect::<Vec<_>>(), [1]);
    drop(log);
    let log = open(&disk);
    assert_eq!(log.lock().aborted_transactions(0, 10).unwrap(), listed);
}

/// Appends a record that survives compaction and keeps its segment from being merged, and rolls.
fn fill_segment(log: &Mutex<Log>) {
    let key = log.lock().log_end_offset().to_string();
    append(log, &[(&key, Some(&"v".repeat(800)))]);
    roll(log);
}

#[test]
fn a_snapshot_does_not_reopen_a_transaction_whose_marker_was_removed() {
    for ending in [Marker::Commit, Marker::Abort] {
        let disk = new_disk();
        let log = open(&disk);
        append_batch(&log, transactional(&[("a", Some("1"))], 7, 0));
        fill_segment(&log);
        let marker_offset = end(&log, ending, 7);
        // Compaction retains the last batch of a producer, and with it the marker, until the producer expires.
        [0, i64::MAX].into_iter().for_each(|now| log.lock().expire_producers(now));
        append_batch(&log, batch(&[("a", Some("2"))], Compression::None, Some((8, 0, 0))));
        for now in [NOW, NOW, NOW + 5_000] {
            fill_segment(&log);
            clean_now(&log, &options(now)).unwrap().unwrap();
            let is_kept = disk.exists(&Path::new(DIR).join(format!("{marker_offset:020}.snapshot")));
            assert!(is_kept || now > NOW, "the snapshot is valid while the marker exists");
        }
        assert!(!markers(&log).contains(&marker_offset));
        let end_offset = log.lock().log_end_offset();
        for recovery_point in 0..=end_offset {
            let recovery = Recovery { recovery_point, ..Recovery::default() };
            let opened = Log::open(Arc::new(disk.copy()), Path::new(DIR), Arc::new(config()), recovery, NOW);
            let mut log = opened.unwrap().0;
            assert_eq!(log.last_stable_offset(end_offset), end_offset, "recovery point {recovery_point}");
            assert_eq!(log.producers().map(|producer| producer.producer_id.0).collect::<Vec<_>>(), [8]);
        }
    }
}

#[test]
fn segments_are_not_merged_beyond_the_size_of_a_transaction_index() {
    let config = ottla_storage::LogConfig { segment_index_bytes: 3 * 34, ..config() };
    let log = super::harness::open(&new_disk(), config);
    for sequence in 0..4 {
        append_batch(&log, transactional(&[("a", Some("aborted"))], 7, sequence));
        end(&log, Marker::Abort, 7);
        roll(&log);
    }
    assert_eq!(clean_now(&log, &options(NOW)).unwrap().unwrap().segments_after, 2);
}

#[test]
fn an_aborted_transaction_is_tracked_across_the_segments_of_a_pass() {
    let log = open(&new_disk());
    append(&log, &[("a", Some("committed"))]);
    for sequence in 0..2 {
        append_batch(&log, transactional(&[("a", Some("aborted"))], 7, sequence));
        fill_segment(&log);
    }
    fill_segment(&log);
    end(&log, Marker::Abort, 7);
    fill_segment(&log);
    clean_now(&log, &options(NOW)).unwrap().unwrap();
    assert_eq!(data(&log).iter().map(|record| record.0).collect::<Vec<_>>(), [0, 2, 4, 5, 7]);
    assert_eq!(log.lock().aborted_transactions(0, 8).unwrap().len(), 1);
}

#[test]
fn a_marker_is_retained_until_a_future_log_has_copied_it() {
    let machine = Machine::new(1, 1 << 30, Arc::new(config()), NOW, false).with_disks(&["/a", "/b"]);
    let dirs = machine.start();
    dirs.create(&partition(), TopicId(Uuid::from_u128(1)), None, Arc::new(config()), NOW).unwrap();
    let log = dirs.get(&partition()).unwrap();
    append_batch(&log, transactional(&[("a", Some("aborted"))], 7, 0));
    end(&log, Marker::Abort, 7);
    append_batch(&log, transactional(&[("a", Some("committed"))], 7, 1));
    end(&log, Marker::Commit, 7);
    let destination = if log.lock().dir().starts_with("/a") { "/b" } else { "/a" };
    assert!(dirs.begin_move(&partition(), Path::new(destination), NOW).unwrap());
    dirs.copy_step(&partition(), 1, NOW).unwrap();
    for now in [NOW, NOW, NOW + 5_000] {
        fill_segment(&log);
        let replicated_offset = dirs.replicated_offset(&partition(), Offset::MAX);
        clean_now(&log, &CleanOptions { replicated_offset, ..options(now) }).unwrap().unwrap();
    }
    while dirs.copy_step(&partition(), 1_000, NOW).unwrap() != CopyProgress::CaughtUp {}
    let (moved, _) = dirs.finish_move(&partition(), NOW).unwrap().unwrap();
    assert_eq!(moved.lock().aborted_transactions(0, 4).unwrap().len(), 1);
    assert_eq!(dirs.replicated_offset(&partition(), 3), 3);
}

#[test]
fn the_deleted_transaction_index_of_a_cleaned_segment_is_rebuilt() {
    let disk = new_disk();
    let log = open(&disk);
    append(&log, &[("x", Some("1"))]);
    roll(&log);
    append_batch(&log, transactional(&[("a", Some("aborted"))], 7, 0));
    end(&log, Marker::Abort, 7);
    roll(&log);
    clean_now(&log, &options(NOW)).unwrap().unwrap();
    disk.remove_file(&Path::new(DIR).join(format!("{:020}.txnindex", 0))).unwrap();
    let log = super::harness::open(&disk, config());
    assert_eq!(log.lock().aborted_transactions(0, 3).unwrap().len(), 1);
}
