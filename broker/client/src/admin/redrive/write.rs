//! Produces the records of a redrive strictly in the order of their letters.
//!
//! The progress of a redrive is one offset, so no record may be stored after a refused one. [`crate::Producer`]
//! continues after a refusal, whereas this writer has one batch in flight for all partitions together.

use super::read::Stored;
use crate::producer::{append, init_producer_id, now_ms};
use crate::reader::malformed;
use crate::{Client, ClientError, FetchedRecord, ProducerOptions};
use bytes::Bytes;
use ottla_records::{BuilderOptions, Compression, RecordBatchBuilder};
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

/// Each codec lowers this to its highest level. The levels of zstd above it need far more memory.
const STRONG_LEVEL: i32 = 19;
/// An allowance for the lengths and deltas of a record or a header.
const OVERHEAD_BYTES: usize = 20;

/// The record of one letter, with the headers that it will be produced with.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) letter_offset: i64,
    pub(super) source: TopicPartition,
    pub(super) stored: Stored,
}

impl Job {
    pub(super) fn bytes(&self) -> usize {
        let FetchedRecord { key, value, headers, .. } = &self.stored.record;
        let size = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
        let headers: usize =
            headers.iter().map(|(name, value)| OVERHEAD_BYTES + name.len() + size(value)).sum();
        OVERHEAD_BYTES + size(key) + size(value) + headers
    }

    pub(super) fn can_share_batch(&self, other: &Self) -> bool {
        self.source == other.source && self.stored.compression == other.stored.compression
    }
}

/// It must not be used after an error, because the last batch may have taken its sequence numbers.
#[derive(Debug)]
pub(super) struct Writer {
    client: Client,
    options: ProducerOptions,
    producer_id: i64,
    producer_epoch: i16,
    next_sequences: BTreeMap<TopicPartition, i32>,
}

impl Writer {
    pub(super) async fn new(client: Client, delivery_timeout: Option<Duration>) -> Result<Self, ClientError> {
        let usual = ProducerOptions::default();
        let delivery_timeout = delivery_timeout.unwrap_or(usual.delivery_timeout);
        let request_timeout = usual.request_timeout.min(delivery_timeout);
        let options = ProducerOptions { delivery_timeout, request_timeout, ..usual };
        let (producer_id, producer_epoch) = init_producer_id(&client).await?;
        Ok(Self { client, options, producer_id, producer_epoch, next_sequences: BTreeMap::new() })
    }

    /// Stores the first of `jobs`, which must be able to share a batch, and returns how many. An error concerns
    /// the very first, because a batch that is refused for its contents is halved.
    pub(super) async fn write(&mut self, mut jobs: &[Job]) -> Result<usize, ClientError> {
        let original = jobs[0].stored.compression;
        // The original producer may have compressed better, or the record may have grown by its group's header.
        let mut stronger = [original, Compression::Gzip, Compression::Zstd]
            .into_iter()
            .filter(|codec| *codec != Compression::None);
        let mut result = self.send(jobs, original, None).await;
        while let Err(error) = result {
            let is_too_large =
                matches!(error.code(), Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge));
            let is_invalid = error.code() == Some(ErrorCode::InvalidRecord);
            if jobs.len() > 1 && (is_too_large || is_invalid) {
                jobs = &jobs[..jobs.len() / 2];
                result = self.send(jobs, original, None).await;
            } else if is_too_large && let Some(codec) = stronger.next() {
                result = self.send(jobs, codec, Some(STRONG_LEVEL)).await;
            } else {
                return Err(error);
            }
        }
        Ok(jobs.len())
    }

    async fn send(
        &mut self,
        jobs: &[Job],
        compression: Compression,
        level: Option<i32>,
    ) -> Result<(), ClientError> {
        let at = &jobs[0].source;
        let sequence = self.next_sequences.entry(at.clone()).or_default();
        let producer = Some((self.producer_id, self.producer_epoch, *sequence));
        let options =
            BuilderOptions { compression, level, producer, leader_epoch: -1, ..BuilderOptions::default() };
        let batch = encode(jobs, options)?;
        append(&self.client, &self.options, &(at.topic.clone(), at.partition), &batch).await.outcome?;
        *sequence = sequence.wrapping_add(jobs.len() as i32) & i32::MAX;
        Ok(())
    }
}

/// The records get the current time, so that their time to live starts again.
fn encode(jobs: &[Job], options: BuilderOptions) -> Result<Bytes, ClientError> {
    let mut builder = RecordBatchBuilder::new(options);
    let timestamp = now_ms();
    for job in jobs {
        let FetchedRecord { key, value, headers, .. } = &job.stored.record;
        let headers: Vec<_> = headers.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect();
        let appended = builder.append(timestamp, key.as_deref(), value.as_deref(), &headers);
        appended.map_err(|error| malformed(&job.source, &error))?;
    }
    Ok(builder.build())
}
