//! A cluster that is restored from a bucket has the state of its source at one instant.

use crate::coverage::Path;
use crate::history::{History, PartitionHistory};
use crate::records::{Key, Record, RecordId, TransactionNumber};
use crate::system::now_ms;
use ottla_records::control::Marker;
use ottla_types::{LeaderEpoch, Offset, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};

/// When the records of a partition came and went, in simulated time.
#[derive(Debug, Default)]
pub struct Timeline {
    pub appended_ms: BTreeMap<(LeaderEpoch, Offset), u64>,
    /// By offset.
    pub committed_ms: Vec<u64>,
    /// Since when the log has had each start.
    starts_ms: BTreeMap<Offset, u64>,
}

impl Timeline {
    pub fn observe_start(&mut self, start: Offset) {
        self.starts_ms.entry(start).or_insert_with(now_ms);
    }

    fn start_at(&self, time_ms: u64) -> Offset {
        self.starts_ms.iter().rfind(|(_, since_ms)| **since_ms <= time_ms).map_or(0, |(start, _)| *start)
    }
}

/// What a client reads from a restored cluster.
#[derive(Debug, Default)]
pub struct Restored {
    pub logs: BTreeMap<TopicIdPartition, RestoredLog>,
    /// The offset of each transactional member.
    pub offsets: Vec<Offset>,
}

#[derive(Debug, Default)]
pub struct RestoredLog {
    pub is_compacted: bool,
    pub start: Offset,
    pub high_watermark: Offset,
    pub records: Vec<Record>,
    /// The records that a `read_committed` consumer passes on.
    pub visible: Vec<Record>,
}

const fn is_marker(record: &Record) -> bool {
    matches!(record.id, RecordId::Marker { .. })
}

const fn transaction_of(record: &Record) -> Option<TransactionNumber> {
    if let RecordId::Transactional { transaction, .. } = record.id { Some(transaction) } else { None }
}

/// One partition in both clusters.
struct Compared<'a> {
    name: String,
    source: &'a PartitionHistory,
    restored: &'a RestoredLog,
    /// The restored log has the source's records below this offset, and only markers of its own from there on.
    end: Offset,
}

impl<'a> Compared<'a> {
    fn new(name: String, source: &'a PartitionHistory, restored: &'a RestoredLog) -> Self {
        let is_original = |record: &&Record| {
            source.committed.get(record.offset as usize).is_some_and(|it| it.0 == **record)
        };
        let mut added = restored.records.iter().skip_while(is_original).peekable();
        let end = added.peek().map_or(restored.high_watermark, |first| first.offset);
        let invented = added.find(|record| !is_marker(record));
        assert!(invented.is_none(), "{name} is restored with a record that was not committed: {invented:?}");
        assert!(end <= source.committed_end(), "{name} is restored up to {end}, beyond its source");
        Self { name, source, restored, end }
    }

    fn data(&self) -> impl Iterator<Item = &'a Record> {
        self.source.committed.iter().map(|(record, _)| record).filter(|record| !is_marker(record))
    }

    /// The time at which the first record that is not restored was committed.
    fn first_loss_ms(&self) -> Option<u64> {
        let lost = self.data().find(|record| record.offset >= self.end)?;
        Some(self.source.timeline.committed_ms[lost.offset as usize])
    }

    /// The transactions that are committed in this partition of the restored cluster.
    fn committed_transactions(&self) -> impl Iterator<Item = TransactionNumber> {
        let has_committed = |record: &&Record| {
            let ending = self.source.transactions.ending(record.offset);
            ending.is_some_and(|ending| ending.outcome == Marker::Commit && ending.marker_offset < self.end)
        };
        self.data().filter(has_committed).chain(&self.restored.visible).filter_map(transaction_of)
    }

    fn check_instant(&self, first_loss_ms: u64) {
        let (name, timeline, start) = (&self.name, &self.source.timeline, self.restored.start);
        if let Some(last) = self.data().take_while(|record| record.offset < self.end).last() {
            let appended_ms = timeline.appended_ms[&(last.epoch, last.offset)];
            assert!(
                appended_ms <= first_loss_ms,
                "{name} has a record of {appended_ms} ms, but one of {first_loss_ms} ms is not restored: {last:?}"
            );
        }
        let expected = timeline.start_at(first_loss_ms);
        assert!(start <= expected, "{name} is restored from offset {start}, but began at {expected} then");
    }

    fn check_content(&self, committed: &BTreeSet<TransactionNumber>) {
        let name = &self.name;
        for record in self.data().filter(|it| transaction_of(it).is_some_and(|it| committed.contains(&it))) {
            let outcome = self.source.transactions.ending(record.offset).map(|ending| ending.outcome);
            assert!(outcome == Some(Marker::Commit), "{name} is restored with an aborted record: {record:?}");
            assert!(record.offset < self.end, "a transaction is restored in part: {name} lacks {record:?}");
        }
        let expected: Vec<Record> = self
            .data()
            .filter(|record| (self.restored.start..self.end).contains(&record.offset))
            .filter(|record| transaction_of(record).is_none_or(|number| committed.contains(&number)))
            .copied()
            .collect();
        let [expected, found] = [&expected, &self.restored.visible].map(|records| self.meaning(records));
        let difference = expected.iter().chain(&found).find(|(key, _)| expected.get(key) != found.get(key));
        if let Some((key, _)) = difference {
            panic!("{name} is restored with {:?} instead of {:?}", found.get(key), expected.get(key));
        }
    }

    /// The table of a compacted log, or all records of another by their offsets.
    fn meaning(&self, records: &[Record]) -> BTreeMap<Key, Record> {
        let mut table = BTreeMap::new();
        for record in records {
            let key = record.key.filter(|_| self.restored.is_compacted);
            table.insert(key.unwrap_or(record.offset as Key), *record);
        }
        table.retain(|_, record| !record.is_tombstone);
        table
    }
}

/// The source had announced a moment that it began at `promised_ms`, before it was destroyed.
pub fn check(history: &mut History, restored: &Restored, promised_ms: u64) {
    let compare = |(id, log)| Compared::new(history.name(id), &history.partitions[&id], log);
    let partitions: Vec<_> = restored.logs.iter().map(|(id, log)| compare((*id, log))).collect();
    let first_loss_ms = partitions.iter().filter_map(Compared::first_loss_ms).min().unwrap_or(u64::MAX);
    assert!(
        first_loss_ms >= promised_ms,
        "a record of {first_loss_ms} ms is not restored, although the backup had reached {promised_ms} ms"
    );
    let committed: BTreeSet<_> = partitions.iter().flat_map(Compared::committed_transactions).collect();
    for partition in &partitions {
        partition.check_instant(first_loss_ms);
        partition.check_content(&committed);
    }
    for (member, offset) in restored.offsets.iter().enumerate() {
        let inputs = committed.iter().map(|number| history.transactions.input_end(*number));
        let processed = inputs.filter(|(owner, _)| *owner == member).map(|(_, end)| end).max().unwrap_or(0);
        assert!(
            *offset == processed,
            "member {member} is restored at {offset}, with output up to {processed}"
        );
    }

    let has_ended = |it: &Compared, wanted| {
        let mut added = it.restored.records.iter().filter(|record| record.offset >= it.end);
        added.any(|record| matches!(record.id, RecordId::Marker { outcome, .. } if outcome == wanted))
    };
    let has_gaps = |log: &RestoredLog| (log.records.len() as Offset) < log.high_watermark - log.start;
    let paths = [
        (Path::BackupRestored, true),
        (Path::BackupAbortedTransaction, partitions.iter().any(|it| has_ended(it, Marker::Abort))),
        (Path::BackupCommittedTransaction, partitions.iter().any(|it| has_ended(it, Marker::Commit))),
        (Path::BackupOfCompactedLog, restored.logs.values().any(has_gaps)),
        (Path::BackupOfTrimmedLog, restored.logs.values().any(|log| log.start > 0)),
    ];
    for (path, _) in paths.into_iter().filter(|(_, is_taken)| *is_taken) {
        history.coverage.count(path);
    }
}
