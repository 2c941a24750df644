//! The limits on the memory and the files that logs hold for their producers.

use super::*;
use ottla_storage::{CopyProgress, Disk};
use std::path::Path;

#[test]
fn eviction_keeps_open_transactions_and_counts_a_marker_as_activity() {
    let log = fixture();
    log.write(producer(0), 0);
    for id in 0..600 {
        log.write(other(id), 0);
        log.end(ProducerIdAndEpoch::new(100 + id, 1), Commit, V2).unwrap();
    }
    assert_eq!(log.dirs.limit_producers(300, usize::MAX).evicted, 344);
    let kept: Vec<_> = log.with(|log| log.producers().map(|producer| producer.producer_id.0).collect());
    assert_eq!(kept, [7].into_iter().chain(444..700).collect::<Vec<_>>());
    assert_eq!(log.dirs.limit_producers(10, 100).kept, 51, "the ceiling overrides the minimum of a log");
}

#[test]
fn beyond_the_limit_open_transactions_continue_and_new_ones_wait_in_order() {
    let log = fixture();
    let write =
        |id, sequence| log.append(batch(other(id), sequence), AppendOrigin::Client, Verification::Skipped);
    (0..4).for_each(|id| _ = write(id, 0).unwrap());
    log.dirs.limit_producers(3, usize::MAX);
    assert_eq!([write(0, 1), write(4, 0)], [Ok(4), Err(NotEnoughReplicas)]);
    log.end(other(0), Commit, V1).unwrap();
    log.dirs.limit_producers(3, usize::MAX);
    assert_eq!([write(4, 1), write(4, 0), write(4, 1)], [Err(NotEnoughReplicas), Ok(6), Ok(7)]);
}

#[test]
fn guards_and_rejections_of_forged_producers_count_against_the_limit() {
    let log = fixture();
    let guard = |id| log.with(|log| log.begin_verification(other(id), 0, V2, NOW)).unwrap();
    let guards: Vec<_> = (0..900).map(guard).collect();
    for id in 1_000..1_900 {
        log.with(|log| log.record_rejected(&batch(other(id), 0).header, NotEnoughReplicas, NOW + id));
    }
    log.dirs.limit_producers(100, usize::MAX);
    let verified = |id: usize| {
        log.append(batch(other(id as i64), 0), AppendOrigin::Client, Verification::Required(guards[id]))
    };
    assert_eq!([849, 850].map(verified), [Err(ConcurrentTransactions), Ok(0)]);
    let overtaking = |id| log.append(batch(other(id), 1), AppendOrigin::Client, Verification::Skipped);
    assert_eq!([1_849, 1_850].map(overtaking), [Ok(1), Err(NotEnoughReplicas)]);
}

#[test]
fn appends_take_a_snapshot_every_few_seconds_and_leave_the_unlinks_to_maintenance() {
    let log = fixture();
    let dir = log.with(|log| log.dir().to_owned());
    let count = |suffix| {
        let entries = log.machine.disk.list(&dir).unwrap();
        entries.iter().filter(|entry| entry.name.ends_with(suffix)).count()
    };
    for sequence in 0..5_000 {
        let (batches, now) = ([batch(producer(0), sequence)], NOW + 4 * i64::from(sequence));
        log.with(|log| {
            log.append(&batches, AppendOrigin::Client, Verification::Skipped, LeaderEpoch(9), now)
        })
        .unwrap();
    }
    assert_eq!([".snapshot", ".deleted"].map(count), [2, 2]);
    log.dirs.maintain(NOW);
    assert_eq!([".snapshot", ".deleted"].map(count), [2, 0]);
}

#[test]
fn a_move_leaves_no_obsolete_snapshots_behind() {
    let config = Arc::new(LogConfig::default());
    let machine = Machine::new(1, CAPACITY, config.clone(), NOW, false).with_disks(&["/a", "/b"]);
    let log = Fixture { dirs: machine.start(), machine };
    log.dirs.create(&partition(), TopicId(Uuid::from_u128(1)), None, config, NOW).unwrap();
    for sequence in 0..2_000 {
        log.append(batch(producer(0), sequence), AppendOrigin::Client, Verification::Skipped).unwrap();
    }
    let destination = if log.with(|log| log.dir().starts_with("/a")) { "/b" } else { "/a" };
    assert!(log.dirs.begin_move(&partition(), Path::new(destination), NOW).unwrap());
    let mut now = NOW;
    while log.dirs.copy_step(&partition(), 10_000, now).unwrap() != CopyProgress::CaughtUp {
        now += 5_000;
    }
    log.dirs.finish_move(&partition(), now).unwrap().unwrap();
    log.dirs.maintain(now);
    let entries = log.machine.disk.list(&log.with(|log| log.dir().to_owned())).unwrap();
    let count = |suffix| entries.iter().filter(|entry| entry.name.ends_with(suffix)).count();
    assert_eq!([".snapshot", ".deleted"].map(count), [2, 0]);
}
