//! Log directory management on the real file system.

use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::{
    CopyProgress, CreateError, DirsError, DirsOptions, FsDisk, LoadReport, LogConfig, LogDirs, MoveError,
    MovedRecords,
};
use ottla_types::{BrokerId, LeaderEpoch, TopicId, TopicPartition, Uuid};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

fn options(dirs: &[PathBuf], boot_id: &str) -> DirsOptions {
    DirsOptions { dirs: dirs.to_vec(), node_id: BrokerId(1), cluster_id: None, boot_id: boot_id.to_owned() }
}

fn open(dirs: &[PathBuf], boot_id: &str) -> (LogDirs, LoadReport) {
    let dirs = LogDirs::open(Arc::new(FsDisk), &options(dirs, boot_id)).unwrap();
    let report = dirs.load(2, 1_000, &|_, _| Arc::new(LogConfig::default()));
    (dirs, report)
}

/// Opens a single empty log directory.
fn fresh(boot_id: &str) -> (tempfile::TempDir, [PathBuf; 1], LogDirs) {
    let root = tempfile::tempdir().unwrap();
    let paths = [root.path().join("a")];
    let (dirs, _) = open(&paths, boot_id);
    (root, paths, dirs)
}

fn batch() -> RecordBatch {
    let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
    builder.append(5, None, Some(&[1; 100]), &[]).unwrap();
    RecordBatch::new(&builder.build()).unwrap()
}

fn topic(number: u128) -> TopicId {
    TopicId(Uuid::from_u128(number))
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new("topic", index)
}

fn create(dirs: &LogDirs, count: i32) {
    for index in 0..count {
        dirs.create(&partition(index), topic(1), None, Arc::new(LogConfig::default()), 1_000).unwrap();
    }
}

fn append_many(dirs: &LogDirs, index: i32, count: i32) {
    for _ in 0..count {
        append(dirs, index);
    }
}

fn append(dirs: &LogDirs, index: i32) {
    let log = dirs.get(&partition(index)).unwrap();
    log.lock().append_as_leader(&[batch()], LeaderEpoch(0), 1_000).unwrap();
}

#[test]
fn logs_are_balanced_across_directories_and_reloaded() {
    let root = tempfile::tempdir().unwrap();
    let paths = [root.path().join("a"), root.path().join("b")];
    let (dirs, _) = open(&paths, "boot");
    create(&dirs, 10);
    (0..10).for_each(|index| append_many(&dirs, index, index + 1));
    let cluster_id = dirs.cluster_id().to_owned();
    let ids = dirs.directory_ids();
    assert_eq!(dirs.describe().iter().map(|dir| dir.logs.len()).collect::<Vec<_>>(), [5, 5]);
    dirs.shutdown(2);
    drop(dirs);
    let (dirs, report) = open(&paths, "boot");
    assert_eq!((report.logs, report.verified_bytes, report.walked_bytes), (10, 0, 0));
    assert_eq!((dirs.cluster_id(), dirs.directory_ids()), (&cluster_id[..], ids));
    for index in 0..10 {
        assert_eq!(dirs.get(&partition(index)).unwrap().lock().log_end_offset(), i64::from(index) + 1);
    }
    assert!(dirs.logs().iter().all(|(_, hosted)| hosted.topic_id == Some(topic(1))));
}

#[test]
fn unsynced_data_is_verified_only_after_a_reboot() {
    let (_root, paths, dirs) = fresh("boot 1");
    create(&dirs, 2);
    append_many(&dirs, 0, 50);
    dirs.flush_all();
    append_many(&dirs, 0, 50);
    drop(dirs);
    let (dirs, report) = open(&paths, "boot 1");
    let one = batch().bytes.len() as u64;
    assert_eq!(report.verified_bytes, one);
    drop(dirs);
    let (dirs, report) = open(&paths, "boot 2");
    assert_eq!(report.verified_bytes, 51 * one);
    assert_eq!(dirs.get(&partition(0)).unwrap().lock().log_end_offset(), 100);
}

#[test]
fn a_log_that_lost_synced_records_stays_offline_across_restarts() {
    let (_root, paths, dirs) = fresh("boot 1");
    create(&dirs, 2);
    append_many(&dirs, 0, 50);
    dirs.flush_all();
    drop(dirs);
    let file = paths[0].join("topic-0/00000000000000000000.log");
    std::fs::File::options().write(true).open(file).unwrap().set_len(0).unwrap();
    for boot_id in ["boot 2", "boot 2", "boot 3"] {
        let (dirs, report) = open(&paths, boot_id);
        assert_eq!(report.failed.len(), 1, "{boot_id}: {report:?}");
        append(&dirs, 1);
        dirs.flush_all();
    }
}

#[test]
fn a_moved_log_outlasts_a_restart_until_it_is_deleted_or_kept() {
    let (_root, paths, dirs) = fresh("boot");
    create(&dirs, 2);
    let mut end_offset = 0;
    for index in 0..2 {
        append_many(&dirs, index, 3);
        end_offset = dirs.get(&partition(index)).unwrap().lock().log_end_offset();
        assert!(dirs.move_out(&partition(index), 1_000).unwrap());
    }
    // The replica may come back meanwhile.
    create(&dirs, 1);
    dirs.maintain(i64::MAX / 2);
    drop(dirs);

    let (dirs, report) = open(&paths, "boot");
    assert_eq!(report.logs, 1);
    assert_eq!(dirs.stray_logs().unwrap(), []);
    let mut moved = dirs.moved_logs();
    moved.sort_by_key(|log| log.partition.partition);
    let records = MovedRecords { topic_id: topic(1), first_offset: 0 };
    assert_eq!(Vec::from_iter(moved.iter().map(|log| dirs.read_moved(log).unwrap())), [Some(records); 2]);
    assert_eq!(dirs.end_of_moved(&moved[0]).unwrap(), end_offset);
    dirs.delete_moved(&moved[0]).unwrap();
    dirs.keep_moved(&moved[1]).unwrap();
    dirs.maintain(1_000);
    assert_eq!(dirs.moved_logs(), []);
    let [(stray, _)] = &dirs.stray_logs().unwrap()[..] else { panic!("one log is kept") };
    assert_eq!(*stray, partition(1));
    let entries = std::fs::read_dir(&paths[0]).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(entries.filter(|name| name.to_string_lossy().starts_with("topic-0")).count(), 1);
}

#[test]
fn a_moved_log_that_an_administrator_has_removed_is_forgotten() {
    let (_root, paths, dirs) = fresh("boot");
    create(&dirs, 1);
    dirs.move_out(&partition(0), 1_000).unwrap();
    let entries = std::fs::read_dir(&paths[0]).unwrap().map(|entry| entry.unwrap().path());
    for path in entries.filter(|path| path.to_string_lossy().ends_with("-moved")) {
        std::fs::remove_dir_all(path).unwrap();
    }
    let moved = dirs.moved_logs().remove(0);
    assert_eq!(dirs.read_moved(&moved).unwrap(), None);
    dirs.keep_moved(&moved).unwrap();
    assert_eq!(dirs.moved_logs(), []);
    assert_eq!(dirs.stray_logs().unwrap(), []);
}

#[test]
fn a_recreated_log_inherits_no_checkpoints() {
    let (_root, paths, dirs) = fresh("boot");
    create(&dirs, 1);
    append_many(&dirs, 0, 9);
    dirs.get(&partition(0)).unwrap().lock().delete_records_before(7).unwrap();
    dirs.save_high_watermarks(&BTreeMap::from([(partition(0), 9)]));
    dirs.flush_all();
    assert!(dirs.delete(&partition(0), 1_000).unwrap());
    dirs.create(&partition(0), topic(2), None, Arc::new(LogConfig::default()), 1_000).unwrap();
    append_many(&dirs, 0, 3);
    drop(dirs);
    // The process crashed before the next periodic checkpoint.
    let (dirs, _) = open(&paths, "boot");
    let log = dirs.get(&partition(0)).unwrap();
    let log = log.lock();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (0, 3));
    assert_eq!(dirs.high_watermarks().get(&partition(0)), None);
}

#[test]
fn a_corrupt_log_stays_offline_while_others_serve() {
    let (_root, paths, dirs) = fresh("boot 1");
    create(&dirs, 3);
    (0..3).for_each(|index| append_many(&dirs, index, 10));
    drop(dirs);
    let file = paths[0].join("topic-1/00000000000000000000.log");
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[400] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    for _ in 0..2 {
        let (dirs, report) = open(&paths, "boot 2");
        assert_eq!((report.logs, report.failed.len()), (2, 1));
        assert!(dirs.failure(&partition(1)).unwrap().reason.contains("corrupt at byte"));
        assert!(dirs.get(&partition(1)).is_none());
        append(&dirs, 0);
        let again = dirs.create(&partition(1), topic(1), None, Arc::new(LogConfig::default()), 1_000);
        assert!(matches!(again, Err(CreateError::Offline { .. })));
    }
}

#[test]
fn a_deleted_log_rejects_appends_and_its_successor_starts_at_zero() {
    let (_root, paths, dirs) = fresh("boot");
    create(&dirs, 1);
    append_many(&dirs, 0, 9);
    dirs.flush_all();
    let old = dirs.get(&partition(0)).unwrap();
    assert!(dirs.delete(&partition(0), 1_000).unwrap());
    assert!(!dirs.delete(&partition(0), 1_000).unwrap());
    assert!(old.lock().append_as_leader(&[batch()], LeaderEpoch(0), 1_000).is_err());
    let new = dirs.create(&partition(0), topic(2), None, Arc::new(LogConfig::default()), 1_000).unwrap();
    assert_eq!(new.lock().log_end_offset(), 0);
    dirs.maintain(1_000_000);
    assert!(
        std::fs::read_dir(&paths[0]).unwrap().all(|e| !e
            .unwrap()
            .file_name()
            .to_string_lossy()
            .contains("delete"))
    );
    drop((dirs, new));
    let (dirs, _) = open(&paths, "boot");
    assert_eq!(dirs.get(&partition(0)).unwrap().lock().recovery_point(), 0);
}

#[test]
fn a_locked_or_foreign_directory_is_rejected() {
    let (_root, paths, dirs) = fresh("boot");
    let again = LogDirs::open(Arc::new(FsDisk), &options(&paths, "boot"));
    assert!(matches!(again, Err(DirsError::Locked { .. })));
    drop(dirs);
    let other = DirsOptions { cluster_id: Some("other".to_owned()), ..options(&paths, "boot") };
    assert!(matches!(LogDirs::open(Arc::new(FsDisk), &other), Err(DirsError::ClusterIdMismatch { .. })));
    let other = DirsOptions { node_id: BrokerId(2), ..options(&paths, "boot") };
    assert!(matches!(LogDirs::open(Arc::new(FsDisk), &other), Err(DirsError::NodeIdMismatch { .. })));
}

#[test]
fn a_directory_that_cannot_be_created_is_offline_while_others_serve() {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("file"), b"").unwrap();
    let (bad, good) = (root.path().join("file/below"), root.path().join("good"));
    let (dirs, _) = open(&[bad.clone(), good], "boot");
    create(&dirs, 2);
    append(&dirs, 1);
    assert_eq!(dirs.offline_dirs()[0].1, bad);
    let none = LogDirs::open(Arc::new(FsDisk), &options(&[bad], "boot"));
    assert!(none.unwrap_err().to_string().contains("no data directory can be used: cannot create"));
}

#[test]
fn a_thousand_partitions_are_created_and_reloaded() {
    let (_root, paths, dirs) = fresh("boot");
    let started = std::time::Instant::now();
    create(&dirs, 1_000);
    let created = started.elapsed();
    (0..1_000).for_each(|index| append_many(&dirs, index, 1));
    drop(dirs);
    let started = std::time::Instant::now();
    let (dirs, report) = open(&paths, "boot");
    println!("created in {created:?}, opened in {:?}", started.elapsed());
    assert_eq!(report.logs, 1_000);
    drop(dirs);
    assert!(Path::new(&paths[0]).join("topic-999/partition.metadata").exists());
}

#[test]
fn a_lost_topic_id_is_written_again_and_a_stray_directory_is_set_aside() {
    let (_root, paths, dirs) = fresh("boot");
    create(&dirs, 1);
    append_many(&dirs, 0, 3);
    drop(dirs);
    std::fs::write(paths[0].join("topic-0/partition.metadata"), "").unwrap();
    let (dirs, _) = open(&paths, "boot");
    assert_eq!(dirs.logs()[0].1.topic_id, None);
    create(&dirs, 1);
    let other = dirs.create(&partition(0), topic(2), None, Arc::new(LogConfig::default()), 1_000);
    assert!(matches!(other, Err(CreateError::TopicIdMismatch { .. })));
    std::fs::create_dir(paths[0].join("topic-1")).unwrap();
    create(&dirs, 2);
    append_many(&dirs, 1, 1);
    drop(dirs);
    let (dirs, report) = open(&paths, "boot");
    assert_eq!(report.logs, 2);
    assert!(dirs.logs().iter().all(|(_, hosted)| hosted.topic_id == Some(topic(1))));
}

#[test]
fn a_checkpoint_resets_the_dirty_bytes() {
    let root = tempfile::tempdir().unwrap();
    let (dirs, _) = open(&[root.path().join("a")], "boot");
    create(&dirs, 1);
    append_many(&dirs, 0, 10);
    let log = dirs.get(&partition(0)).unwrap();
    let before = log.lock().dirty_bytes();
    assert_eq!(before, log.lock().size_bytes());
    dirs.flush_all();
    assert_eq!(log.lock().dirty_bytes(), 0);
    append_many(&dirs, 0, 1);
    assert_eq!(log.lock().dirty_bytes(), before / 10);
}

fn create_again(dirs: &LogDirs) -> Result<(), CreateError> {
    dirs.create(&partition(0), topic(1), None, Arc::new(LogConfig::default()), 1_000).map(|_| ())
}

#[test]
fn a_missing_log_is_not_recreated_until_its_replica_is_forgotten() {
    let root = tempfile::tempdir().unwrap();
    let paths = [root.path().join("a"), root.path().join("b")];
    for boot in ["boot 1", "boot 2"] {
        let (dirs, _) = open(&paths, "boot 1");
        create(&dirs, 2);
        append_many(&dirs, 0, 5);
        dirs.flush_all();
        drop(dirs);
        for path in &paths {
            let _ = std::fs::remove_dir_all(path.join("topic-0"));
        }
        let (dirs, report) = open(&paths, boot);
        assert_eq!((report.logs, report.failed.len()), (1, 0));
        assert!(matches!(create_again(&dirs), Err(CreateError::Lost { .. })), "{boot}");
        drop(dirs);
        let (dirs, _) = open(&paths, boot);
        assert!(matches!(create_again(&dirs), Err(CreateError::Lost { .. })), "after one more start");
        dirs.forget_replica(&partition(0), topic(1)).unwrap();
        create_again(&dirs).unwrap();
        // A new topic with the same name is unaffected.
        assert!(dirs.delete(&partition(0), 1_000).unwrap());
        dirs.create(&partition(0), topic(2), None, Arc::new(LogConfig::default()), 1_000).unwrap();
        assert!(dirs.delete(&partition(0), 1_000).unwrap());
    }
}

#[test]
fn a_log_that_was_never_flushed_can_be_recreated_after_a_reboot() {
    let (_root, paths, dirs) = fresh("boot 1");
    create(&dirs, 1);
    append_many(&dirs, 0, 5);
    drop(dirs);
    std::fs::remove_dir_all(paths[0].join("topic-0")).unwrap();
    let (dirs, _) = open(&paths, "boot 2");
    create_again(&dirs).unwrap();
}

#[test]
fn a_log_with_missing_records_stays_offline_until_its_replica_is_forgotten() {
    let root = tempfile::tempdir().unwrap();
    let paths = [root.path().join("a")];
    let segment = paths[0].join("topic-0/00000000000000000000.log");
    type Damage = fn(&Path);
    let damages: [(&str, Damage); 2] = [
        ("its segments are missing", |path| std::fs::remove_file(path).unwrap()),
        ("records are missing", |path| {
            std::fs::File::options().write(true).open(path).unwrap().set_len(0).unwrap()
        }),
    ];
    for (reason, damage) in damages {
        let (dirs, _) = open(&paths, "boot");
        create(&dirs, 1);
        append_many(&dirs, 0, 5);
        dirs.flush_all();
        drop(dirs);
        damage(&segment);
        let (dirs, report) = open(&paths, "boot");
        assert_eq!(report.logs, 0);
        assert!(report.failed[0].1.contains(reason), "{:?}", report.failed);
        assert!(matches!(create_again(&dirs), Err(CreateError::Offline { .. })));
        dirs.forget_replica(&partition(0), topic(1)).unwrap();
        create_again(&dirs).unwrap();
        let aside = std::fs::read_dir(&paths[0])
            .unwrap()
            .filter_map(|entry| entry.unwrap().file_name().into_string().ok());
        assert!(aside.into_iter().any(|name| name.ends_with("-stray")));
        assert!(dirs.delete(&partition(0), 1_000).unwrap());
    }
}

fn copy_all(dirs: &LogDirs) {
    while let CopyProgress::Bytes(_) = dirs.copy_step(&partition(0), 300, 1_000).unwrap() {}
}

#[test]
fn a_log_moves_to_another_directory_while_it_is_written_to() {
    let root = tempfile::tempdir().unwrap();
    let paths = [root.path().join("a"), root.path().join("b")];
    let (dirs, _) = open(&paths, "boot");
    create(&dirs, 1);
    append_many(&dirs, 0, 20);
    dirs.get(&partition(0)).unwrap().lock().delete_records_before(3).unwrap();
    let ids = dirs.directory_ids();
    assert_eq!(dirs.directory_of(&partition(0)), Some(ids[0]));
    assert!(dirs.begin_move(&partition(0), &paths[1], 1_000).unwrap());
    copy_all(&dirs);
    append(&dirs, 0);
    assert!(dirs.finish_move(&partition(0), 1_000).unwrap().is_none(), "it lacks a record");
    let view = dirs.describe().remove(1).future.remove(0);
    assert_eq!((view.partition, view.lag), (partition(0), 1));
    copy_all(&dirs);
    dirs.sync_move(&partition(0)).unwrap();
    let (log, directory) = dirs.finish_move(&partition(0), 1_000).unwrap().unwrap();
    assert_eq!((directory, dirs.directory_of(&partition(0))), (ids[1], Some(ids[1])));
    assert_eq!(log.lock().log_start_offset(), 3);
    assert_eq!(log.lock().log_end_offset(), 21);
    append(&dirs, 0);
    drop((log, dirs));
    let (dirs, report) = open(&paths, "boot");
    assert_eq!(report.logs, 1);
    assert_eq!(dirs.get(&partition(0)).unwrap().lock().log_end_offset(), 22);
    assert_eq!(dirs.directory_of(&partition(0)), Some(ids[1]));
}

#[test]
fn a_truncation_during_a_move_restarts_the_copy() {
    let root = tempfile::tempdir().unwrap();
    let paths = [root.path().join("a"), root.path().join("b")];
    let (dirs, _) = open(&paths, "boot");
    create(&dirs, 1);
    append_many(&dirs, 0, 20);
    dirs.begin_move(&partition(0), &paths[1], 1_000).unwrap();
    copy_all(&dirs);
    dirs.get(&partition(0)).unwrap().lock().truncate_to(10, 1_000).unwrap();
    append_many(&dirs, 0, 10);
    assert!(dirs.finish_move(&partition(0), 1_000).unwrap().is_none(), "same end offset, different records");
    copy_all(&dirs);
    let (log, _) = dirs.finish_move(&partition(0), 1_000).unwrap().unwrap();
    assert_eq!(log.lock().log_end_offset(), 20);
}

#[test]
fn moves_can_be_rejected_cancelled_and_interrupted() {
    let root = tempfile::tempdir().unwrap();
    let paths = [root.path().join("a"), root.path().join("b")];
    let (dirs, _) = open(&paths, "boot");
    create(&dirs, 1);
    append_many(&dirs, 0, 5);
    let nowhere = dirs.begin_move(&partition(0), &root.path().join("c"), 1_000);
    assert!(matches!(nowhere, Err(MoveError::NoDirectory { .. })));
    assert!(matches!(dirs.begin_move(&partition(7), &paths[1], 1_000), Err(MoveError::NotHosted { .. })));
    assert!(!dirs.begin_move(&partition(0), &paths[0], 1_000).unwrap(), "already in that directory");
    dirs.begin_move(&partition(0), &paths[1], 1_000).unwrap();
    assert!(!dirs.begin_move(&partition(0), &paths[0], 1_000).unwrap(), "moving back cancels the move");
    assert_eq!(dirs.copy_step(&partition(0), 300, 1_000).unwrap(), CopyProgress::Cancelled);
    dirs.begin_move(&partition(0), &paths[1], 1_000).unwrap();
    dirs.copy_step(&partition(0), 300, 1_000).unwrap();
    drop(dirs);
    let (dirs, _) = open(&paths, "boot");
    assert_eq!(dirs.interrupted_moves(), [(partition(0), paths[1].clone())]);
    assert_eq!(dirs.get(&partition(0)).unwrap().lock().log_end_offset(), 5);
    dirs.maintain(2_000);
    assert!(std::fs::read_dir(&paths[1]).unwrap().all(|entry| entry.unwrap().file_type().unwrap().is_file()));
}
