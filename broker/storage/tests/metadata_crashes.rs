//! Injects a crash at every disk operation of the metadata log. Synced state must survive unchanged.

use crate::common::for_each_crash_point;
use bytes::Bytes;
use ottla_storage::sim_disk::SimDisk;
use ottla_storage::{Disk, LogDir, MetadataEntry, MetadataLog, MetadataLogError, RecoveredMetadata};
use std::path::Path;
use std::sync::Arc;

const NOW: i64 = 1_000;
/// The index of the first snapshot that is ahead of the log.
const AHEAD: u64 = 1_000;

type Scenario = fn(&mut MetadataLog, &mut Model) -> Result<(), MetadataLogError>;

fn open(disk: &SimDisk, trust: bool) -> Result<(MetadataLog, RecoveredMetadata), MetadataLogError> {
    MetadataLog::open(LogDir::standalone(Arc::new(disk.clone()), "/d".into()), trust, NOW)
}

fn entry(index: u64, term: u64) -> MetadataEntry {
    (index, term, Bytes::from(format!("{index} of {term} {}", "x".repeat((index % 7 * 40) as usize))))
}

/// The state that recovery must or may find.
#[derive(Debug, Clone, Default)]
struct Model {
    /// All entries written, whether synced or not.
    written: Vec<MetadataEntry>,
    /// The index of the last synced entry.
    synced: u64,
    hard_state: Vec<u8>,
    /// Newer, unsynced hard states that are also acceptable.
    later_states: Vec<Vec<u8>>,
    snapshot: Option<(u64, u64)>,
    later_snapshot: Option<(u64, u64)>,
}

fn scenario(log: &mut MetadataLog, model: &mut Model) -> Result<(), MetadataLogError> {
    for round in 0..6u64 {
        let term = round + 1;
        let first = model.written.last().map_or(1, |last| last.0 + 1);
        let entries: Vec<MetadataEntry> = (first..first + 6).map(|index| entry(index, term)).collect();
        let state = format!("vote {round}").into_bytes();
        model.later_states.push(state.clone());
        log.save_hard_state(&state, true)?;
        model.hard_state = state;
        model.later_states.clear();
        model.written.extend(entries.iter().cloned());
        log.append(&entries, NOW)?;
        log.sync()?;
        model.synced = first + 5;
        let state = format!("commit {round}").into_bytes();
        model.later_states.push(state.clone());
        log.save_hard_state(&state, false)?;
        if round % 2 == 1 {
            model.synced = first + 2;
            log.truncate_from(first + 3, NOW)?;
            model.written.truncate((first + 2) as usize);
        }
        if round % 3 == 2 {
            let at = (first - 1, term - 1);
            model.later_snapshot = Some(at);
            log.save_snapshot(at.0, at.1, image(at.0).as_bytes(), NOW)?;
            model.snapshot = Some(at);
            log.compact_to(at.0, NOW)?;
        }
    }
    Ok(())
}

/// The content of a snapshot. One that is ahead of the log needs several writes.
fn image(index: u64) -> String {
    let filling = if index >= AHEAD { 1_200_000 } else { 0 };
    format!("image {index}{}", "x".repeat(filling))
}

/// Installs leader snapshots that are ahead of the log, and appends after each.
fn snapshot_ahead_scenario(log: &mut MetadataLog, model: &mut Model) -> Result<(), MetadataLogError> {
    append_some(log, model, 1, 1)?;
    for (at, term) in [(AHEAD, 2), (AHEAD + 50, 4)] {
        model.later_snapshot = Some((at, term));
        log.save_snapshot(at, term, image(at).as_bytes(), NOW)?;
        model.snapshot = model.later_snapshot.take();
        model.written.clear();
        model.synced = at;
        log.compact_to(at, NOW)?;
        append_some(log, model, at + 1, term + 1)?;
    }
    Ok(())
}

fn append_some(
    log: &mut MetadataLog,
    model: &mut Model,
    first: u64,
    term: u64,
) -> Result<(), MetadataLogError> {
    let entries: Vec<MetadataEntry> = (first..first + 4).map(|index| entry(index, term)).collect();
    model.written.extend(entries.iter().cloned());
    log.append(&entries, NOW)?;
    log.sync()?;
    model.synced = first + 3;
    Ok(())
}

fn check(recovered: &RecoveredMetadata, model: &Model, trace: &str) {
    let snapshot = recovered.snapshot.as_ref().map(|(index, term, _)| (*index, *term));
    assert!(snapshot == model.snapshot || snapshot == model.later_snapshot, "{trace}: {snapshot:?}");
    if let Some((index, _, content)) = &recovered.snapshot {
        assert!(*content == image(*index), "{trace}: another snapshot of {index}");
    }
    let first = snapshot.map_or(1, |snapshot| snapshot.0 + 1);
    let last = first + recovered.entries.len() as u64 - 1;
    assert!(last >= model.synced, "{trace}: ends at {last}, {} was synced", model.synced);
    for (found, index) in recovered.entries.iter().zip(first..) {
        assert_eq!(found.0, index, "{trace}");
        // Entries that survived an interrupted truncation are acceptable if they are intact.
        assert_eq!(found.2, entry(found.0, found.1).2, "{trace}");
    }
    for expected in model.written.iter().filter(|written| written.0 >= first && written.0 <= model.synced) {
        assert_eq!(&recovered.entries[(expected.0 - first) as usize], expected, "{trace}");
    }
    let state = recovered.hard_state.as_deref().unwrap_or_default();
    let allowed = state == model.hard_state || model.later_states.iter().any(|later| later == state);
    assert!(allowed, "{trace}: {:?}", String::from_utf8_lossy(state));
}

fn crash(disk: &SimDisk, loses_power: bool) {
    if loses_power {
        disk.crash_machine();
    } else {
        disk.crash_process();
    }
}

/// Crashes the workload at operation `at`. The flag is true if that operation was reached.
fn crashed(scenario: Scenario, seed: u64, at: u64, loses_power: bool) -> (SimDisk, Model, bool) {
    let disk = SimDisk::new(seed);
    disk.set_capacity(16 << 20);
    disk.create_dir(Path::new("/d")).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    disk.crash_at(at);
    let mut model = Model::default();
    let completed = open(&disk, false).is_ok_and(|(mut log, _)| scenario(&mut log, &mut model).is_ok());
    let stopped = disk.has_stopped();
    assert!(completed || stopped);
    crash(&disk, loses_power);
    (disk, model, stopped)
}

fn run(scenario: Scenario, seed: u64, at: u64, loses_power: bool) -> bool {
    let (disk, model, stopped) = crashed(scenario, seed, at, loses_power);
    for step in [2, 7] {
        disk.crash_at(step + at % 5);
        let _ = open(&disk, !loses_power);
        crash(&disk, loses_power);
    }
    check_and_resume(
        &disk,
        &model,
        loses_power,
        &format!("seed {seed}, operation {at}, power loss {loses_power}"),
    );
    stopped
}

/// Also crashes the next two recoveries at every operation.
fn run_with_recovery_crashes(scenario: Scenario, seed: u64, at: u64, loses_power: bool) -> bool {
    let (disk, model, stopped) = crashed(scenario, seed, at, loses_power);
    for_each_crash_point(0, 1, |opening| {
        let disk = disk.copy();
        let mut cut = true;
        for operation in [opening, opening / 2] {
            disk.crash_at(operation);
            let _ = open(&disk, !loses_power);
            cut &= disk.has_stopped();
            crash(&disk, loses_power);
        }
        let trace = format!("seed {seed}, operation {at}, opening {opening}, power loss {loses_power}");
        check_and_resume(&disk, &model, loses_power, &trace);
        cut
    });
    stopped
}

fn check_and_resume(disk: &SimDisk, model: &Model, loses_power: bool, trace: &str) {
    let (mut log, recovered) = open(disk, !loses_power).unwrap_or_else(|error| panic!("{trace}: {error}"));
    check(&recovered, model, trace);
    let next = log.end_index().max(1);
    log.append(&[(next, 99, Bytes::from_static(b"on"))], NOW).unwrap();
    log.sync().unwrap();
    drop(log);
    disk.crash_machine();
    let (_, again) = open(disk, false).unwrap_or_else(|error| panic!("{trace}: {error}"));
    assert_eq!(again.entries[..again.entries.len() - 1], recovered.entries, "{trace}");
    assert_eq!(again.hard_state, recovered.hard_state, "{trace}");
}

#[test]
fn a_crash_at_any_operation_keeps_entries_states_and_snapshots() {
    for seed in 0..10 {
        for loses_power in [false, true] {
            let operations = for_each_crash_point(0, 1, |at| run(scenario, seed, at, loses_power));
            assert!(operations > 60, "only {operations} operations");
        }
    }
}

#[test]
fn installing_a_snapshot_ahead_of_the_log_is_atomic() {
    for (seed, loses_power) in [(0, false), (1, true), (2, true)] {
        for_each_crash_point(0, 1, |at| run(snapshot_ahead_scenario, seed, at, loses_power));
    }
}

#[test]
fn recovery_survives_repeated_crashes() {
    for (seed, loses_power) in [(0, false), (1, true), (2, true), (3, false), (4, true)] {
        for_each_crash_point(seed, 5, |at| run_with_recovery_crashes(scenario, seed, at, loses_power));
    }
    for (seed, loses_power) in [(0, false), (1, true)] {
        for_each_crash_point(seed, 3, |at| {
            run_with_recovery_crashes(snapshot_ahead_scenario, seed, at, loses_power)
        });
    }
}
