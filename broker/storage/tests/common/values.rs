//! Batches with distinguishable values, and a model of the log that contains them.

use bytes::Bytes;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_storage::{Log, LogDirs};
use ottla_types::{LeaderEpoch, Offset};

/// The byte that fills a record's value, and the leader epoch of its batch.
pub type Value = (u8, i32);

/// The expected content of the log, with bounds for the operation in flight.
#[derive(Debug, Clone, Default)]
pub struct Model {
    /// The record at each offset.
    pub values: Vec<Value>,
    /// The end offset of the last acknowledged append.
    pub acked: usize,
    /// Records below this offset are synced.
    pub synced: usize,
    /// An upper bound of the log start offset.
    pub start: usize,
    /// A lower bound of the log start offset, from the last completed checkpoint.
    pub checkpointed_start: usize,
    /// The end offset if the truncation in flight takes effect.
    pub shortest: usize,
}

impl Model {
    /// The lowest acceptable log end offset after a crash.
    pub fn guaranteed(&self, loses_power: bool) -> usize {
        if loses_power { self.synced } else { self.acked.min(self.shortest) }
    }

    pub fn appending(&mut self, value: u8, epoch: i32) {
        self.values.truncate(self.acked);
        self.values.extend([(value, epoch); 2]);
    }

    pub fn appended(&mut self) {
        self.acked = self.values.len();
        self.shortest = self.acked;
    }

    pub fn truncating(&mut self, offset: usize) {
        self.synced = self.synced.min(offset);
        self.shortest = self.shortest.min(offset);
        self.checkpointed_start = self.checkpointed_start.min(offset);
    }

    pub fn truncated(&mut self, offset: usize, start: usize) {
        self.values.truncate(offset);
        self.acked = self.acked.min(offset);
        self.start = self.start.min(start);
    }
}

/// A batch of two records.
pub fn batch(value: u8) -> RecordBatch {
    let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
    for _ in 0..2 {
        builder.append(10, None, Some(&vec![value; 20 + usize::from(value) % 60]), &[]).unwrap();
    }
    RecordBatch::new(&builder.build()).unwrap()
}

pub fn content(log: &mut Log) -> Vec<Value> {
    let mut values = Vec::new();
    let mut next = log.log_start_offset();
    while next < log.log_end_offset() {
        let slice = log.read(next, 1_000, true, i64::MAX).unwrap();
        assert!(!slice.is_empty());
        for batch in ottla_records::split(Bytes::from(slice.read().unwrap())) {
            let batch = batch.unwrap();
            batch.verify_crc().unwrap();
            let epoch = batch.header.leader_epoch;
            let records = batch.records(1 << 20).unwrap().map(Result::unwrap);
            let records = records.filter(|record| record.offset >= next);
            values.extend(records.map(|record| (record.value.unwrap()[0], epoch)));
        }
        next = slice.next_offset;
    }
    values
}

/// Asserts that the leader epoch cache matches the records.
pub fn check_epochs(log: &Log, found: &[Value], trace: &str) {
    let mut epochs: Vec<(LeaderEpoch, Offset)> = Vec::new();
    for (offset, (_, epoch)) in (log.log_start_offset()..).zip(found) {
        if epochs.last().is_none_or(|last| last.0.0 != *epoch) {
            epochs.push((LeaderEpoch(*epoch), offset));
        }
    }
    if !found.is_empty() {
        assert_eq!(log.epochs(), epochs, "{trace}");
    }
}

/// Asserts that the log matches the model and reaches `at_least`. Returns its end offset if it exists.
pub fn check(dirs: &LogDirs, model: &Model, at_least: usize, trace: &str) -> Option<Offset> {
    let Some(log) = dirs.get(&super::partition()) else {
        assert_eq!(at_least, 0, "{trace}: the log is missing");
        return None;
    };
    let mut log = log.lock();
    let (start, end) = (log.log_start_offset() as usize, log.log_end_offset() as usize);
    assert!(start <= model.start, "{trace}: starts at {start}");
    assert!(
        start >= model.checkpointed_start,
        "{trace}: starts at {start}, but {} was checkpointed",
        model.checkpointed_start
    );
    assert!(end >= at_least, "{trace}: ends at {end}, {at_least} guaranteed");
    let found = content(&mut log);
    assert_eq!(found.len(), end - start, "{trace}");
    let same = found.len().min(model.values.len().saturating_sub(start));
    assert_eq!(found[..same], model.values[start.min(model.values.len())..][..same], "{trace}");
    assert!(
        found.len() <= same || model.shortest < model.values.len(),
        "{trace}: {end} is more than was written"
    );
    check_epochs(&log, &found, trace);
    Some(log.log_end_offset())
}
