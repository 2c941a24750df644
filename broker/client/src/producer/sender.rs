//! Delivers one batch to its partition's leader.

use super::batch::{BatchOutcome, Pending};
use super::{Acks, Delivered, ProducerOptions};
use crate::client::{Backoff, Client};
use crate::error::{ApiError, ClientError};
use bytes::Bytes;
use ottla_protocol::produce_request::{PartitionRecords, TopicRecords};
use ottla_protocol::{ProduceRequest, StrBytes};
use ottla_types::ErrorCode;
use tokio::time::Instant;

pub(super) struct Batch {
    pub(super) bytes: Bytes,
    #[expect(clippy::vec_box, reason = "the records are boxed already")]
    pub(super) records: Vec<Box<Pending>>,
    pub(super) first_sequence: i32,
}

pub(super) enum Sent {
    /// Every record of the batch has its result.
    Completed(BatchOutcome),
    /// The records must be sent again in smaller batches.
    TooLarge(Batch),
}

pub(crate) struct LastAttempt {
    /// The base offset and log append time, each -1 if not reported.
    pub(crate) outcome: Result<(i64, i64), ClientError>,
    is_retry: bool,
}

/// Retries until the batch is acknowledged, fails permanently or times out.
async fn append(
    client: &Client,
    options: &ProducerOptions,
    to: &(String, i32),
    batch: &Bytes,
) -> LastAttempt {
    let deadline = Instant::now() + options.delivery_timeout;
    let mut backoff = Backoff::default();
    let mut is_retry = false;
    let outcome = loop {
        let failed = match attempt(client, options, to, batch, is_retry).await {
            Ok(placed) => break Ok(placed),
            Err(error) => error,
        };
        // An earlier attempt succeeded, but its response was lost.
        if failed.code() == Some(ErrorCode::DuplicateSequenceNumber) {
            break Ok((-1, -1));
        }
        if !failed.is_retriable() || Instant::now() >= deadline {
            break Err(failed);
        }
        is_retry = true;
        backoff.wait(client, failed).await;
    };
    LastAttempt { outcome, is_retry }
}

/// Appends the batch, and completes its deliveries unless it has to be split.
pub(super) async fn deliver(
    client: &Client,
    options: &ProducerOptions,
    to: &(String, i32),
    batch: Batch,
) -> Sent {
    let LastAttempt { outcome, is_retry } = append(client, options, to, &batch.bytes).await;
    let code = outcome.as_ref().err().and_then(ClientError::code);
    if matches!(code, Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge))
        && batch.records.len() > 1
    {
        return Sent::TooLarge(batch);
    }
    let sent = BatchOutcome::classify(&outcome, is_retry, batch.first_sequence);
    for (index, pending) in batch.records.into_iter().enumerate() {
        let delivered = outcome.as_ref().map(|&(base_offset, log_append_time)| Delivered {
            partition: to.1,
            offset: if base_offset < 0 { -1 } else { base_offset + index as i64 },
            timestamp: match log_append_time {
                ..0 => pending.record.timestamp.unwrap_or(-1),
                time => time,
            },
        });
        let _ = pending.outcome.send(delivered.map_err(|error| Box::new(error.clone())));
    }
    Sent::Completed(sent)
}

/// Returns the base offset and log append time, each -1 if not reported.
async fn attempt(
    client: &Client,
    options: &ProducerOptions,
    (topic, partition): &(String, i32),
    records: &Bytes,
    is_retry: bool,
) -> Result<(i64, i64), ClientError> {
    let what = || format!("sending to {topic}-{partition}");
    let no_leader = || {
        let error = ApiError { code: ErrorCode::LeaderNotAvailable, message: None };
        ClientError::refused(what(), error)
    };
    let leader = client.leader(topic, *partition, is_retry).await?.ok_or_else(no_leader)?;
    let connection = client.broker(leader.broker).await?;
    let request = ProduceRequest {
        transactional_id: None,
        acks: options.acks.code(),
        timeout_ms: i32::try_from(options.request_timeout.as_millis()).unwrap_or(i32::MAX),
        topics: vec![TopicRecords {
            name: StrBytes::from_string(topic.clone()),
            partitions: vec![PartitionRecords { index: *partition, records: Some(records.clone()) }],
            ..TopicRecords::default()
        }],
    };
    let Some(response) = connection.produce(request).await? else {
        debug_assert_eq!(options.acks, Acks::None, "only acks=0 has no response");
        return Ok((-1, -1));
    };
    let result = response.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
    let result = result.ok_or_else(|| ClientError::Protocol {
        what: what(),
        reason: "the response omits the requested partition".to_owned(),
    })?;
    let message = result.error_message.as_ref().map(|text| text.as_str());
    ApiError::check(result.error_code, message).map_err(|error| ClientError::refused(what(), error))?;
    Ok((result.base_offset, result.log_append_time_ms))
}
