//! Retention counts from the arrival of records with old timestamps, in every copy of their log.

use crate::common::workload::Workload;
use crate::common::{Machine, partition};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::{CopyProgress, Log, LogConfig};
use ottla_types::{LeaderEpoch, Offset, TimestampMs};
use std::path::Path;
use std::sync::Arc;

const DAY_MS: i64 = 86_400_000;
const RETENTION_MS: i64 = 7 * DAY_MS;
const NOW: TimestampMs = 100 * DAY_MS;
const LONG_AGO: TimestampMs = NOW - 30 * DAY_MS;

fn start(counts_arrival: bool) -> (Machine, Workload) {
    let config = Arc::new(LogConfig { retention_ms: RETENTION_MS, counts_arrival, ..LogConfig::default() });
    let machine = Machine::new(0, 16 << 20, config.clone(), NOW, true).with_disks(&["/a", "/b"]);
    let workload = Workload::new(&machine);
    workload.create(&config).unwrap();
    (machine, workload)
}

fn append(log: &mut Log, timestamp: TimestampMs, now: TimestampMs) {
    let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
    builder.append(timestamp, None, None, &[]).unwrap();
    log.append_as_leader(&[RecordBatch::new(&builder.build()).unwrap()], LeaderEpoch(0), now).unwrap();
}

fn start_offset_at(log: &mut Log, now: TimestampMs) -> Offset {
    log.apply_retention(log.log_end_offset(), now).unwrap();
    log.log_start_offset()
}

fn assert_expires_with_its_arrival(log: &mut Log) {
    assert_eq!([0, 1].map(|later_ms| start_offset_at(log, NOW + RETENTION_MS + later_ms)), [0, 1]);
}

#[test]
fn each_late_segment_is_kept_from_its_own_arrival() {
    let (_, workload) = start(true);
    let handle = workload.log().unwrap();
    let log = &mut *handle.lock();
    for now in [NOW, NOW + DAY_MS] {
        append(log, LONG_AGO, now);
        log.roll(now).unwrap();
    }
    assert_expires_with_its_arrival(log);
    assert_eq!(start_offset_at(log, NOW + DAY_MS + RETENTION_MS + 1), 2);
    start_offset_at(log, NOW + DAY_MS + RETENTION_MS + 2);
    assert_eq!(log.arrival_before(Offset::MAX), None);
}

#[test]
fn recent_timestamps_need_no_arrival() {
    let (_, workload) = start(true);
    let handle = workload.log().unwrap();
    append(&mut handle.lock(), NOW - 60_000, NOW);
    assert_eq!(handle.lock().arrival_before(Offset::MAX), None);
}

#[test]
fn without_the_setting_only_timestamps_count() {
    let (_, workload) = start(false);
    let handle = workload.log().unwrap();
    append(&mut handle.lock(), LONG_AGO, NOW);
    assert_eq!(start_offset_at(&mut handle.lock(), NOW), 1);
}

#[test]
fn an_arrival_survives_a_power_loss_with_its_record() {
    let (mut machine, workload) = start(true);
    let handle = workload.log().unwrap();
    append(&mut handle.lock(), LONG_AGO, NOW);
    ottla_storage::sync_through(&handle, 1).unwrap();
    machine.crash();
    machine.now += DAY_MS;
    assert_expires_with_its_arrival(&mut Workload::new(&machine).log().unwrap().lock());
}

#[test]
fn a_move_to_another_directory_keeps_the_arrival() {
    let (_, workload) = start(true);
    let handle = workload.log().unwrap();
    append(&mut handle.lock(), LONG_AGO, NOW);
    let other = if handle.lock().dir().starts_with("/a") { "/b" } else { "/a" };
    let (dirs, later) = (&workload.dirs, NOW + DAY_MS);
    assert!(dirs.begin_move(&partition(), Path::new(other), later).unwrap());
    while dirs.copy_step(&partition(), 500, later).unwrap() != CopyProgress::CaughtUp {}
    dirs.sync_move(&partition()).unwrap();
    let (moved, _) = dirs.finish_move(&partition(), later).unwrap().unwrap();
    assert_expires_with_its_arrival(&mut moved.lock());
}
