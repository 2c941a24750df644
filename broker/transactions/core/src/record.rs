//! The records of `__transaction_state`, byte-compatible with Kafka's TransactionLogKey and
//! TransactionLogValue.

use super::state::{State, Transaction};
use bytes::Bytes;
use ottla_coordinator_core::EncodedRecord;
use ottla_coordinator_core::codec::{Reader, RecordError, Writer};
use ottla_types::{
    LeaderEpoch, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TopicPartition, TransactionVersion,
};
use std::sync::Arc;

const KEY_TYPE: i16 = 0;
const FLEXIBLE_FROM: i16 = 1;

const PREVIOUS_PRODUCER_ID: u32 = 0;
const NEXT_PRODUCER_ID: u32 = 1;
const CLIENT_TRANSACTION_VERSION: u32 = 2;
/// Kafka keeps this epoch only in memory, and so fences a producer that repeats InitProducerId at a new
/// coordinator. Its tools skip the unknown tag.
const PREVIOUS_PRODUCER_EPOCH: u32 = 10_000;
/// Ottla's own tag, which is written only after an unclean election.
const UNCLEAN_EPOCH: u32 = 10_002;

/// The state of a transactional id, which replaces all earlier ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub transactional_id: Arc<str>,
    /// `None` if the id has expired.
    pub transaction: Option<Transaction>,
}

impl Record {
    /// Returns `None` for a key of an unknown type, which a newer broker may have written.
    ///
    /// # Errors
    /// Fails if the key or value is malformed, or if the value's version is unknown.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, RecordError> {
        let mut key = Reader::new(key);
        if key.i16("key type")? != KEY_TYPE {
            return Ok(None);
        }
        let transactional_id = key.str("transactional id")?;
        Ok(Some(Self { transactional_id, transaction: value.map(decode_value).transpose()? }))
    }
}

/// Writes value version 0 if the cluster's `transaction.version` is 0 and no tagged field would be lost.
pub(super) fn encode(
    id: &str,
    transaction: Option<&Transaction>,
    level: TransactionVersion,
) -> EncodedRecord {
    let mut key = Writer::new(KEY_TYPE, false, id.len() + 2);
    key.str(id);
    (key.finish(), transaction.map(|transaction| encode_value(transaction, level)))
}

fn encode_value(transaction: &Transaction, level: TransactionVersion) -> Bytes {
    let (previous, next) = (transaction.previous_producer, transaction.next_producer_id);
    let version = i16::from(transaction.version.level());
    let tags = [
        (PREVIOUS_PRODUCER_ID, &previous.id.0.to_be_bytes()[..], !previous.id.is_none()),
        (NEXT_PRODUCER_ID, &next.0.to_be_bytes(), !next.is_none()),
        (CLIENT_TRANSACTION_VERSION, &version.to_be_bytes(), version != 0),
        (PREVIOUS_PRODUCER_EPOCH, &previous.epoch.0.to_be_bytes(), !previous.epoch.is_none()),
        (UNCLEAN_EPOCH, &transaction.unclean_epoch.0.to_be_bytes(), transaction.unclean_epoch.0 != 0),
    ];
    let tags = tags.iter().filter(|(.., is_set)| *is_set).map(|(tag, body, _)| (*tag, *body));
    let is_flexible = level >= TransactionVersion::V1 || tags.clone().next().is_some();
    let mut writer = Writer::new(if is_flexible { FLEXIBLE_FROM } else { 0 }, is_flexible, 128);
    writer.i64(transaction.producer.id.0);
    writer.i16(transaction.producer.epoch.0);
    writer.i32(transaction.timeout_ms);
    writer.i8(transaction.state as i8);
    if transaction.state == State::Empty {
        writer.null_list();
    } else {
        let topics: Vec<_> = TopicPartition::by_topic(&transaction.partitions).collect();
        writer.list(topics.into_iter(), |writer, (topic, indexes)| {
            writer.str(topic);
            writer.list(indexes.into_iter(), Writer::i32);
            writer.no_tags();
        });
    }
    writer.i64(transaction.last_update_ms);
    writer.i64(transaction.start_ms);
    writer.tags(tags);
    writer.finish()
}

fn decode_value(bytes: &[u8]) -> Result<Transaction, RecordError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16("version")?;
    if !(0..=FLEXIBLE_FROM).contains(&version) {
        return Err(RecordError::Version { record: "TransactionLogValue", version });
    }
    reader.set_flexible(version >= FLEXIBLE_FROM);
    let mut transaction = Transaction {
        producer: ProducerIdAndEpoch::new(reader.i64("producer id")?, reader.i16("producer epoch")?),
        timeout_ms: reader.i32("timeout")?,
        state: decode_state(reader.i8("status")?)?,
        partitions: decode_partitions(&mut reader)?,
        last_update_ms: reader.i64("last update timestamp")?,
        start_ms: reader.i64("start timestamp")?,
        previous_producer: ProducerIdAndEpoch::NONE,
        next_producer_id: ProducerId::NONE,
        version: TransactionVersion::V0,
        unclean_epoch: LeaderEpoch(0),
    };
    reader.tags(|tag, body| {
        match tag {
            PREVIOUS_PRODUCER_ID => {
                transaction.previous_producer.id = ProducerId(body.i64("previous producer id")?)
            }
            NEXT_PRODUCER_ID => transaction.next_producer_id = ProducerId(body.i64("next producer id")?),
            CLIENT_TRANSACTION_VERSION => {
                transaction.version = TransactionVersion::from_level(body.i16("transaction version")?.into());
            }
            PREVIOUS_PRODUCER_EPOCH => {
                transaction.previous_producer.epoch = ProducerEpoch(body.i16("previous producer epoch")?);
            }
            UNCLEAN_EPOCH => transaction.unclean_epoch = LeaderEpoch(body.i32("unclean epoch")?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(transaction)
}

fn decode_state(status: i8) -> Result<State, RecordError> {
    let state = State::ALL.into_iter().find(|state| *state as i8 == status);
    state.ok_or(RecordError::Value { field: "status", value: status.into() })
}

fn decode_partitions(reader: &mut Reader<'_>) -> Result<Vec<TopicPartition>, RecordError> {
    let topics = reader.list("topics", |reader| {
        let topic = reader.str("topic")?;
        let partitions =
            reader.list("partitions", |reader| Ok(TopicPartition::new(&*topic, reader.i32("partition")?)))?;
        reader.tags(|_, _| Ok(()))?;
        Ok(partitions)
    })?;
    let mut partitions: Vec<_> = topics.into_iter().flatten().collect();
    partitions.sort();
    partitions.dedup();
    Ok(partitions)
}
