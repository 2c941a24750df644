//! Reads a range of one partition in order, and holds one fetch response at a time.

use crate::admin::text;
use crate::client::Backoff;
use crate::{Admin, ApiError, Client, ClientError, Connection, Isolation};
use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{BrokerId, FetchRequest, TopicName};
use ottla_records::{AbortedFilter, BatchError, BatchHeader, Record, RecordBatch, RecordIter, Split, split};
use ottla_types::{ErrorCode, Offset, TopicPartition, limits};
use std::ops::Range;
use std::time::Duration;

/// The last Fetch version that identifies topics by name.
const FETCH_VERSION: i16 = 12;
const FETCH_BYTES: i32 = 2 << 20;
/// A range of at most this many offsets is read in small fetches, so that many partitions can be read at once.
const SHORT_RANGE: i64 = 1_000;
const SMALL_FETCH_BYTES: i32 = 128 << 10;
/// Compaction can leave a gap at the end of a log. This many empty responses in a row are taken for one.
const EMPTY_FETCHES: usize = 6;

pub(crate) fn is_short(range: &Range<Offset>) -> bool {
    range.end - range.start <= SHORT_RANGE
}

/// Repeats `call` with the current leader while it fails with a retriable error.
pub(crate) async fn with_leader<T, F: Future<Output = Result<T, ClientError>>>(
    client: &Client,
    at: &TopicPartition,
    call: impl Fn(Connection) -> F,
) -> Result<T, ClientError> {
    let admin = Admin::new(client.clone());
    admin
        .with_leader_retries(async |is_retry| {
            call(admin.leader_of(&at.topic, at.partition, is_retry).await?.0).await
        })
        .await
}

pub(crate) fn refused(at: &TopicPartition, code: ErrorCode) -> ClientError {
    ClientError::refused(format!("partition {at}"), ApiError { code, message: None })
}

pub(crate) fn malformed(at: &TopicPartition, error: &BatchError) -> ClientError {
    ClientError::Protocol { what: format!("a batch of {at}"), reason: error.to_string() }
}

/// Fetches from the start of `range`, from a leader that has reached its end. The first batch may exceed `max_bytes`.
pub(crate) async fn fetch(
    client: &Client,
    at: &TopicPartition,
    range: &Range<Offset>,
    isolation: Isolation,
    max_bytes: i32,
) -> Result<PartitionData, ClientError> {
    let partition = FetchPartition::default()
        .with_partition(at.partition)
        .with_fetch_offset(range.start)
        .with_partition_max_bytes(max_bytes);
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_bytes(max_bytes)
        .with_isolation_level(i8::from(isolation == Isolation::ReadCommitted))
        .with_session_epoch(-1)
        .with_topics(vec![
            FetchTopic::default().with_topic(TopicName(text(&at.topic))).with_partitions(vec![partition]),
        ]);
    with_leader(client, at, async |leader| {
        let response = leader.send_with(request.clone(), FETCH_VERSION, Duration::ZERO).await?;
        ApiError::check_code(response.error_code).map_err(|error| refused(at, error.code))?;
        // Kafka returns no partitions while it throttles a client.
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let data = data.ok_or_else(|| refused(at, ErrorCode::ThrottlingQuotaExceeded))?;
        ApiError::check_code(data.error_code).map_err(|error| refused(at, error.code))?;
        if data.high_watermark < range.end {
            Err(refused(at, ErrorCode::OffsetNotAvailable))
        } else {
            Ok(data)
        }
    })
    .await
}

/// The batches that overlap a range.
pub struct Batches<'a> {
    client: &'a Client,
    at: &'a TopicPartition,
    unread: Range<Offset>,
    isolation: Isolation,
    fetch_bytes: i32,
    fetched: Split,
    /// Knows the aborted transactions in `fetched`.
    aborted: AbortedFilter,
}

impl<'a> Batches<'a> {
    /// With `ReadCommitted`, `unread` must end at or below the last stable offset.
    #[must_use]
    pub fn new(
        admin: &'a Admin,
        at: &'a TopicPartition,
        unread: Range<Offset>,
        isolation: Isolation,
    ) -> Self {
        let (client, fetched) = (admin.client(), split(Bytes::new()));
        let fetch_bytes = if is_short(&unread) { SMALL_FETCH_BYTES } else { FETCH_BYTES };
        Self { client, at, unread, isolation, fetch_bytes, fetched, aborted: AbortedFilter::default() }
    }

    /// Limits the following fetches. A larger batch is still returned whole.
    pub fn set_fetch_bytes(&mut self, bytes: i32) {
        self.fetch_bytes = bytes;
    }

    /// False if the leader has returned no batch for the end of the range.
    #[must_use]
    pub fn has_reached_end(&self) -> bool {
        self.unread.is_empty()
    }

    /// Once no batch is left: the offset from which the leader has returned nothing, if it is within the range.
    pub(crate) fn stalled_at(&self) -> Option<Offset> {
        (!self.has_reached_end()).then_some(self.unread.start)
    }

    /// Fetches once, even if the range is empty, and fails if the client may not read the partition.
    pub async fn check_access(&mut self) -> Result<(), ClientError> {
        self.refill().await
    }

    pub(crate) async fn next(&mut self) -> Result<Option<RecordBatch>, ClientError> {
        while let Some((batch, is_aborted)) = self.next_with_aborted().await? {
            if !is_aborted {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Returns the next batch, and whether it is aborted, which only `ReadCommitted` detects.
    pub async fn next_with_aborted(&mut self) -> Result<Option<(RecordBatch, bool)>, ClientError> {
        let (mut fetches, mut backoff) = (0, Backoff::default());
        while !self.unread.is_empty() {
            match self.fetched.next() {
                Some(Ok(batch)) if batch.header.next_offset() <= self.unread.start => {}
                Some(Ok(batch)) => {
                    (self.unread.start, fetches) = (batch.header.next_offset(), 0);
                    if batch.header.base_offset < self.unread.end {
                        let is_aborted = self.aborted.is_aborted(&batch.header);
                        return Ok(Some((batch, is_aborted)));
                    }
                }
                Some(Err(BatchError::Truncated { .. })) => {}
                Some(Err(error)) => return Err(malformed(self.at, &error)),
                None if fetches == EMPTY_FETCHES => break,
                None => {
                    if fetches > 0 {
                        backoff.wait(self.client, "the leader returns no records").await;
                    }
                    fetches += 1;
                    self.refill().await?;
                }
            }
        }
        Ok(None)
    }

    async fn refill(&mut self) -> Result<(), ClientError> {
        let data = fetch(self.client, self.at, &self.unread, self.isolation, self.fetch_bytes).await?;
        let aborted = data.aborted_transactions.iter().flatten();
        self.aborted = AbortedFilter::new(aborted.map(|it| (*it.producer_id, it.first_offset)));
        self.fetched = split(data.records.unwrap_or_default());
        Ok(())
    }
}

/// The committed records within a range.
pub(crate) struct Records<'a> {
    batches: Batches<'a>,
    range: Range<Offset>,
    current: Option<(BatchHeader, RecordIter)>,
}

impl<'a> Records<'a> {
    pub(crate) fn new(admin: &'a Admin, at: &'a TopicPartition, range: Range<Offset>) -> Self {
        Self {
            batches: Batches::new(admin, at, range.clone(), Isolation::ReadCommitted),
            range,
            current: None,
        }
    }

    /// The header of the last returned record's batch.
    pub(crate) fn header(&self) -> Option<&BatchHeader> {
        self.current.as_ref().map(|(header, _)| header)
    }

    /// False if the leader has returned no batch for the end of the range.
    pub(crate) fn has_reached_end(&self) -> bool {
        self.batches.has_reached_end()
    }

    /// The same as [`Batches::stalled_at`], once no record is left.
    pub(crate) fn stalled_at(&self) -> Option<Offset> {
        self.batches.stalled_at()
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Record>, ClientError> {
        let at = self.batches.at;
        loop {
            if let Some(record) = self.current.as_mut().and_then(|(_, records)| records.next()) {
                let record = record.map_err(|error| malformed(at, &error))?;
                if self.range.contains(&record.offset) {
                    return Ok(Some(record));
                }
                continue;
            }
            let Some(batch) = self.batches.next().await? else { return Ok(None) };
            if !batch.header.is_control() && batch.header.record_count > 0 {
                let records = batch.verify_crc().and_then(|()| batch.records(limits::DECODED_RECORD_BYTES));
                self.current = Some((batch.header, records.map_err(|error| malformed(at, &error))?));
            }
        }
    }
}
