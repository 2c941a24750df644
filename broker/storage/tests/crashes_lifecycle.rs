//! Injects a crash at every disk operation while a log is created, rolled, fully truncated, deleted and
//! recreated.

use crate::common::{Machine, for_each_crash_point, partition};
use bytes::Bytes;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::{Log, LogConfig, LogDirs, LogHandle};
use ottla_types::{LeaderEpoch, Offset, TopicId, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

const NOW: i64 = 1_000;
/// The start offset after the full truncation.
const RESTART: Offset = 500;
const PRODUCERS: i64 = 2;

fn config() -> Arc<LogConfig> {
    Arc::new(LogConfig {
        segment_bytes: 1_500,
        index_interval_bytes: 200,
        file_delete_delay_ms: 10,
        ..LogConfig::default()
    })
}

/// A single-record batch whose value identifies the log's incarnation and the batch's position in it.
fn batch(incarnation: usize, ordinal: usize) -> RecordBatch {
    let producer = ordinal as i64 % PRODUCERS;
    let sequence = (ordinal as i64 / PRODUCERS) as i32;
    let options = BuilderOptions {
        producer: Some((producer + 10 * incarnation as i64, 0, sequence)),
        ..BuilderOptions::default()
    };
    let mut builder = RecordBatchBuilder::new(options);
    let mut value = vec![incarnation as u8, ordinal as u8];
    value.resize(30 + ordinal % 40, 7);
    builder.append(10, None, Some(&value), &[]).unwrap();
    RecordBatch::new(&builder.build()).unwrap()
}

/// Arrays are indexed by incarnation: the original log, the fully truncated one and the recreated one.
#[derive(Debug, Default)]
struct Model {
    /// The latest incarnation whose creation was attempted.
    begun: usize,
    /// The latest incarnation whose creation completed.
    reached: Option<usize>,
    acked: [usize; 3],
    synced: [usize; 3],
    /// The latest high watermark whose checkpoint was attempted.
    high_watermarks: [Offset; 3],
    /// The latest high watermark whose checkpoint completed.
    saved_high_watermarks: [Offset; 3],
}

struct Run {
    dirs: LogDirs,
    model: Model,
}

impl Run {
    fn log(&self) -> LogHandle {
        self.dirs.get(&partition()).unwrap()
    }

    fn begin(&mut self, incarnation: usize, how: impl FnOnce(&Self) -> Option<()>) -> Option<()> {
        self.model.begun = incarnation;
        how(self)?;
        self.model.reached = Some(incarnation);
        Some(())
    }

    fn append(&mut self, incarnation: usize, count: usize) -> Option<()> {
        for _ in 0..count {
            let next = batch(incarnation, self.model.acked[incarnation]);
            self.log().lock().append_as_leader(&[next], LeaderEpoch(incarnation as i32), NOW).ok()?;
            self.model.acked[incarnation] += 1;
        }
        Some(())
    }

    fn sync(&mut self, incarnation: usize) -> Option<()> {
        self.log().lock().sync().ok()?;
        self.model.synced[incarnation] = self.model.acked[incarnation];
        Some(())
    }

    fn checkpoint(&mut self, incarnation: usize) -> Option<()> {
        let end = self.log().lock().log_end_offset();
        self.model.high_watermarks[incarnation] = end;
        self.dirs.save_high_watermarks(&BTreeMap::from([(partition(), end)]));
        self.dirs.checkpoint();
        if !self.dirs.offline_dirs().is_empty() {
            return None;
        }
        self.model.saved_high_watermarks[incarnation] = end;
        Some(())
    }

    fn create(&self, id: u128) -> Option<()> {
        self.dirs.create(&partition(), TopicId(Uuid::from_u128(id)), None, config(), NOW).ok().map(drop)
    }

    fn scenario(&mut self) -> Option<()> {
        self.begin(0, |run| run.create(1))?;
        self.append(0, 14)?;
        self.log().lock().roll(NOW).ok()?;
        self.append(0, 9)?;
        self.sync(0)?;
        self.append(0, 3)?;
        self.checkpoint(0)?;
        self.begin(1, |run| run.log().lock().truncate_fully_and_start_at(RESTART, NOW).ok())?;
        self.append(1, 11)?;
        self.log().lock().roll(NOW).ok()?;
        self.sync(1)?;
        self.append(1, 4)?;
        self.dirs.flush_all();
        self.checkpoint(1)?;
        self.begin(2, |run| {
            run.dirs.delete(&partition(), NOW).ok().filter(|deleted| *deleted)?;
            run.create(2)
        })?;
        self.append(2, 8)?;
        self.sync(2)?;
        self.dirs.maintain(NOW + 1_000);
        self.append(2, 5)?;
        self.checkpoint(2)?;
        self.dirs.shutdown(1);
        None
    }
}

/// The incarnation and ordinal of every record.
fn content(log: &mut Log) -> Vec<(usize, usize)> {
    let mut found = Vec::new();
    let mut next = log.log_start_offset();
    while next < log.log_end_offset() {
        let slice = log.read(next, 1_000, true, i64::MAX).unwrap();
        assert!(!slice.is_empty());
        next = slice.next_offset;
        for batch in ottla_records::split(Bytes::from(slice.read().unwrap())) {
            let batch = batch.unwrap();
            batch.verify_crc().unwrap();
            for record in batch.records(1 << 20).unwrap() {
                let value = record.unwrap().value.unwrap();
                found.push((usize::from(value[0]), usize::from(value[1])));
            }
        }
    }
    found
}

fn check(dirs: &LogDirs, model: &Model, machine: bool, trace: &str) {
    let guaranteed = if machine { model.synced } else { model.acked };
    let settled = model.reached.filter(|reached| *reached == model.begun);
    let Some(log) = dirs.get(&partition()) else {
        let lost = settled.map_or(0, |incarnation| guaranteed[incarnation]);
        assert_eq!(lost, 0, "{trace}: the log is missing, {model:?}");
        return;
    };
    let mut log = log.lock();
    let found = content(&mut log);
    let incarnations: Vec<usize> = found.iter().map(|(incarnation, _)| *incarnation).collect();
    assert!(
        incarnations.windows(2).all(|pair| pair[0] == pair[1]),
        "{trace}: incarnations are mixed: {found:?}"
    );
    assert!(found.iter().enumerate().all(|(at, (_, ordinal))| at == *ordinal), "{trace}: {found:?}");
    if let Some(&incarnation) = incarnations.first() {
        assert!(incarnation <= model.begun, "{trace}: {found:?}");
        assert_eq!(log.log_start_offset(), if incarnation == 1 { RESTART } else { 0 }, "{trace}");
        assert_eq!(log.epochs(), [(LeaderEpoch(incarnation as i32), log.log_start_offset())], "{trace}");
        let high_watermark = dirs.high_watermarks().get(&partition()).copied().unwrap_or(0);
        let saved = model.high_watermarks[..=incarnation].iter().copied().max().unwrap_or(0);
        let saved = if incarnation == 2 { model.high_watermarks[2] } else { saved };
        assert!(
            high_watermark <= saved,
            "{trace}: high watermark {high_watermark} of incarnation {incarnation}, {model:?}"
        );
        if !machine && settled == Some(incarnation) {
            let least = model.saved_high_watermarks[incarnation];
            assert!(high_watermark >= least, "{trace}: high watermark {high_watermark}, {least} was saved");
        }
    }
    if let Some(incarnation) = settled.filter(|incarnation| guaranteed[*incarnation] > 0) {
        assert_eq!(incarnations.first(), Some(&incarnation), "{trace}: wrong incarnation, {model:?}");
        assert!(found.len() >= guaranteed[incarnation], "{trace}: {} of {guaranteed:?}", found.len());
    }
    check_producers(&mut log, &found, trace);
}

/// Asserts that each producer's last batch is deduplicated and its next batch is accepted.
fn check_producers(log: &mut Log, found: &[(usize, usize)], trace: &str) {
    let Some(&(incarnation, _)) = found.first() else { return };
    let epoch = log.latest_epoch().unwrap_or(LeaderEpoch(incarnation as i32));
    let end = log.log_end_offset();
    for ordinal in found.len().saturating_sub(PRODUCERS as usize)..found.len() {
        let again = log.append_as_leader(&[batch(incarnation, ordinal)], epoch, NOW);
        let appended = again.unwrap_or_else(|error| panic!("{trace}: batch {ordinal} again: {error}"));
        assert!(appended.duplicate, "{trace}: batch {ordinal} of {} was forgotten", found.len());
    }
    assert_eq!(log.log_end_offset(), end, "{trace}");
    for ordinal in found.len()..found.len() + 2 {
        let next = log.append_as_leader(&[batch(incarnation, ordinal)], epoch, NOW);
        let appended = next.unwrap_or_else(|error| panic!("{trace}: batch {ordinal} does not fit: {error}"));
        assert!(!appended.duplicate, "{trace}");
    }
    log.truncate_to(end, NOW).unwrap();
}

/// Crashes the workload at operation `at` and recovery at each of `openings`, then verifies the log. Returns
/// true if all crash points were reached.
fn run_with_crashes(seed: u64, at: u64, openings: &[u64], loses_power: bool) -> bool {
    let mut machine = Machine::new(seed, 16 << 20, config(), NOW, loses_power);
    let mut run = Run { dirs: machine.start(), model: Model::default() };
    machine.disk.crash_at(at);
    run.scenario();
    let mut stopped = machine.disk.has_stopped();
    let Run { dirs, model } = run;
    drop(dirs);
    let trace = format!("seed {seed}, operation {at}, openings {openings:?}, power loss {loses_power}");
    machine.crash();
    for operation in openings {
        stopped &= machine.open_until_crash(*operation);
        machine.crash();
    }
    check(&machine.start(), &model, loses_power, &trace);
    stopped
}

#[test]
fn a_process_crash_never_mixes_incarnations_of_a_log() {
    for seed in 0..2 {
        let operations = for_each_crash_point(0, 1, |at| run_with_crashes(seed, at, &[], false));
        assert!(operations > 60, "only {operations} operations");
    }
}

#[test]
fn a_power_loss_preserves_the_synced_incarnation() {
    for seed in 0..6 {
        for_each_crash_point(0, 1, |at| run_with_crashes(seed, at, &[], true));
    }
}

#[test]
fn recovery_survives_repeated_crashes() {
    for (seed, loses_power) in [(0, false), (1, true), (2, true), (3, false), (4, true)] {
        for_each_crash_point(seed, 5, |at| {
            let cut = |opening| run_with_crashes(seed, at, &[opening, opening / 2], loses_power);
            for_each_crash_point(0, 1, cut) > 0
        });
    }
}
