//! Version 1 of Kafka's producer snapshot: version (i16), CRC-32C of the remainder (u32), entries.
//!
//! Kafka stores only each producer's last batch and cannot deduplicate earlier ones after a restart. Ottla
//! appends sections that Kafka ignores, each introduced by a marker:
//! 1. only in a partition that was promoted at metadata version 6 or later, its writable epoch (i32);
//! 2. for each entry, a count (u8) and that many earlier batches, oldest first;
//! 3. for each entry, the broker time since which the producer has been idle (i64, -1 if unknown);
//! 4. up to the end, the first offset and marker offset (i64) of each transaction that may be unreplicated.

use super::{BATCHES_KEPT, Producer, ProducerBatch, ProducerStates};
use bytes::{Buf, BufMut};
use ottla_records::crc32c;
use ottla_types::{LeaderEpoch, ProducerEpoch, ProducerId};

const VERSION: i16 = 1;
const ENTRIES_AT: usize = 6;
const ENTRY_BYTES: usize = 46;
/// The ASCII text "wri" and version 1.
const WRITABLE_EPOCH_MARKER: u32 = 0x7772_6901;
/// The ASCII text "mor" and version 1.
const OLDER_BATCHES_MARKER: u32 = 0x6D6F_7201;
/// The ASCII text "idl" and version 1.
const IDLE_MARKER: u32 = 0x6964_6C01;
/// The ASCII text "unr" and version 1.
const UNREPLICATED_MARKER: u32 = 0x756E_7201;
const BATCH_BYTES: usize = 24;

/// A producer snapshot could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    #[error("the snapshot is truncated")]
    Truncated,
    #[error("snapshot version {0} is not supported")]
    UnknownVersion(i16),
    #[error("the snapshot's CRC does not match")]
    Crc,
    #[error("the snapshot lists a producer twice")]
    DuplicateProducer,
}

impl ProducerStates {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(ENTRIES_AT + 4 + self.producers.len() * ENTRY_BYTES);
        out.put_i16(VERSION);
        out.put_u32(0);
        out.put_i32(i32::try_from(self.producers.len()).unwrap_or(i32::MAX));
        for (id, producer) in &self.producers {
            let last = producer.batches.last();
            out.put_i64(id.0);
            out.put_i16(producer.epoch.0);
            out.put_i32(producer.last_sequence());
            out.put_i64(last.map_or(-1, |batch| batch.last_offset));
            out.put_i32(last.map_or(0, |batch| batch.offset_delta));
            out.put_i64(producer.last_timestamp);
            out.put_i32(producer.coordinator_epoch);
            out.put_i64(producer.transaction_start.unwrap_or(-1));
        }
        if let Some(epoch) = self.writable_epoch {
            out.put_u32(WRITABLE_EPOCH_MARKER);
            out.put_i32(epoch.0);
        }
        if !self.producers.is_empty() {
            out.put_u32(OLDER_BATCHES_MARKER);
            self.producers.values().for_each(|producer| encode_older(&producer.batches, &mut out));
            out.put_u32(IDLE_MARKER);
            self.producers.values().for_each(|producer| out.put_i64(producer.idle_since.unwrap_or(-1)));
        }
        if self.unreplicated.iter().len() > 0 && !self.producers.is_empty() {
            out.put_u32(UNREPLICATED_MARKER);
            for (first_offset, marker_offset) in self.unreplicated.iter() {
                out.put_i64(first_offset);
                out.put_i64(marker_offset);
            }
        }
        let crc = crc32c(&out[ENTRIES_AT..]);
        out[2..ENTRIES_AT].copy_from_slice(&crc.to_be_bytes());
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let mut rest = bytes;
        if rest.len() < ENTRIES_AT + 4 {
            return Err(SnapshotError::Truncated);
        }
        let version = rest.get_i16();
        if version != VERSION {
            return Err(SnapshotError::UnknownVersion(version));
        }
        let crc = rest.get_u32();
        if crc32c(rest) != crc {
            return Err(SnapshotError::Crc);
        }
        let count = usize::try_from(rest.get_i32()).map_err(|_| SnapshotError::Truncated)?;
        if rest.len() / ENTRY_BYTES < count {
            return Err(SnapshotError::Truncated);
        }
        let mut states = Self::default();
        let mut ids = Vec::with_capacity(count);
        for _ in 0..count {
            ids.push(states.decode_entry(&mut rest));
        }
        if states.producers.len() != count {
            return Err(SnapshotError::DuplicateProducer);
        }
        let open =
            states.producers.iter().filter_map(|(&id, producer)| Some((producer.transaction_start?, id)));
        states.ongoing = open.collect();
        states.decode_sections(&ids, rest)?;
        states.debug_check();
        Ok(states)
    }

    fn decode_sections(&mut self, ids: &[ProducerId], mut rest: &[u8]) -> Result<(), SnapshotError> {
        if let Some(section) = rest.strip_prefix(&WRITABLE_EPOCH_MARKER.to_be_bytes()) {
            rest = section;
            let epoch = rest.try_get_i32().map_err(|_| SnapshotError::Truncated)?;
            self.writable_epoch = Some(LeaderEpoch(epoch));
        }
        if rest.len() >= 4 && rest.get_u32() == OLDER_BATCHES_MARKER {
            for id in ids {
                let older = decode_older(&mut rest).ok_or(SnapshotError::Truncated)?;
                if let Some(producer) = self.producers.get_mut(id) {
                    producer.batches.splice(0..0, older);
                }
            }
        }
        if rest.len() >= 4 + 8 * ids.len() && rest.get_u32() == IDLE_MARKER {
            for producer in self.producers.values_mut() {
                producer.idle_since = Some(rest.get_i64()).filter(|since| *since >= 0);
            }
        }
        if rest.len() >= 4 && rest.get_u32() == UNREPLICATED_MARKER {
            while rest.len() >= 16 {
                self.unreplicated.push(rest.get_i64(), rest.get_i64());
            }
        }
        Ok(())
    }

    fn decode_entry(&mut self, rest: &mut &[u8]) -> ProducerId {
        let id = ProducerId(rest.get_i64());
        let mut producer = Producer::new(ProducerEpoch(rest.get_i16()));
        let last_sequence = rest.get_i32();
        let last_offset = rest.get_i64();
        let offset_delta = rest.get_i32();
        let timestamp = rest.get_i64();
        producer.coordinator_epoch = rest.get_i32();
        let transaction_start = rest.get_i64();
        producer.last_timestamp = timestamp;
        producer.last_offset = last_offset;
        if last_offset >= 0 {
            producer.batches.push(ProducerBatch { last_sequence, last_offset, offset_delta, timestamp });
        }
        producer.transaction_start = (transaction_start >= 0).then_some(transaction_start);
        self.producers.insert(id, producer);
        id
    }
}

/// Encodes all batches except the last, which is part of Kafka's entry.
fn encode_older(batches: &[ProducerBatch], out: &mut Vec<u8>) {
    let older = &batches[..batches.len().saturating_sub(1)];
    out.put_u8(older.len() as u8);
    for batch in older {
        out.put_i32(batch.last_sequence);
        out.put_i64(batch.last_offset);
        out.put_i32(batch.offset_delta);
        out.put_i64(batch.timestamp);
    }
}

fn decode_older(rest: &mut &[u8]) -> Option<Vec<ProducerBatch>> {
    let (&count, remainder) = rest.split_first()?;
    *rest = remainder;
    if usize::from(count) >= BATCHES_KEPT || rest.len() / BATCH_BYTES < count.into() {
        return None;
    }
    let batches = (0..count).map(|_| ProducerBatch {
        last_sequence: rest.get_i32(),
        last_offset: rest.get_i64(),
        offset_delta: rest.get_i32(),
        timestamp: rest.get_i64(),
    });
    Some(batches.collect())
}
