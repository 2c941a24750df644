//! The flush journal never loses a flushed record and never restores a removed one.

use crate::common::Machine;
use bytes::Bytes;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::compaction::{CleanOptions, clean};
use ottla_storage::{
    CopyProgress, Disk, FlushPlan, JournalRenewal, Log, LogConfig, LogDirs, LogHandle, sync_together,
    write_all_at,
};
use ottla_types::{LeaderEpoch, Offset, TopicId, TopicPartition, Uuid};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

const NOW: i64 = 1_000;
const LOGS: usize = 5;
const JOURNAL: &str = "/a/.ottla_flush_journal";
const NEXT_JOURNAL: &str = "/a/.ottla_flush_journal.next";

const CLEAN_OPTIONS: CleanOptions = CleanOptions {
    high_watermark: Offset::MAX,
    replicated_offset: Offset::MAX,
    now: NOW,
    key_bytes: 1 << 12,
    mark_bytes: 0,
    load_factor: 0.9,
    buffer_bytes: 1_000,
    hash_key: (1, 2),
};

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

/// An operation on all logs, or on the first one.
#[derive(Debug, Clone, Copy)]
enum Step {
    Append,
    /// Plans a flush, which stays in flight until `Sync`.
    Plan,
    Sync,
    /// Combines `Append`, `Plan` and `Sync`.
    Produce,
    SyncDirectly,
    Truncate,
    TruncateFully,
    Roll,
    NewEpoch,
    Retention,
    Compact,
    Recreate,
    Move,
    Checkpoint,
    Maintain,
    /// Begins a renewal of the journal, which stays in flight until `EndRenewal`.
    BeginRenewal,
    ContinueRenewal,
    EndRenewal,
    Kill,
    PowerLoss,
}
use Step::*;

#[rustfmt::skip]
const DISRUPTIONS: [Step; 11] =
    [SyncDirectly, Truncate, TruncateFully, Roll, NewEpoch, Retention, Compact, Recreate, Move, Checkpoint, Maintain];

/// The expected content of one log.
#[derive(Clone, Default)]
struct Model {
    /// The records that may exist. Every value is unique.
    records: BTreeMap<Offset, Bytes>,
    /// The records from this offset up to `flushed` must exist.
    retained: Offset,
    flushed: Offset,
    /// Retention and compaction apply only to committed records, which are not truncated.
    committed: Offset,
}

struct Fixture {
    machine: Machine,
    dirs: LogDirs,
    models: [Model; LOGS],
    in_flight: (Vec<LogHandle>, Vec<FlushPlan>),
    renewal: Option<JournalRenewal>,
    epoch: i32,
    appends: usize,
}

fn partition(index: usize) -> TopicPartition {
    TopicPartition::new("t", index as i32)
}

fn records_of(log: &mut Log) -> BTreeMap<Offset, Bytes> {
    let mut records = BTreeMap::new();
    let mut next = log.log_start_offset();
    while let slice = log.read(next, 1 << 20, true, i64::MAX).unwrap()
        && !slice.is_empty()
    {
        for batch in ottla_records::split(slice.read().unwrap().into()).map(Result::unwrap) {
            batch.verify_crc().unwrap();
            for record in batch.records(1 << 20).unwrap().map(Result::unwrap) {
                assert_eq!(log.epoch_at(record.offset), Some(LeaderEpoch(batch.header.leader_epoch)));
                records.insert(record.offset, record.value.unwrap());
            }
        }
        next = slice.next_offset;
    }
    records
}

impl Fixture {
    /// Logs of three records, the last two of which are durable only in the journal.
    fn new(seed: u64) -> Self {
        let config = Arc::new(LogConfig { compact: true, delete: false, ..LogConfig::default() });
        let machine = Machine::new(seed, 30 << 20, config, NOW, true).with_disks(&["/a", "/b"]);
        // The journal takes only files that stay open.
        machine.disk.set_descriptors(ottla_storage::Descriptors::Ample);
        let dirs = machine.start();
        let mut fixture = Self {
            machine,
            dirs,
            models: Default::default(),
            in_flight: Default::default(),
            renewal: None,
            epoch: 0,
            appends: 0,
        };
        fixture.run(&[Produce; 3]).unwrap();
        assert!(fixture.has_journal());
        fixture
    }

    fn has_journal(&self) -> bool {
        self.machine.disk.exists(Path::new(JOURNAL))
    }

    fn log(&self, index: usize) -> Fallible<LogHandle> {
        let (topic_id, directory) = (TopicId(Uuid::from_u128(1)), self.dirs.directory_ids().first().copied());
        Ok(self.dirs.create(&partition(index), topic_id, directory, self.machine.config.clone(), NOW)?)
    }

    fn run(&mut self, steps: &[Step]) -> Fallible {
        steps.iter().try_for_each(|step| self.step(*step))
    }

    fn step(&mut self, step: Step) -> Fallible {
        let log = self.log(0)?;
        let end = log.lock().log_end_offset();
        let model = &mut self.models[0];
        match step {
            Append => (0..LOGS).try_for_each(|index| self.append(index, 1 + self.appends * 37 % 100))?,
            Plan => self.plan()?,
            Sync => self.sync()?,
            Produce => self.run(&[Append, Plan, Sync])?,
            SyncDirectly => log.lock().sync().map(|()| model.flushed = end)?,
            Truncate => {
                let offset = (end - 2).max(model.committed).min(end);
                model.flushed = model.flushed.min(offset);
                log.lock().truncate_to(offset, NOW)?;
                model.records.split_off(&offset);
            }
            TruncateFully => {
                model.flushed = 0;
                log.lock().truncate_fully_and_start_at(0, NOW)?;
                *model = Model::default();
            }
            Roll => log.lock().roll(NOW)?,
            NewEpoch => self.epoch += 1,
            Retention => {
                (model.retained, model.committed) = (end, end);
                let mut log = log.lock();
                log.roll(NOW)?;
                log.delete_records_before(end)?;
                log.apply_retention(end, NOW)?;
            }
            Compact => {
                // All records have the same key.
                model.retained = model.retained.max(end - 1);
                model.committed = end;
                log.lock().roll(NOW)?;
                clean(&log, &CLEAN_OPTIONS, &|_| true)?;
            }
            Recreate => {
                model.flushed = 0;
                self.dirs.delete(&partition(0), NOW)?;
                self.log(0)?.lock().sync()?;
                self.models[0] = Model::default();
            }
            Move => ["/b", "/a"].into_iter().try_for_each(|to| self.move_to(to))?,
            Checkpoint => self.dirs.flush_all(),
            Maintain => [NOW, NOW + 30_000].into_iter().for_each(|now| self.dirs.maintain(now)),
            BeginRenewal => {
                let dir = log.lock().log_dir().clone();
                self.renewal = dir.begin_journal_renewal().or(self.renewal.take());
            }
            ContinueRenewal => self.renewal = self.renewal.take().and_then(JournalRenewal::step),
            EndRenewal => self.renewal.take().into_iter().for_each(JournalRenewal::finish),
            Kill | PowerLoss => self.restart(matches!(step, PowerLoss)),
        }
        Ok(())
    }

    fn append(&mut self, index: usize, words: usize) -> Fallible {
        self.appends += 1;
        let value = Bytes::from(format!("{:7} ", self.appends).repeat(words));
        let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
        builder.append(NOW, Some(b"key"), Some(&value), &[])?;
        let log = self.log(index)?;
        self.models[index].records.insert(log.lock().log_end_offset(), value);
        log.lock().append_as_leader(&[RecordBatch::new(&builder.build())?], LeaderEpoch(self.epoch), NOW)?;
        Ok(())
    }

    fn plan(&mut self) -> Fallible {
        for index in 0..LOGS {
            let log = self.log(index)?;
            let plan = log.lock().sync_plan()?;
            self.in_flight.extend(plan.map(|plan| (log, plan)));
        }
        Ok(())
    }

    fn sync(&mut self) -> Fallible {
        let (logs, plans) = std::mem::take(&mut self.in_flight);
        for ((log, plan), result) in logs.iter().zip(&plans).zip(sync_together(&plans)) {
            let mut log = log.lock();
            result.inspect_err(|error| log.flush_failed(plan, error))?;
            log.flushed(plan);
            if log.offline_reason().is_none() {
                let model = &mut self.models[log.partition().partition as usize];
                model.flushed = model.flushed.max(log.flushed_offset());
            }
        }
        Ok(())
    }

    fn move_to(&self, to: &str) -> Fallible {
        self.dirs.begin_move(&partition(0), Path::new(to), NOW)?;
        while let CopyProgress::Bytes(1..) = self.dirs.copy_step(&partition(0), 1 << 20, NOW)? {}
        self.dirs.sync_move(&partition(0))?;
        self.dirs.finish_move(&partition(0), NOW)?;
        Ok(())
    }

    fn crash(&mut self, loses_power: bool) {
        (self.in_flight, self.renewal) = Default::default();
        self.machine.loses_power = loses_power;
        self.machine.crash();
    }

    /// Crashes, starts again and compares every log with its model.
    fn restart(&mut self, loses_power: bool) {
        self.crash(loses_power);
        self.dirs = self.machine.start();
        assert_eq!(self.dirs.offline_dirs(), []);
        for (index, model) in self.models.iter().enumerate() {
            let log = self.dirs.get(&partition(index));
            let found = log.map(|log| records_of(&mut log.lock())).unwrap_or_default();
            for (offset, value) in &found {
                assert!(model.records.get(offset) == Some(value), "log {index}: stale record at {offset}");
            }
            for offset in model.retained..model.flushed {
                assert!(found.contains_key(&offset), "log {index}: lost the record at {offset}");
            }
        }
    }
}

#[test]
fn a_flush_of_many_small_tails_is_one_write_and_one_sync() {
    let mut fixture = Fixture::new(1);
    fixture.run(&[Append, Plan]).unwrap();
    let before = fixture.machine.disk.operations();
    fixture.sync().unwrap();
    assert_eq!(fixture.machine.disk.operations() - before, 2);
    assert!(fixture.models.iter().all(|model| model.flushed == 4));
    fixture.restart(true);
}

#[test]
fn a_crash_at_any_operation_keeps_exactly_the_right_records() {
    for disruption in DISRUPTIONS {
        for is_killed_first in [false, true] {
            for operation in 0.. {
                println!("{disruption:?}, operation {operation}, killed first: {is_killed_first}");
                let mut fixture = Fixture::new(operation);
                fixture.machine.disk.crash_at(operation);
                let result = fixture.run(&[Append, Plan, disruption, Append, Sync, Produce, Produce]);
                let has_stopped = fixture.machine.disk.has_stopped();
                if is_killed_first {
                    fixture.restart(false);
                }
                fixture.restart(true);
                if !has_stopped {
                    result.unwrap();
                    break;
                }
            }
        }
    }
}

#[test]
fn a_crash_at_any_operation_of_a_renewal_keeps_exactly_the_right_records() {
    for during in [Produce, Truncate, Roll, SyncDirectly] {
        for (seed, is_killed_first) in [(0, false), (1, false), (2, true), (3, true)] {
            for operation in 0.. {
                println!("{during:?}, operation {operation}, seed {seed}");
                let mut fixture = Fixture::new(seed * 1_000 + operation);
                fixture.machine.disk.crash_at(operation);
                let result = fixture.run(&[
                    BeginRenewal,
                    Produce,
                    ContinueRenewal,
                    during,
                    Produce,
                    EndRenewal,
                    Produce,
                ]);
                let has_stopped = fixture.machine.disk.has_stopped();
                fixture.restart(!is_killed_first);
                fixture.run(&[Truncate, Produce, PowerLoss]).unwrap();
                if !has_stopped {
                    result.unwrap();
                    break;
                }
            }
        }
    }
}

#[test]
fn flushes_during_a_renewal_wait_for_no_segment_and_outlast_it() {
    let mut fixture = Fixture::new(1);
    fixture.run(&[BeginRenewal, Produce, Append, Plan]).unwrap();
    let before = fixture.machine.disk.operations();
    fixture.sync().unwrap();
    assert_eq!(fixture.machine.disk.operations() - before, 2);
    fixture.run(&[ContinueRenewal; LOGS]).unwrap();
    assert!(fixture.renewal.is_none());
    assert!(fixture.has_journal() && !fixture.machine.disk.exists(Path::new(NEXT_JOURNAL)));
    fixture.restart(true);
}

#[test]
fn a_renewal_succeeds_without_descriptors() {
    for (before, without) in [(Produce, BeginRenewal), (BeginRenewal, EndRenewal)] {
        let mut fixture = Fixture::new(1);
        fixture.run(&[before, Produce]).unwrap();
        fixture.machine.disk.exhaust_descriptors(true);
        fixture.step(without).unwrap();
        fixture.machine.disk.exhaust_descriptors(false);
        assert_eq!(fixture.dirs.offline_dirs(), []);
        fixture.run(&[Truncate, Produce, PowerLoss]).unwrap();
    }
}

#[test]
fn a_successor_without_its_journal_is_not_replayed() {
    let mut fixture = Fixture::new(1);
    fixture.run(&[BeginRenewal, Produce]).unwrap();
    let stale = fixture.machine.disk.read_all(Path::new(NEXT_JOURNAL)).unwrap();
    fixture.run(&[Truncate, Produce, Produce, Produce]).unwrap();
    write_all_at(&*fixture.machine.disk.create(Path::new(NEXT_JOURNAL)).unwrap(), &stale, 0).unwrap();
    fixture.restart(false);
    assert!(!fixture.machine.disk.exists(Path::new(NEXT_JOURNAL)));
}

#[test]
fn small_flushes_rarely_change_the_size_of_the_journal() {
    let mut fixture = Fixture::new(1);
    let mut sizes: Vec<u64> = Vec::new();
    for _ in 0..200 {
        fixture.append(0, 10).unwrap();
        fixture.run(&[Plan, Sync]).unwrap();
        sizes.push(fixture.machine.disk.open(Path::new(JOURNAL)).unwrap().len().unwrap());
    }
    sizes.dedup();
    assert!(sizes.len() <= 3, "{sizes:?}");
    fixture.restart(true);
}

#[test]
fn replay_may_be_interrupted_at_any_operation() {
    for seed in 0..8 {
        for operation in 0.. {
            let mut fixture = Fixture::new(seed * 1_000 + operation);
            fixture.crash(seed & 1 == 0);
            let has_stopped = fixture.machine.open_until_crash(operation);
            fixture.restart(seed & 2 == 0);
            fixture.run(&[Truncate, PowerLoss]).unwrap();
            if !has_stopped {
                break;
            }
        }
    }
}

#[test]
fn a_deleted_segment_does_not_reappear_without_its_tail() {
    for seed in 0..100 {
        let mut fixture = Fixture::new(seed);
        fixture.run(&[Roll, Produce]).unwrap();
        fixture.models[0].retained = 3;
        let log = fixture.log(0).unwrap();
        log.lock().delete_records_before(3).unwrap();
        log.lock().apply_retention(4, NOW).unwrap();
        fixture.run(&[Kill, PowerLoss]).unwrap();
    }
}

#[test]
fn a_recovery_point_in_a_compacted_gap_does_not_truncate_the_log() {
    Fixture::new(1).run(&[Checkpoint, Produce, Compact, Produce, PowerLoss]).unwrap();
}

#[test]
fn the_journal_outlives_a_failed_sync() {
    for step in [Produce, SyncDirectly, Maintain, Truncate, Checkpoint] {
        for first_crash in [Kill, PowerLoss] {
            let mut fixture = Fixture::new(1);
            fixture.machine.disk.fail_syncs(true);
            _ = fixture.step(step);
            fixture.machine.disk.fail_syncs(false);
            assert_eq!(fixture.dirs.offline_dirs().len(), 1, "{step:?}");
            assert!(fixture.models.iter().all(|model| model.flushed <= 3), "{step:?}");
            fixture.run(&[Maintain, first_crash, PowerLoss]).unwrap();
        }
    }
}

#[test]
fn a_flush_succeeds_without_space_or_descriptors_for_the_journal() {
    for before in [Produce, Maintain] {
        for free_bytes in [0, 10, 100, 1 << 20] {
            let mut fixture = Fixture::new(free_bytes);
            fixture.run(&[before, Append, Plan]).unwrap();
            let disk = fixture.machine.disk.clone();
            disk.set_capacity(disk.used_bytes() + free_bytes);
            disk.exhaust_descriptors(free_bytes == 1 << 20);
            fixture.sync().unwrap();
            disk.set_capacity(30 << 20);
            disk.exhaust_descriptors(false);
            fixture.run(&[Produce, PowerLoss]).unwrap();
        }
    }
}

#[test]
fn frames_of_an_earlier_journal_are_not_replayed() {
    let mut fixture = Fixture::new(1);
    let earlier = fixture.machine.disk.read_all(Path::new(JOURNAL)).unwrap();
    fixture.run(&[Truncate, Produce]).unwrap();
    let file = fixture.machine.disk.open(Path::new(JOURNAL)).unwrap();
    let content = fixture.machine.disk.read_all(Path::new(JOURNAL)).unwrap();
    let mut end = 16;
    while let length @ 1.. = u32::from_be_bytes(content[end..end + 4].try_into().unwrap()) {
        end += 8 + length as usize;
    }
    write_all_at(&*file, &earlier[16..], end as u64).unwrap();
    fixture.restart(false);
}

#[test]
fn the_journal_is_deleted_when_it_is_old_or_large_and_at_shutdown() {
    let mut fixture = Fixture::new(1);
    fixture.step(Maintain).unwrap();
    assert!(!fixture.has_journal());

    fixture.machine.disk.set_capacity(1 << 30);
    (0..LOGS).for_each(|index| fixture.append(index, 1_000).unwrap());
    (0..50).for_each(|_| fixture.plan().unwrap());
    // The same 2 MB are journaled in every round.
    (0..40).for_each(|_| assert!(sync_together(&fixture.in_flight.1).iter().all(Result::is_ok)));
    assert!(fixture.machine.disk.used_bytes() < 20 << 20);
    fixture.run(&[Sync, Produce, PowerLoss, Produce, Produce]).unwrap();

    assert!(fixture.has_journal());
    fixture.dirs.shutdown(1);
    assert!(!fixture.has_journal());
    fixture.restart(true);
}

proptest! {
    #[test]
    fn random_histories_keep_exactly_the_right_records(
        seed: u64,
        steps in prop::collection::vec(
            prop_oneof![
                3 => Just(Produce),
                2 => prop::sample::select(&[Append, Append, Plan, Plan, Sync, Sync, Kill, PowerLoss][..]),
                2 => prop::sample::select(&DISRUPTIONS[..]),
                1 => prop::sample::select(&[BeginRenewal, ContinueRenewal, EndRenewal][..]),
            ],
            1..30,
        ),
    ) {
        let mut fixture = Fixture::new(seed);
        fixture.run(&steps).unwrap();
        fixture.restart(true);
    }
}
