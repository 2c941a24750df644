//! The record accumulator: a task that builds batches and dispatches them.

use super::sender::{self, Batch, Sent};
use super::{Delivered, OutgoingRecord, ProducerOptions};
use crate::client::Client;
use crate::error::ClientError;
use ottla_records::{BuilderOptions, RecordBatchBuilder, TimestampType};
use ottla_types::ErrorCode;
use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub(super) enum Command {
    Send { topic: String, partition: i32, pending: Box<Pending> },
    Flush(oneshot::Sender<()>),
}

/// A buffered record and the channel for its delivery result. It is boxed, because it passes through three queues.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) record: OutgoingRecord,
    pub(super) bytes: usize,
    pub(super) outcome: oneshot::Sender<Result<Delivered, Box<ClientError>>>,
    pub(super) _buffer: OwnedSemaphorePermit,
}

type Partition = (String, i32);

/// The final state of a batch, which determines the next sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BatchOutcome {
    Appended,
    /// The batch is certainly not in the log, so its sequence numbers can be reused.
    Refused {
        first_sequence: i32,
    },
    /// The batch may be in the log, or may still arrive. Its sequence numbers can be neither reused nor
    /// skipped, so the next batch bumps the epoch (as in KIP-360), which also fences a late arrival.
    Indeterminate,
}

impl BatchOutcome {
    /// Classifies the result of the last attempt.
    pub(super) fn classify<T>(outcome: &Result<T, ClientError>, is_retry: bool, first_sequence: i32) -> Self {
        let code = match outcome {
            Ok(_) => return BatchOutcome::Appended,
            Err(error) => error.code(),
        };
        match code {
            // The broker's producer state differs from ours, or no response arrived.
            Some(
                ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::UnknownProducerId
                | ErrorCode::InvalidProducerEpoch,
            )
            | None => BatchOutcome::Indeterminate,
            // An earlier or timed-out attempt may have left the batch in the leader's log.
            Some(code) if is_retry || code.is_retriable() => BatchOutcome::Indeterminate,
            Some(_) => BatchOutcome::Refused { first_sequence },
        }
    }
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<Box<Pending>>,
    bytes: usize,
    since: Option<Instant>,
    in_flight: bool,
    next_sequence: i32,
    /// Added to the producer's initial epoch for this partition.
    epoch_bumps: i16,
    /// Half the size of the last batch that the broker found too large.
    split_bytes: Option<usize>,
}

impl Queue {
    fn batch_bytes(&self, options: &ProducerOptions) -> usize {
        self.split_bytes.unwrap_or(options.batch_bytes)
    }

    /// Returns the records to the front of the queue. They keep their order and their sequence numbers.
    fn split(&mut self, batch: Batch) {
        let bytes: usize = batch.records.iter().map(|pending| pending.bytes).sum();
        self.split_bytes = Some(bytes / 2);
        self.bytes += bytes;
        self.next_sequence = batch.first_sequence;
        self.since.get_or_insert_with(Instant::now);
        for pending in batch.records.into_iter().rev() {
            self.waiting.push_front(pending);
        }
    }
}

pub(super) struct Accumulator {
    client: Client,
    options: ProducerOptions,
    producer_id: Option<(i64, i16)>,
    queues: BTreeMap<Partition, Queue>,
    sending: JoinSet<(Partition, Sent)>,
    flushing: Vec<oneshot::Sender<()>>,
}

impl Accumulator {
    pub(super) fn new(client: Client, options: ProducerOptions, producer_id: Option<(i64, i16)>) -> Self {
        Self {
            client,
            options,
            producer_id,
            queues: BTreeMap::new(),
            sending: JoinSet::new(),
            flushing: Vec::new(),
        }
    }

    pub(super) async fn run(mut self, mut commands: mpsc::Receiver<Command>) {
        let mut received = Vec::new();
        loop {
            let due = self.next_due();
            let timer = tokio::time::sleep_until(due.unwrap_or_else(Instant::now));
            tokio::select! {
                biased;
                Some(done) = self.sending.join_next(), if !self.sending.is_empty() => {
                    self.sent(done.ok());
                }
                count = commands.recv_many(&mut received, usize::MAX) => match count {
                    0 => break,
                    _ => received.drain(..).for_each(|command| self.handle_command(command)),
                },
                () = timer, if due.is_some() => {}
            }
            self.dispatch();
            self.finish_flush();
        }
        // The producer was dropped; deliver the records it had accepted.
        self.flushing.push(oneshot::channel().0);
        while self.queues.values().any(|queue| !queue.waiting.is_empty()) || !self.sending.is_empty() {
            self.dispatch();
            let done = self.sending.join_next().await;
            self.sent(done.and_then(Result::ok));
        }
    }

    fn sent(&mut self, done: Option<(Partition, Sent)>) {
        let Some((partition, sent)) = done else { return };
        let Some(queue) = self.queues.get_mut(&partition) else { return };
        queue.in_flight = false;
        match sent {
            Sent::TooLarge(batch) => queue.split(batch),
            Sent::Completed(BatchOutcome::Appended) => {}
            Sent::Completed(BatchOutcome::Refused { first_sequence }) => queue.next_sequence = first_sequence,
            Sent::Completed(BatchOutcome::Indeterminate) => {
                queue.epoch_bumps = queue.epoch_bumps.saturating_add(1);
                queue.next_sequence = 0;
            }
        }
    }

    fn handle_command(&mut self, command: Command) {
        match command {
            Command::Flush(done) => self.flushing.push(done),
            Command::Send { topic, partition, pending } => {
                let queue = self.queues.entry((topic, partition)).or_default();
                queue.since.get_or_insert_with(Instant::now);
                queue.bytes += pending.bytes;
                queue.waiting.push_back(pending);
            }
        }
    }

    fn finish_flush(&mut self) {
        let idle = self.sending.is_empty() && self.queues.values().all(|queue| queue.waiting.is_empty());
        if idle {
            for done in self.flushing.drain(..) {
                let _ = done.send(());
            }
        }
    }

    /// The earliest time at which a queue's linger expires.
    fn next_due(&self) -> Option<Instant> {
        let idle = self.queues.values().filter(|queue| !queue.in_flight);
        idle.filter_map(|queue| queue.since).min().map(|since| since + self.options.linger)
    }

    fn dispatch(&mut self) {
        let now = Instant::now();
        for (partition, queue) in &mut self.queues {
            let lingered = queue.since.is_some_and(|since| since + self.options.linger <= now);
            let full = queue.bytes >= queue.batch_bytes(&self.options);
            if queue.in_flight || queue.waiting.is_empty() {
                continue;
            }
            if !(lingered || full || !self.flushing.is_empty()) {
                continue;
            }
            if let Some(batch) = build(queue, &self.options, self.producer_id) {
                queue.in_flight = true;
                let (client, options, partition) =
                    (self.client.clone(), self.options.clone(), partition.clone());
                self.sending.spawn(async move {
                    let sent = sender::deliver(&client, &options, &partition, batch).await;
                    (partition, sent)
                });
            }
        }
    }
}

/// Drains up to `batch_bytes` from the queue into a batch. Records that cannot be encoded fail here.
fn build(queue: &mut Queue, options: &ProducerOptions, producer_id: Option<(i64, i16)>) -> Option<Batch> {
    let mut builder = RecordBatchBuilder::new(BuilderOptions {
        compression: options.compression,
        level: options.level,
        leader_epoch: -1,
        timestamp_type: TimestampType::CreateTime,
        producer: producer_id
            .map(|(id, epoch)| (id, epoch.saturating_add(queue.epoch_bumps), queue.next_sequence)),
        ..BuilderOptions::default()
    });
    builder.reserve(queue.bytes.min(queue.batch_bytes(options)));
    let mut records = Vec::new();
    let (mut bytes, now) = (0, now_ms());
    while let Some(next) = queue.waiting.front() {
        if !records.is_empty() && bytes + next.bytes > queue.batch_bytes(options) {
            break;
        }
        let Some(mut pending) = queue.waiting.pop_front() else { break };
        queue.bytes -= pending.bytes;
        bytes += pending.bytes;
        let record = &mut pending.record;
        let timestamp = *record.timestamp.get_or_insert(now);
        let headers: Vec<_> =
            record.headers.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect();
        match builder.append(timestamp, record.key.as_deref(), record.value.as_deref(), &headers) {
            Ok(_) => records.push(pending),
            Err(error) => drop(pending.outcome.send(Err(ClientError::Misuse(error.to_string()).into()))),
        }
    }
    queue.since = (!queue.waiting.is_empty()).then(Instant::now);
    if records.is_empty() {
        return None;
    }
    let first_sequence = queue.next_sequence;
    queue.next_sequence = (i64::from(queue.next_sequence) + records.len() as i64).rem_euclid(1 << 31) as i32;
    Some(Batch { bytes: builder.build(), records, first_sequence })
}

pub(super) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ApiError;
    use std::time::Duration;

    fn refused(code: ErrorCode) -> Result<(), ClientError> {
        Err(ClientError::refused("sending", ApiError { code, message: None }))
    }

    #[test]
    fn sequences_are_reused_only_after_a_definite_rejection() {
        let first = BatchOutcome::Refused { first_sequence: 7 };
        assert_eq!(BatchOutcome::classify(&refused(ErrorCode::MessageTooLarge), false, 7), first);
        assert_eq!(
            BatchOutcome::classify(&refused(ErrorCode::MessageTooLarge), true, 7),
            BatchOutcome::Indeterminate
        );
        assert_eq!(BatchOutcome::classify(&Ok(()), true, 7), BatchOutcome::Appended);
    }

    #[test]
    fn a_failed_batch_that_may_be_in_the_log_is_indeterminate() {
        for code in [
            ErrorCode::RequestTimedOut,
            ErrorCode::NotEnoughReplicasAfterAppend,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::OutOfOrderSequenceNumber,
        ] {
            assert_eq!(
                BatchOutcome::classify(&refused(code), false, 7),
                BatchOutcome::Indeterminate,
                "{code:?}"
            );
        }
        let closed = Err::<(), _>(ClientError::Closed { address: "a".to_owned(), reason: None });
        assert_eq!(BatchOutcome::classify(&closed, false, 7), BatchOutcome::Indeterminate);
    }

    #[test]
    fn a_batch_carries_the_bumped_epoch() {
        let mut queue = Queue { next_sequence: 5, epoch_bumps: 1, ..Queue::default() };
        let (outcome, _kept) = oneshot::channel();
        let buffer = std::sync::Arc::new(tokio::sync::Semaphore::new(1)).try_acquire_owned().unwrap();
        let record = OutgoingRecord { value: Some("x".into()), ..OutgoingRecord::default() };
        queue.bytes = record.bytes();
        queue.waiting.push_back(Box::new(Pending { bytes: queue.bytes, record, outcome, _buffer: buffer }));
        let options = ProducerOptions { linger: Duration::ZERO, ..ProducerOptions::default() };
        let batch = build(&mut queue, &options, Some((9, 3))).unwrap();
        let header = ottla_records::BatchHeader::parse(&batch.bytes).unwrap();
        assert_eq!((header.producer_epoch, header.base_sequence), (4, 5));
    }
}
