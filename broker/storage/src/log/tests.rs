//! Breaks one invariant at a time to show that [`Log::check`] detects it.

use super::*;
use crate::sim_disk::SimDisk;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A synced log with one record in its first segment and an empty active segment.
fn log() -> Log {
    let disk = Arc::new(SimDisk::new(1));
    let (mut log, _) = Log::open(disk, Path::new("/"), Arc::default(), Recovery::default(), 0).unwrap();
    let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
    builder.append(0, None, None, &[]).unwrap();
    log.append_as_leader(&[RecordBatch::new(&builder.build()).unwrap()], LeaderEpoch(0), 0).unwrap();
    log.roll(0).unwrap();
    log.sync().unwrap();
    log
}

#[track_caller]
fn assert_detected(expected: &str, corrupt: impl FnOnce(&mut Log)) {
    let mut log = log();
    log.check();
    corrupt(&mut log);
    let panic = catch_unwind(AssertUnwindSafe(|| log.check())).expect_err(expected);
    let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
    assert!(message.unwrap().contains(expected), "{message:?}");
}

#[test]
fn check_detects_inconsistent_parts() {
    assert_detected("starts after its end", |log| log.offsets.advance_start(2));
    assert_detected("flushed beyond", |log| log.offsets.truncate_to(0));
    assert_detected("has an active segment", |log| log.segments = Segments::default());
    assert_detected("segments are out of order", |log| log.segments.reverse());
    assert_detected("active segment starts after", |log| log.segments.push(Segment::new(5, 100, 0)));
    assert_detected("stale", |log| log.positions.record_read(1, 2, 100));
    assert_detected("snapshot beyond", |log| log.snapshots = ProducerSnapshots::new(vec![2]));
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "starts after its end")]
fn debug_builds_check_after_a_mutation() {
    let mut log = log();
    log.offsets.advance_start(2);
    log.begin_epoch(LeaderEpoch(1)).unwrap();
}
