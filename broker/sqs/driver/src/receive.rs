//! ReceiveMessage, with its wait for jobs.

use crate::visit::Visit;
use ottla_protocol::ApiKey;
use ottla_queues::{Delivery, NoJob, Poll};
use ottla_queues_core::LeaseLimits;
use ottla_records::RecordRef;
use ottla_sqs_core::received::{Messages, Reader, each_record, require_any};
use ottla_sqs_core::request::{MAX_BATCH_ENTRIES, Receive, VISIBILITY_SECONDS, within};
use ottla_sqs_core::{Code, Error, Queue, Receipt, Result};
use ottla_types::TimestampMs;
use ottla_types::acl::Operation;
use ottla_types::quota::QuotaKey;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until, timeout_at};

/// The records of a response have about this size, or are one larger batch.
pub const MAX_BYTES: usize = 1 << 20;
/// A leader that has died cannot report its jobs, so the first poll of a line looks again this often.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const BUSY_INTERVAL: Duration = Duration::from_millis(20);
/// Even a short poll waits this long for jobs that are due.
const BUSY_PATIENCE: Duration = Duration::from_secs(1);

/// Jobs, and the memory for their response.
pub type Taken = (Delivery, OwnedSemaphorePermit);

impl Visit {
    pub async fn receive(&self, request: Receive) -> Result<(Messages, Option<OwnedSemaphorePermit>)> {
        let queue = self.queue_at(&request.queue_url).await?;
        let max_records =
            within("MaxNumberOfMessages", request.max_number_of_messages, 1..=MAX_BATCH_ENTRIES as i64)?;
        let seconds = within("VisibilityTimeout", request.visibility_timeout, VISIBILITY_SECONDS)?;
        let wait_seconds = within("WaitTimeSeconds", request.wait_time_seconds, 0..=20)?;
        let limits = LeaseLimits {
            max_records: max_records.unwrap_or(1),
            max_bytes: MAX_BYTES,
            duration_ms: 1000 * seconds.unwrap_or(queue.visibility_seconds),
            takes_followers: queue.is_fifo,
        };
        let wait = Duration::from_secs(wait_seconds.unwrap_or(queue.wait_seconds).unsigned_abs());
        let Some((delivery, memory)) = self.poll(&queue, limits, wait).await? else {
            return Ok((Messages::default(), None));
        };
        let first_offset = delivery.leased.leases[0].offset;
        let reader = Reader { request: &request, queue: &queue, region: &self.region, now: self.now() };
        let messages =
            self.hand_over(delivery, |record, timestamp, receipt| reader.read(record, timestamp, &receipt));
        Ok((require_any(messages, first_offset)?, Some(memory)))
    }

    /// Converts the jobs whose records can be read.
    pub fn hand_over<T>(
        &self,
        mut delivery: Delivery,
        convert: impl Fn(&RecordRef<'_>, TimestampMs, Receipt) -> T,
    ) -> Vec<T> {
        let leased = &mut delivery.leased;
        let records = std::mem::take(&mut leased.records.0);
        self.charge(QuotaKey::ConsumerByteRate, records.len());
        let offsets: Vec<_> = leased.leases.iter().map(|lease| lease.offset).collect();
        let max_bytes = self.service.entrance.broker.memory.decompressed_bytes();
        let all = each_record(records, &offsets, max_bytes, |index, record, timestamp| {
            let ottla_queues::Lease { offset, count, created_ms, leader_epoch } = leased.leases[index];
            convert(record, timestamp, Receipt { id: leased.id, offset, count, created_ms, leader_epoch })
        });
        delivery.hand_over();
        all.into_iter().flatten().collect()
    }

    /// Returns `None` if there is no job within `wait`.
    pub async fn poll(
        &self,
        queue: &Arc<Queue>,
        limits: LeaseLimits,
        wait: Duration,
    ) -> Result<Option<Taken>> {
        let (started, will_wait) = (Instant::now(), !wait.is_zero());
        let line = self.service.queues.line_of(&queue.name);
        let mut turn = None;
        loop {
            let reason = match Box::pin(self.attempt(queue, limits, will_wait)).await? {
                Ok(taken) => return Ok(Some(taken)),
                Err(NoJob::Full) if !will_wait => {
                    return Err(Code::OverLimit
                        .because("The queue has too many messages in flight. Delete some first."));
                }
                Err(reason) => reason,
            };
            let (end, interval) = match reason {
                NoJob::Busy => (started + wait.max(BUSY_PATIENCE), BUSY_INTERVAL),
                NoJob::Empty | NoJob::Full => (started + wait, IDLE_INTERVAL),
            };
            let pause = async {
                if will_wait && turn.is_none() {
                    turn = Some(line.turn.lock().await);
                    return;
                }
                tokio::select! {
                    biased;
                    () = line.due.notified(), if will_wait => {}
                    () = sleep_until(Instant::now() + interval) => {}
                }
            };
            let has_time = Instant::now() < end
                && tokio::select! {
                    biased;
                    () = self.service.until_stopping() => false,
                    paused = timeout_at(end, pause) => paused.is_ok(),
                };
            if !has_time {
                return Ok(None);
            }
        }
    }

    /// Permissions and quotas are checked before every attempt, so no job is leased for a response that omits it.
    async fn attempt(
        &self,
        first: &Queue,
        limits: LeaseLimits,
        will_wait: bool,
    ) -> Result<std::result::Result<Taken, NoJob>> {
        let mut retries = self.service.queues.retries();
        loop {
            self.keep_quota(QuotaKey::ConsumerByteRate).await?;
            self.service.pass_write_gate().await;
            let memory = self.service.responses.reserve(MAX_BYTES).await?;
            // A queue that was deleted and created again is another one.
            let is_same =
                |queue: &Arc<Queue>| first.partitions.iter().any(|id| queue.partitions.contains(id));
            let queue = self.find(&first.name).filter(is_same).ok_or_else(Error::no_queue)?;
            self.require_key()?;
            self.authorize_queue(ApiKey::ShareFetch, Operation::Read, &queue)?;
            let poll = Poll {
                group: &queue.name,
                partitions: &queue.partitions,
                limits,
                needs_permits: queue.limits_in_flight,
                will_wait,
            };
            match self.service.queues.lease(poll).await {
                Ok(leasing) => return Ok(leasing.map(|delivery| (delivery, memory))),
                Err(_) if self.service.is_stopping() => return Ok(Err(NoJob::Empty)),
                Err(error) => {
                    drop(memory);
                    retries.pause_after(error).await?;
                }
            }
        }
    }
}
