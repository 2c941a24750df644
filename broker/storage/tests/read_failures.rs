//! Fails each open, read and listing in turn while a broker starts and works, and then starts it on a sound disk.

use crate::common::{Machine, for_each_crash_point, marker};
use bytes::Bytes;
use ottla_records::control::Marker;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::{CreateError, Disk, Log, LogConfig, LogDirs, LogHandle, MetadataLog};
use ottla_types::{LeaderEpoch, TopicId, TopicPartition, Uuid};
use std::path::Path;
use std::sync::Arc;

const NOW: i64 = 1_000;
const EPOCH: LeaderEpoch = LeaderEpoch(3);
const RECORDS: i32 = 30;
const PRODUCER: i64 = 7;
/// A producer whose only batch is in the first segment.
const FORMER_PRODUCER: i64 = 8;
const TOPICS: [(&str, u128); 2] = [("kept", 1), ("lost", 2)];
const METADATA_ENTRIES: u64 = 5;

fn batch(producer: i64, sequence: i32) -> RecordBatch {
    let options = BuilderOptions { producer: Some((producer, 0, sequence)), ..BuilderOptions::default() };
    let mut builder = RecordBatchBuilder::new(options);
    builder.append(NOW, None, Some(&[sequence as u8; 60]), &[]).unwrap();
    RecordBatch::new(&builder.build()).unwrap()
}

fn create(machine: &Machine, dirs: &LogDirs, (name, id): (&str, u128)) -> Result<LogHandle, CreateError> {
    dirs.create(
        &TopicPartition::new(name, 0),
        TopicId(Uuid::from_u128(id)),
        None,
        machine.config.clone(),
        NOW,
    )
}

/// A host with a metadata log, one log of several segments, and one whose directory was removed.
fn machine_with_logs(loses_power: bool, stops_cleanly: bool) -> Machine {
    let config = LogConfig { segment_bytes: 1_000, index_interval_bytes: 200, ..LogConfig::default() };
    let mut machine = Machine::new(1, 16 << 20, Arc::new(config), NOW, loses_power);
    let dirs = machine.start();
    let (mut metadata, _) = MetadataLog::open(dirs.metadata_dir().unwrap().0, true, NOW).unwrap();
    let entries: Vec<_> =
        (1..=METADATA_ENTRIES).map(|index| (index, 1, Bytes::from_static(b"entry"))).collect();
    metadata.append(&entries, NOW).unwrap();
    metadata.save_hard_state(b"vote", true).unwrap();
    metadata.sync().unwrap();
    for topic in TOPICS {
        let handle = create(&machine, &dirs, topic).unwrap();
        let mut log = handle.lock();
        log.append_as_leader(&[batch(FORMER_PRODUCER, 0)], EPOCH, NOW).unwrap();
        log.append_as_leader(&[marker(9, Marker::Abort, NOW)], EPOCH, NOW).unwrap();
        for sequence in 0..RECORDS {
            log.append_as_leader(&[batch(PRODUCER, sequence)], EPOCH, NOW).unwrap();
        }
        log.sync().unwrap();
    }
    dirs.flush_all();
    dirs.checkpoint();
    if stops_cleanly {
        dirs.shutdown(1);
    }
    drop((metadata, dirs));
    machine.disk.remove_dir_all(Path::new("/data/lost-0")).unwrap();
    machine.disk.sync_dir(Path::new("/data")).unwrap();
    machine.crash();
    machine
}

/// Returns `None` if a read fails.
fn sequences(log: &mut Log) -> Option<Vec<i32>> {
    let mut found = Vec::new();
    let mut next = log.log_start_offset();
    while next < log.log_end_offset() {
        let slice = log.read(next, 500, true, i64::MAX).ok()?;
        next = slice.next_offset;
        let batches =
            ottla_records::split(Bytes::from(slice.read().ok()?)).map(|batch| batch.unwrap().header);
        found.extend(
            batches.filter(|header| header.producer_id == PRODUCER).map(|header| header.base_sequence),
        );
    }
    Some(found)
}

/// Starts and uses the logs as a broker does. Any step may fail, but none may give a wrong answer. Returns `None`
/// if one has failed.
fn serves(machine: &Machine, trace: &str) -> Option<()> {
    let dirs = LogDirs::open(Arc::new(machine.disk.clone()), &machine.options()).ok()?;
    let (metadata_dir, trust_written) = dirs.metadata_dir()?;
    let (_metadata, recovered) = MetadataLog::open(metadata_dir, trust_written, NOW).ok()?;
    assert_eq!(recovered.entries.len() as u64, METADATA_ENTRIES, "{trace}");
    assert_eq!(recovered.hard_state.as_deref(), Some(&b"vote"[..]), "{trace}");
    dirs.load(1, NOW, &|_, _| machine.config.clone());
    dirs.metadata_dir()?;
    // The replica journal is not synced. After a power loss, the controller distrusts all logs instead.
    if !machine.loses_power {
        assert!(create(machine, &dirs, TOPICS[1]).is_err(), "{trace}: a lost log was created again");
    }
    assert!(create(machine, &dirs, ("kept", 99)).is_err(), "{trace}: another topic has taken the log");

    let handle = create(machine, &dirs, TOPICS[0]).ok()?;
    let mut log = handle.lock();
    assert_eq!(log.latest_epoch(), Some(EPOCH), "{trace}");
    log.apply_retention(i64::from(RECORDS), NOW).ok()?;
    assert_eq!(sequences(&mut log)?, (0..RECORDS).collect::<Vec<_>>(), "{trace}");
    for repeated in [batch(FORMER_PRODUCER, 0), batch(PRODUCER, RECORDS - 1)] {
        assert!(log.append_as_leader(&[repeated], EPOCH, NOW).ok()?.duplicate, "{trace}");
    }
    drop(log);
    dirs.maintain(NOW + 100_000);
    dirs.checkpoint();
    dirs.shutdown(1);
    Some(())
}

#[test]
fn no_failed_read_loses_a_record_or_hides_a_loss() {
    for (loses_power, stops_cleanly) in [(false, false), (false, true), (true, false), (true, true)] {
        let original = machine_with_logs(loses_power, stops_cleanly);
        for errno in [libc::EIO, libc::EACCES, libc::EMFILE] {
            let reads = for_each_crash_point(0, 1, |at| {
                let trace =
                    format!("read {at}, errno {errno}, power loss {loses_power}, clean {stops_cleanly}");
                let mut machine = original.copy();
                machine.disk.fail_read_at(at, errno);
                let result = serves(&machine, &trace);
                let has_failed = machine.disk.end_read_failure();
                assert!(has_failed || result.is_some(), "{trace}");
                machine.crash();
                assert!(serves(&machine, &trace).is_some(), "{trace}: the next start fails too");
                has_failed
            });
            assert!(reads > 40, "only {reads} reads");
        }
    }
}
