//! The records that a coordinator has decided, on their way into its log.

use bytes::Bytes;

/// The target size of one record batch.
const BATCH_BYTES: usize = 512 << 10;

/// A key and its value, which is `None` in a tombstone.
pub type EncodedRecord = (Bytes, Option<Bytes>);

/// Numbers the changes of a shard in the order of its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Sequence(u64);

impl Sequence {
    /// Stands for all records that were in the log when the shard was loaded.
    pub const LOADED: Self = Self(1);

    pub const fn advance(&mut self) -> Self {
        self.0 += 1;
        *self
    }
}

/// Records to be appended as one batch.
#[derive(Debug, PartialEq, Eq)]
pub struct Batch {
    pub records: Vec<EncodedRecord>,
    /// The sequence of the last record.
    pub sequence: Sequence,
}

impl Batch {
    /// Takes as many of the oldest records as fit, but at least one.
    pub fn of<'a>(unwritten: impl Iterator<Item = (Sequence, &'a EncodedRecord)>) -> Option<Self> {
        let (mut batch, mut bytes) = (Self { records: Vec::new(), sequence: Sequence::default() }, 0);
        for (sequence, record) in unwritten {
            bytes += record.0.len() + record.1.as_ref().map_or(0, Bytes::len);
            if bytes > BATCH_BYTES && !batch.records.is_empty() {
                break;
            }
            batch.records.push(record.clone());
            batch.sequence = sequence;
        }
        (!batch.records.is_empty()).then_some(batch)
    }
}
