//! Decides which records and batches compaction retains (Kafka's `Cleaner.shouldRetainRecord`).

use super::key_map::{HashedKey, KeyMap};
use ottla_records::{BatchHeader, RecordRef};
use ottla_types::{Offset, ProducerId, TimestampMs};
use std::collections::BTreeMap;

#[derive(Debug, Clone)]
pub(crate) struct RetainPolicy<'a> {
    /// The latest offset of each key in the last part of the dirty range.
    pub(crate) latest: &'a KeyMap,
    pub(crate) producers: &'a BTreeMap<ProducerId, [Offset; 2]>,
    /// All replicas have the records below this offset. Tombstones and markers at or above it are retained.
    pub(crate) replicated_offset: Offset,
    pub(crate) now: TimestampMs,
}

impl RetainPolicy<'_> {
    /// True if the record is retained. The last argument is [`Self::can_drop_tombstones`] for its batch.
    pub(crate) fn should_retain(
        &self,
        header: &BatchHeader,
        record: &RecordRef<'_>,
        key: Option<HashedKey>,
        can_drop_tombstones: bool,
    ) -> bool {
        let offset = header.base_offset + i64::from(record.offset_delta);
        if offset >= self.latest.next_offset() {
            return true;
        }
        // Compaction discards records without a key, as in Kafka.
        let Some(key) = key else { return false };
        self.latest.get(key).is_none_or(|latest| offset >= latest)
            && (record.value.is_some() || !can_drop_tombstones)
    }

    /// True if the batch's delete horizon has passed and all replicas have the batch.
    pub(crate) fn can_drop_tombstones(&self, header: &BatchHeader) -> bool {
        header.delete_horizon_ms().is_some_and(|horizon| self.now >= horizon)
            && header.last_offset() < self.replicated_offset
    }

    /// True if the producer's state is rebuilt from this batch, which is then retained even if empty.
    pub(crate) fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        let Some(&[oldest, latest]) = self.producers.get(&ProducerId(header.producer_id)) else {
            return false;
        };
        // Only transactions that have ended are compacted, and their batches are not retried.
        !header.is_control()
            && header.last_offset() >= if header.is_transactional() { latest } else { oldest }
    }
}

#[cfg(test)]
mod tests {
    use super::super::key_map::MapLimits;
    use super::*;
    use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};

    fn batch(base_offset: Offset, control: bool) -> RecordBatch {
        let options = BuilderOptions {
            base_offset,
            producer: Some((7, 2, 0)),
            control,
            transactional: control,
            ..BuilderOptions::default()
        };
        let mut builder = RecordBatchBuilder::new(options);
        builder.append(0, Some(b"a"), Some(b"v"), &[]).unwrap();
        builder.append(0, Some(b"b"), None, &[]).unwrap();
        builder.append(0, None, Some(b"v"), &[]).unwrap();
        RecordBatch::new(&builder.build()).unwrap()
    }

    fn kept(policy: &RetainPolicy<'_>, batch: &RecordBatch, can_drop_tombstones: bool) -> Vec<bool> {
        let records = batch.records(1 << 20).unwrap();
        let should_retain = |record: RecordRef<'_>| {
            let key = record.key.map(|key| policy.latest.hash(key));
            policy.should_retain(&batch.header, &record, key, can_drop_tombstones)
        };
        records.refs().map(|record| should_retain(record.unwrap())).collect()
    }

    fn map(puts: &[(&[u8], Offset)], covers: Offset) -> KeyMap {
        let mut map = KeyMap::new(0, MapLimits { bytes: 1_024, load_factor: 0.9 }, (0, 0));
        puts.iter().for_each(|(key, offset)| assert!(map.put(map.hash(key), *offset)));
        map.advance_to(covers);
        map
    }

    #[test]
    fn latest_values_and_unexpired_tombstones_are_retained() {
        let (latest, producers) = (map(&[(b"a", 0), (b"b", 1)], 3), BTreeMap::new());
        let policy = RetainPolicy { latest: &latest, producers: &producers, replicated_offset: 0, now: 0 };
        assert_eq!(kept(&policy, &batch(0, false), false), [true, true, false]);
        assert_eq!(kept(&policy, &batch(0, false), true), [true, false, false]);
    }

    #[test]
    fn superseded_records_are_dropped() {
        let (latest, producers) = (map(&[(b"a", 8)], 9), BTreeMap::new());
        let policy = RetainPolicy { latest: &latest, producers: &producers, replicated_offset: 0, now: 0 };
        assert_eq!(kept(&policy, &batch(0, false), false), [false, true, false]);
    }

    #[test]
    fn records_beyond_the_key_map_are_retained() {
        let (latest, producers) = (map(&[(b"a", 8)], 9), BTreeMap::new());
        let policy = RetainPolicy { latest: &latest, producers: &producers, replicated_offset: 0, now: 0 };
        assert_eq!(kept(&policy, &batch(9, false), true), [true, true, true]);
    }

    #[test]
    fn tombstones_wait_for_their_horizon_and_for_every_replica() {
        let (latest, producers) = (map(&[], 0), BTreeMap::new());
        let plain = batch(0, false);
        let records = plain.records(1 << 20).unwrap();
        let all: Vec<_> = records.refs().map(Result::unwrap).collect();
        let mut out = Vec::new();
        let header = ottla_records::rewrite::append_kept(&plain.header, &all, Some(1_000), &mut out).unwrap();
        let policy = |replicated_offset, now| RetainPolicy {
            latest: &latest,
            producers: &producers,
            replicated_offset,
            now,
        };
        assert!(!policy(100, 5_000).can_drop_tombstones(&plain.header), "was never cleaned");
        assert!(!policy(100, 999).can_drop_tombstones(&header));
        assert!(policy(3, 1_000).can_drop_tombstones(&header));
        assert!(!policy(2, 1_000).can_drop_tombstones(&header), "a replica has only two of the three");
    }

    #[test]
    fn the_last_batches_of_a_producer_are_retained() {
        let latest = map(&[], 0);
        let is_last = |last_offset, batch: &RecordBatch| {
            let producers =
                Option::into_iter(last_offset).map(|offset| (ProducerId(7), [offset, 20])).collect();
            RetainPolicy { latest: &latest, producers: &producers, replicated_offset: 0, now: 0 }
                .is_last_of_producer(&batch.header)
        };
        assert!(is_last(Some(12), &batch(10, false)));
        assert!(is_last(Some(5), &batch(10, false)));
        assert!(!is_last(Some(13), &batch(10, false)));
        assert!(!is_last(Some(5), &batch(10, true)), "no state is rebuilt from an emptied marker");
        assert!(!is_last(None, &batch(10, false)));
    }
}
