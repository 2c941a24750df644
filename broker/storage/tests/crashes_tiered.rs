//! Injects a crash at every disk operation by which a log gives records to the bucket, or continues from there.

use crate::common::workload::Workload;
use crate::common::{Machine, for_each_crash_point, partition};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::producer_state::ProducerStates;
use ottla_storage::{Disk, LocalRetention, Log, LogConfig, RemoteBase};
use ottla_types::LeaderEpoch;
use std::sync::Arc;

const NOW: i64 = 1_000;
const TIER_ID: u64 = 7;
const KEEP_NOTHING: LocalRetention =
    LocalRetention { max_age_ms: None, max_bytes: Some(0), min_age_ms: 0, surplus_end_offset: 0 };

/// Has the offsets 0 to 79 on its disk, in several segments.
fn filled(seed: u64, loses_power: bool) -> (Machine, Workload) {
    let config = Arc::new(LogConfig { segment_bytes: 900, ..LogConfig::default() });
    let machine = Machine::new(seed, 16 << 20, config.clone(), NOW, loses_power);
    let mut workload = Workload::new(&machine);
    workload.create(&config).unwrap();
    workload.append(40).unwrap();
    workload.checkpoint().unwrap();
    (machine, workload)
}

/// `check` gets the recovered log, and whether the scenario has finished.
fn crash_everywhere(scenario: impl Fn(&mut Log) -> Option<()>, check: impl Fn(&Log, bool)) {
    for seed in 0..8 {
        let operations = for_each_crash_point(0, 1, |at| {
            let (mut machine, workload) = filled(seed, seed > 0);
            machine.disk.crash_at(at);
            scenario(&mut workload.log().unwrap().lock());
            workload.dirs.flush_all();
            let has_stopped = machine.disk.has_stopped();
            drop(workload);
            machine.crash();
            check(&machine.start().get(&partition()).unwrap().lock(), !has_stopped);
            has_stopped
        });
        assert!(operations > 10, "only {operations} operations");
    }
}

fn offload(log: &mut Log) -> Option<()> {
    log.attach_tier(TIER_ID, 0).ok()?;
    log.set_tiered_end_offset(50);
    log.offload(KEEP_NOTHING, i64::MAX, NOW).ok()
}

#[test]
fn local_retention_keeps_the_log_start_and_all_that_is_not_uploaded() {
    crash_everywhere(offload, |log, has_finished| {
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (0, 80));
        assert!(log.local_start_offset() <= 50);
        assert!(log.has_remote_records() || !has_finished);
    });
}

#[test]
fn a_log_start_with_the_suffix_of_an_earlier_release_is_read_and_raised() {
    let (mut machine, workload) = filled(0, false);
    let log = workload.log().unwrap();
    offload(&mut log.lock()).unwrap();
    let dir = log.lock().dir().to_owned();
    let record = format!(".ottla_tier.{TIER_ID}.0");
    machine.disk.rename(&dir.join(&record), &dir.join(record + ".60")).unwrap();
    drop((log, workload));
    for (start_offset, next_offset) in [(0, 10), (10, 20)] {
        machine.crash();
        let log = machine.start().get(&partition()).unwrap();
        let mut log = log.lock();
        assert_eq!((log.tier_id(), log.log_start_offset()), (Some(TIER_ID), start_offset));
        log.delete_records_before(next_offset).unwrap();
    }
}

#[test]
fn only_what_local_retention_can_delete_counts_as_uploaded_segments() {
    for tiered_end in [0, 2, 50, 78, 80] {
        let (_machine, workload) = filled(0, false);
        let handle = workload.log().unwrap();
        let mut log = handle.lock();
        log.attach_tier(TIER_ID, 0).unwrap();
        log.set_tiered_end_offset(tiered_end);
        let mut spare = log.spare_segments(KEEP_NOTHING, NOW);
        spare.retain(|segment| segment.end_offset <= tiered_end);
        let kept_bytes = log.size_bytes() - spare.iter().map(|segment| segment.size_bytes).sum::<u64>();
        log.offload(KEEP_NOTHING, i64::MAX, NOW).unwrap();
        assert_eq!(log.size_bytes(), kept_bytes, "up to {tiered_end}");
    }
}

fn idempotent_batch(base_offset: i64) -> bytes::Bytes {
    let options = BuilderOptions { base_offset, producer: Some((42, 0, 0)), ..BuilderOptions::default() };
    let mut builder = RecordBatchBuilder::new(options);
    builder.append(NOW, None, None, &[]).unwrap();
    builder.build()
}

#[test]
fn a_producer_is_remembered_after_its_records_have_left_the_disk() {
    let scenario = |log: &mut Log| {
        log.append_as_leader(&[RecordBatch::new(&idempotent_batch(0)).unwrap()], LeaderEpoch(9), NOW).ok()?;
        log.roll(NOW).ok()?;
        log.attach_tier(TIER_ID, 0).ok()?;
        log.set_tiered_end_offset(81);
        let prepared = log.prepare_offload(KEEP_NOTHING, u64::MAX, NOW).ok()?;
        prepared.snapshot?.sync().ok()?;
        log.offload(KEEP_NOTHING, prepared.end_offset, NOW).ok()
    };
    crash_everywhere(scenario, |log, has_finished| {
        assert!(log.log_end_offset() == 81 || !has_finished);
        assert!(log.producers().count() == 1 || log.local_start_offset() < 81);
    });
}

fn close_and_upload(log: &mut Log, tiered_end_offset: i64) {
    log.roll(NOW).unwrap();
    log.attach_tier(TIER_ID, 0).unwrap();
    log.set_tiered_end_offset(tiered_end_offset);
}

#[test]
fn an_upload_after_the_preparation_frees_no_further_segment() {
    let (_machine, workload) = filled(0, false);
    let handle = workload.log().unwrap();
    let mut log = handle.lock();
    close_and_upload(&mut log, 50);
    let prepared = log.prepare_offload(KEEP_NOTHING, u64::MAX, NOW).unwrap();
    assert!((1..=50).contains(&prepared.end_offset), "{prepared:?}");
    log.set_tiered_end_offset(80);
    log.offload(KEEP_NOTHING, prepared.end_offset, NOW).unwrap();
    assert_eq!(log.local_start_offset(), prepared.end_offset);
}

#[test]
fn surplus_segments_are_deleted_within_the_limits_but_only_as_far_as_they_are_confirmed() {
    let (_machine, workload) = filled(0, false);
    let handle = workload.log().unwrap();
    let mut log = handle.lock();
    close_and_upload(&mut log, 80);
    let spare = log.spare_segments(LocalRetention::default(), NOW);
    assert!(spare.len() > 2, "{spare:?}");
    let retention = LocalRetention { surplus_end_offset: spare[1].end_offset, ..LocalRetention::default() };
    for (confirmed_end, start) in
        [(0, 0), (spare[0].end_offset, spare[0].end_offset), (80, spare[1].end_offset)]
    {
        log.offload(retention, confirmed_end, NOW).unwrap();
        assert_eq!(log.local_start_offset(), start);
    }
}

#[test]
fn a_deletion_in_steps_takes_at_least_one_segment_each_time() {
    let (_machine, workload) = filled(0, false);
    let handle = workload.log().unwrap();
    let mut log = handle.lock();
    close_and_upload(&mut log, 80);
    let half_bytes = log.size_bytes() / 2;
    let half_end = log.prepare_offload(KEEP_NOTHING, half_bytes, NOW).unwrap().end_offset;
    let mut ends = Vec::new();
    while log.size_bytes() > half_bytes {
        let end_offset = log.prepare_offload(KEEP_NOTHING, 1, NOW).unwrap().end_offset;
        assert!(end_offset > log.local_start_offset());
        log.offload(KEEP_NOTHING, end_offset, NOW).unwrap();
        ends.push(log.local_start_offset());
    }
    assert!(ends.len() > 1 && ends.last() == Some(&half_end), "{ends:?} and {half_end}");
}

#[test]
fn a_log_that_continues_from_the_bucket_has_its_producers() {
    let mut producers = ProducerStates::default();
    producers.replay(&RecordBatch::new(&idempotent_batch(499)).unwrap(), None);
    let base = RemoteBase {
        tier_id: TIER_ID,
        log_start_offset: 0,
        local_start_offset: 500,
        epochs: vec![(LeaderEpoch(0), 0)],
        producers,
    };
    crash_everywhere(
        |log| log.restart_from(base.clone(), NOW).ok(),
        |log, has_finished| {
            let has_restarted = log.log_end_offset() == 500;
            assert!(has_restarted || !has_finished);
            assert_eq!(log.log_start_offset(), 0);
            assert_eq!(log.producers().count(), usize::from(has_restarted));
        },
    );
}

#[test]
fn a_lost_first_segment_is_not_taken_for_an_uploaded_one() {
    let (machine, workload) = filled(0, false);
    let log = workload.log().unwrap();
    offload(&mut log.lock()).unwrap();
    let name = format!("{:020}.log", log.lock().local_start_offset());
    workload.dirs.shutdown(1);
    machine.disk.remove_file(&log.lock().dir().join(name)).unwrap();
    drop((log, workload));
    assert_eq!(machine.load().1.failed.len(), 1);
}
