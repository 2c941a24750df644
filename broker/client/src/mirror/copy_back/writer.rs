//! Produces records at expected offsets.
//!
//! [`crate::Producer`] continues after a refused record, and would leave a hole that no later run can fill.

use super::CopyBackError;
use crate::admin::{check_error, text};
use crate::client::Backoff;
use crate::reader::{malformed, refused, with_leader};
use crate::{Client, ClientError};
use bytes::Bytes;
use ottla_protocol::ProduceRequest;
use ottla_protocol::produce_request::{PartitionRecords, TopicRecords};
use ottla_records::{BuilderOptions, Compression, Record, RecordBatchBuilder};
use ottla_types::{ErrorCode, Offset, TopicPartition};
use std::time::{Duration, Instant};

const BATCH_BYTES: usize = 512 << 10;
/// An allowance for the lengths and deltas of a record or a header.
const OVERHEAD_BYTES: usize = 20;
/// A leader may apply the lifting of a fence this much later than the controller.
const FENCE_DELAY: Duration = Duration::from_secs(5);

pub(super) struct Writer<'a> {
    client: &'a Client,
    at: &'a TopicPartition,
    /// The producer id, its epoch and the next sequence.
    producer: (i64, i16, i32),
    pending: Vec<Record>,
    pending_bytes: usize,
    /// The last codec of the original batches, without which a record might exceed `max.message.bytes`.
    compression: Compression,
}

impl<'a> Writer<'a> {
    pub(super) fn new(client: &'a Client, at: &'a TopicPartition, (id, epoch): (i64, i16)) -> Self {
        Self {
            client,
            at,
            producer: (id, epoch, 0),
            pending: Vec::new(),
            pending_bytes: 0,
            compression: Compression::None,
        }
    }

    pub(super) async fn push(
        &mut self,
        record: Record,
        compression: Compression,
    ) -> Result<(), CopyBackError> {
        let size = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
        let headers: usize =
            record.headers.iter().map(|it| OVERHEAD_BYTES + it.key.len() + size(&it.value)).sum();
        self.pending_bytes += OVERHEAD_BYTES + size(&record.key) + size(&record.value) + headers;
        self.pending.push(record);
        if compression != Compression::None {
            self.compression = compression;
        }
        if self.pending_bytes >= BATCH_BYTES { self.flush().await } else { Ok(()) }
    }

    pub(super) async fn flush(&mut self) -> Result<(), CopyBackError> {
        use ErrorCode::{MessageTooLarge, PolicyViolation, RecordListTooLarge, TopicAuthorizationFailed};
        let (mut count, mut backoff, started) = (usize::MAX, Backoff::default(), Instant::now());
        while let Some(offset) = self.pending.first().map(|record| record.offset) {
            count = count.min(self.pending.len());
            match self.send(self.encode(count)?).await {
                Ok(stored) if stored != offset => {
                    return Err(CopyBackError::SourceChanged { at: self.at.clone(), offset });
                }
                Ok(_) => {
                    self.pending.drain(..count);
                    self.producer.2 = self.producer.2.wrapping_add(count as i32) & i32::MAX;
                }
                Err(error) => match error.code() {
                    Some(MessageTooLarge | RecordListTooLarge) if count > 1 => count /= 2,
                    Some(PolicyViolation | TopicAuthorizationFailed) if started.elapsed() < FENCE_DELAY => {
                        backoff.wait(self.client, error).await;
                    }
                    _ => return Err(error.into()),
                },
            }
        }
        self.pending_bytes = 0;
        Ok(())
    }

    fn encode(&self, count: usize) -> Result<Bytes, ClientError> {
        let (compression, producer) = (self.compression, Some(self.producer));
        let options = BuilderOptions { compression, producer, leader_epoch: -1, ..BuilderOptions::default() };
        let mut builder = RecordBatchBuilder::new(options);
        for Record { timestamp, key, value, headers, .. } in &self.pending[..count] {
            let headers: Vec<_> =
                headers.iter().map(|header| (header.key.as_str(), header.value.as_deref())).collect();
            let appended = builder.append(*timestamp, key.as_deref(), value.as_deref(), &headers);
            appended.map_err(|error| malformed(self.at, &error))?;
        }
        Ok(builder.build())
    }

    /// Returns the base offset of the stored batch.
    async fn send(&self, batch: Bytes) -> Result<Offset, ClientError> {
        with_leader(self.client, self.at, async |leader| {
            let partitions =
                vec![PartitionRecords { index: self.at.partition, records: Some(batch.clone()) }];
            let request = ProduceRequest {
                transactional_id: None,
                acks: -1,
                timeout_ms: i32::try_from(self.client.options().request_timeout.as_millis())
                    .unwrap_or(i32::MAX),
                topics: vec![TopicRecords {
                    name: text(&self.at.topic),
                    partitions,
                    ..TopicRecords::default()
                }],
            };
            let topics = leader.produce(request).await?.into_iter().flat_map(|response| response.responses);
            let result = topics.flat_map(|topic| topic.partition_responses).next();
            let result = result.ok_or_else(|| refused(self.at, ErrorCode::UnknownServerError))?;
            check_error(result.error_code, result.error_message.as_ref()).map_err(|error| {
                ClientError::refused(format!("sending to {} at the source", self.at), error)
            })?;
            Ok(result.base_offset)
        })
        .await
    }
}
