//! The producer state of a promoted mirror partition, whose log has no record of the promotion.

use crate::common::{Machine, marker, partition};
use crate::compaction::harness::{DIR, NOW, clean_now, config, new_disk, open, options, roll};
use ottla_records::control::{Marker, reset_marker};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::sim_disk::SimDisk;
use ottla_storage::{CopyProgress, Disk, Log, LogHandle, Recovery};
use ottla_types::{LeaderEpoch, Offset, TopicId, Uuid};
use std::path::Path;
use std::sync::Arc;

const COPYING: LeaderEpoch = LeaderEpoch(0);
const STOPPING: LeaderEpoch = LeaderEpoch(1);
const WRITABLE: LeaderEpoch = LeaderEpoch(2);
/// Both clusters have allocated this producer id.
const SHARED_ID: i64 = 7;

fn batch(producer: (i64, i16, i32), transactional: bool) -> RecordBatch {
    let options = BuilderOptions { producer: Some(producer), transactional, ..BuilderOptions::default() };
    let mut builder = RecordBatchBuilder::new(options);
    builder.append(NOW, Some(b"key"), Some(b"value"), &[]).unwrap();
    RecordBatch::new(&builder.build()).unwrap()
}

fn append(log: &LogHandle, batch: RecordBatch, epoch: LeaderEpoch) -> Offset {
    log.lock().append_as_leader(&[batch], epoch, NOW).unwrap().base_offset
}

fn produce(log: &LogHandle, sequence: i32, epoch: LeaderEpoch) -> Offset {
    append(log, batch((SHARED_ID, 0, sequence), false), epoch)
}

/// Fills offsets 0 to 3. The last one has a producer that exists only at the source.
fn copy(log: &LogHandle) {
    (0..3).for_each(|sequence| _ = produce(log, sequence, COPYING));
    append(log, batch((8, 0, 0), false), COPYING);
}

fn promote(log: &LogHandle) {
    log.lock().set_writable_epoch(Some(WRITABLE)).unwrap();
}

/// A copy whose promotion is followed by one local batch, at offset 4.
fn promoted(disk: &SimDisk) -> LogHandle {
    let log = open(disk, config());
    copy(&log);
    roll(&log);
    promote(&log);
    assert_eq!(produce(&log, 0, WRITABLE), 4);
    log
}

fn producer_ids(log: &LogHandle) -> Vec<i64> {
    log.lock().producers().map(|producer| producer.producer_id.0).collect()
}

/// The retry of the local batch gets its offset, and the next batch is no duplicate of a copied one.
fn assert_knows_only_the_local_batch(log: &LogHandle) {
    assert_eq!(producer_ids(log), [SHARED_ID]);
    let end = log.lock().log_end_offset();
    assert_eq!([0, 1].map(|sequence| produce(log, sequence, WRITABLE)), [4, end]);
}

fn remove_snapshots(disk: &SimDisk) {
    let entries = disk.list(Path::new(DIR)).unwrap();
    for entry in entries.iter().filter(|entry| entry.name.ends_with(".snapshot")) {
        disk.remove_file(&Path::new(DIR).join(&entry.name)).unwrap();
    }
}

fn replicate(leader: &LogHandle, follower: &LogHandle, end: Offset) {
    while follower.lock().log_end_offset() < end {
        let offset = follower.lock().log_end_offset();
        let bytes = leader.lock().read(offset, 1, true, end).unwrap().read().unwrap();
        follower.lock().append_as_follower(bytes.into(), NOW).unwrap();
    }
}

#[test]
fn a_restart_keeps_the_producers_apart_with_any_snapshots() {
    for (has_local_snapshot, loses_snapshots, restarts) in
        [(true, false, 1), (false, false, 1), (false, false, 2), (true, true, 1), (true, true, 2)]
    {
        let disk = new_disk();
        let log = promoted(&disk);
        if has_local_snapshot {
            roll(&log);
        }
        drop(log);
        if loses_snapshots {
            remove_snapshots(&disk);
        }
        if restarts == 2 {
            // This run ends before it has the metadata, and leaves a snapshot that mixes the producers.
            Arc::into_inner(open(&disk, config())).unwrap().into_inner().close().unwrap();
        }
        let log = open(&disk, config());
        promote(&log);
        assert_knows_only_the_local_batch(&log);
    }
}

#[test]
fn a_snapshot_from_after_the_promotion_spares_the_replay() {
    let disk = new_disk();
    Arc::into_inner(promoted(&disk)).unwrap().into_inner().close().unwrap();
    let recovery = Recovery { trust_written: true, ..Recovery::default() };
    let (log, report) = Log::open(Arc::new(disk), Path::new(DIR), Arc::new(config()), recovery, NOW).unwrap();
    assert_eq!((log.writable_epoch(), report.walked_bytes), (Some(WRITABLE), 0));
}

#[test]
fn a_follower_has_the_same_producers_wherever_it_learns_of_the_promotion() {
    let leader = promoted(&new_disk());
    for learned_at in 0..=5 {
        let follower = open(&new_disk(), config());
        replicate(&leader, &follower, learned_at);
        promote(&follower);
        replicate(&leader, &follower, 5);
        assert_knows_only_the_local_batch(&follower);
    }
}

#[test]
fn a_truncation_does_not_restore_the_producers_of_the_source() {
    let leader = promoted(&new_disk());
    for offset in 0..=4 {
        let log = promoted(&new_disk());
        log.lock().truncate_to(offset, NOW).unwrap();
        assert_eq!(producer_ids(&log), [0; 0]);
        replicate(&leader, &log, 5);
        assert_knows_only_the_local_batch(&log);
    }
    let log = promoted(&new_disk());
    log.lock().truncate_fully_and_start_at(1, NOW).unwrap();
    replicate(&leader, &log, 5);
    assert_knows_only_the_local_batch(&log);
}

#[test]
fn a_replica_that_is_built_from_a_compacted_log_has_the_same_producers() {
    let leader = promoted(&new_disk());
    roll(&leader);
    clean_now(&leader, &options(NOW)).unwrap().unwrap();
    let follower = open(&new_disk(), config());
    promote(&follower);
    replicate(&leader, &follower, 5);
    assert_knows_only_the_local_batch(&follower);
}

#[test]
fn a_move_to_another_directory_keeps_the_producers_apart() {
    for promotes_during_the_move in [false, true] {
        let dirs = Machine::new(1, 1 << 24, Arc::new(config()), NOW, false).with_disks(&["/a", "/b"]).start();
        let topic_id = TopicId(Uuid::from_u128(1));
        let log = dirs.create(&partition(), topic_id, None, Arc::new(config()), NOW).unwrap();
        let catch_up =
            || while dirs.copy_step(&partition(), 1_000, NOW).unwrap() != CopyProgress::CaughtUp {};
        copy(&log);
        assert!(dirs.begin_move(&partition(), Path::new("/b"), NOW).unwrap());
        if !promotes_during_the_move {
            promote(&log);
        }
        catch_up();
        promote(&log);
        let (moved, _) = dirs.finish_move(&partition(), NOW).unwrap().unwrap();
        assert_eq!(produce(&moved, 0, WRITABLE), 4);
        assert_knows_only_the_local_batch(&moved);
    }
}

#[test]
fn a_second_promotion_forgets_the_producers_of_the_first() {
    let disk = new_disk();
    let log = promoted(&disk);
    roll(&log);
    log.lock().set_writable_epoch(None).unwrap();
    drop(log);
    let log = open(&disk, config());
    log.lock().set_writable_epoch(Some(LeaderEpoch(5))).unwrap();
    assert_eq!(produce(&log, 0, LeaderEpoch(5)), 5);
}

#[test]
fn a_late_follower_indexes_the_abort_of_a_stop_and_forgets_its_producer() {
    let leader = open(&new_disk(), config());
    append(&leader, batch((SHARED_ID, 0, 0), true), COPYING);
    append(&leader, marker(SHARED_ID, Marker::Abort, NOW), STOPPING);
    let follower = open(&new_disk(), config());
    promote(&follower);
    replicate(&leader, &follower, 1);
    assert_eq!(follower.lock().last_stable_offset(1), 0, "an undecided record stays hidden");
    replicate(&leader, &follower, 2);
    assert_eq!(follower.lock().aborted_transactions(0, 2).unwrap().len(), 1);
    assert_eq!(follower.lock().last_stable_offset(2), 2);
    assert_eq!(producer_ids(&follower), [0; 0]);
}

#[test]
fn a_copied_transaction_is_forgotten_once_all_its_records_are_deleted() {
    let log = open(&new_disk(), config());
    (0..2).for_each(|sequence| _ = append(&log, batch((SHARED_ID, 0, sequence), true), COPYING));
    append(&log, batch((8, 0, 0), false), COPYING);
    let mut log = log.lock();
    for (log_start_offset, limit, last_stable_offset) in [(1, Offset::MAX, 1), (2, 1, 2), (2, 2, 3)] {
        log.delete_records_before(log_start_offset).unwrap();
        log.forget_deleted_transactions(limit).unwrap();
        assert_eq!(log.last_stable_offset(3), last_stable_offset);
    }
}

#[test]
fn a_reset_marker_still_clears_the_producers_without_a_writable_epoch() {
    let disk = new_disk();
    let log = open(&disk, config());
    copy(&log);
    log.lock().append_mirrored(&[reset_marker(4, NOW).unwrap()], STOPPING, NOW).unwrap();
    drop(log);
    assert_eq!(produce(&open(&disk, config()), 0, STOPPING), 5);
}
