//! Appends the jobs of SQS clients at the leader of their partition. The receiving broker has authorized them.
//!
//! A send is repeated through a change of leader, and its jobs are still appended once.

use super::Queues;
use super::batch_cache::BatchCache;
use super::calls::{Call, Reply, batched};
use super::jobs::{SCAN_TIME, run_steps};
use bytes::Bytes;
use ottla_queues_core::SurveyStep;
use ottla_queues_core::repeats::{DEDUPLICATION_MS, Placed, RecentIds, Scope, find_message, message_id};
use ottla_records::{RecordBatch, validate};
use ottla_replication::replicas::{AppendInfo, AppendOptions, Partition, ProduceFailed};
use ottla_storage::{AppendError, AppendOrigin, cache_only};
use ottla_types::jobs::Excerpt;
use ottla_types::{ApiError, ErrorCode, LeaderEpoch, Offset, TimestampMs, TopicIdPartition};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// The ids of all partitions share one account, under a name that no declared queue has.
const IDS_ACCOUNT: &str = "\0";
/// With `LogAppendTime`, the leader's clock has stamped a first attempt, and that may be behind.
const CLOCK_SKEW_MS: i64 = 1_000;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Send {
    id: TopicIdPartition,
    pub(super) batch: Excerpt,
    /// Every job of a FIFO queue has a deduplication id.
    scope: Option<Scope>,
    /// An earlier attempt may have appended the batch.
    is_retry: bool,
}

/// The ids of a partition, with the epoch since which this broker has led it. Sends take turns.
pub(super) type Slot = Arc<Mutex<Option<(LeaderEpoch, RecentIds)>>>;

fn since_epoch(replica: &Partition) -> Result<LeaderEpoch, ErrorCode> {
    Ok(replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?.leader()?.since_epoch())
}

/// The offsets from the first record of this time to the end of the log, committed or not.
fn offsets_since(replica: &Partition, at: TimestampMs) -> Result<Range<Offset>, ErrorCode> {
    let look_up = || {
        let state = replica.lock_unless_hung()?;
        let mut log = state.log().ok()?;
        let end = log.log_end_offset();
        Some(log.offset_for_timestamp(at.max(0)).ok()?.map_or(end, |found| found.offset)..end)
    };
    cache_only::retry(look_up).ok_or(ErrorCode::KafkaStorageError)
}

fn require_done(step: SurveyStep) -> Result<(), ApiError> {
    let message = "The leader is still reading the ids of recent messages.";
    (step == SurveyStep::Done)
        .then_some(())
        .ok_or_else(|| ApiError::new(ErrorCode::LeaderNotAvailable, message))
}

impl Queues {
    /// Appends an uncompressed batch whose records all have message ids, and returns the place of each.
    pub async fn send(
        self: &Arc<Self>,
        id: TopicIdPartition,
        batch: Bytes,
        scope: Option<Scope>,
    ) -> Result<Vec<Placed>, ApiError> {
        let mut retries = self.retries();
        loop {
            let send = Send { id, batch: Excerpt(batch.to_vec()), scope, is_retry: retries.has_begun() };
            match self.send_to_leader(send).await {
                Err(error) => retries.pause_after(error).await?,
                placed => return placed,
            }
        }
    }

    async fn send_to_leader(&self, send: Send) -> Result<Vec<Placed>, ApiError> {
        let Some(to) = self.other_leader(send.id)? else { return self.send_led(send).await };
        match batched(&self.sends, to, Call::Send(send)).await.ok_or(ErrorCode::NetworkException)?? {
            Reply::Sent(placed) => placed,
            _ => Err(ErrorCode::UnknownServerError.into()),
        }
    }

    pub(super) async fn send_led(&self, send: Send) -> Result<Vec<Placed>, ApiError> {
        let replica = self.broker.replicas.get(send.id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let batch = validate::sole_batch(&send.batch.0.into()).map_err(|error| error.code())?;
        if let Some(scope) = send.scope {
            return Box::pin(self.append_new(&replica, &batch, scope)).await;
        }
        let records = batch.records(batch.bytes.len()).map_err(|error| error.code())?;
        let ids: Option<Vec<_>> = records.refs().map(|record| message_id(&record.ok()?)).collect();
        let ids = ids.filter(|ids| !ids.is_empty()).ok_or(ErrorCode::InvalidRecord)?;
        let mut earlier = None;
        if send.is_retry {
            since_epoch(&replica)?;
            let mut rest = offsets_since(&replica, batch.header.max_timestamp - CLOCK_SKEW_MS)?;
            // The log shows only committed records, so a record that is found needs no further wait.
            let mut log = BatchCache::new(self, replica.clone(), Arc::default());
            let step = || Ok(find_message(ids[0], &mut rest, &mut earlier, &mut log));
            require_done(run_steps(self.write_timeout, step).await?)?;
        }
        let base_offset = match earlier {
            Some(offset) => offset,
            None => {
                let appended = self.append(&replica, &batch, None).await?;
                replica.complete(appended.wait, Instant::now() + self.write_timeout).await?;
                appended.base_offset
            }
        };
        Ok((base_offset..).zip(ids).map(|(offset, message_id)| Placed { offset, message_id }).collect())
    }

    /// Appends the jobs whose deduplication ids are new.
    async fn append_new(
        &self,
        replica: &Arc<Partition>,
        batch: &RecordBatch,
        scope: Scope,
    ) -> Result<Vec<Placed>, ApiError> {
        let slot = self.recent_ids.lock().entry(replica.id).or_default().clone();
        let mut turn =
            timeout(self.write_timeout, slot.lock()).await.map_err(|_| ErrorCode::RequestTimedOut)?;
        let (epoch, clock) = (since_epoch(replica)?, self.broker.clock);
        turn.take_if(|(known, ids)| (*known, ids.scope) != (epoch, scope));
        let (_, ids) = match &mut *turn {
            Some(loaded) => loaded,
            empty => {
                let unread = offsets_since(replica, clock.wall_ms() - DEDUPLICATION_MS)?;
                empty.insert((epoch, RecentIds::new(scope, unread, &self.quota.account(&IDS_ACCOUNT.into()))))
            }
        };
        let mut log = BatchCache::new(self, replica.clone(), Arc::default());
        require_done(run_steps(SCAN_TIME, || ids.read(&mut log, clock.wall_ms())).await?)?;
        let sifted = ids.sift(batch)?;
        let new =
            sifted.batch.as_ref().map(validate::sole_batch).transpose().map_err(|error| error.code())?;
        let appended = match new {
            Some(new) => Some(self.append(replica, &new, Some(epoch)).await?),
            None => None,
        };
        let placed = ids.record(&sifted, appended.as_ref().map_or(0, |it| it.base_offset), clock.wall_ms());
        drop(turn);
        match appended {
            // The repeated jobs precede the new ones, and are committed with them.
            Some(appended) => replica.complete(appended.wait, Instant::now() + self.write_timeout).await?,
            None => self.until_committed(replica, epoch, &placed).await?,
        }
        Ok(placed)
    }

    async fn until_committed(
        &self,
        replica: &Partition,
        epoch: LeaderEpoch,
        jobs: &[Placed],
    ) -> Result<(), ApiError> {
        let step = || {
            let state = replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?;
            let leader = state.leader().ok().filter(|leader| leader.since_epoch() == epoch);
            let end = leader.ok_or(ErrorCode::NotLeaderOrFollower)?.high_watermark();
            Ok(if jobs.iter().all(|job| job.offset < end) { SurveyStep::Done } else { SurveyStep::Waits })
        };
        match run_steps(self.write_timeout, step).await? {
            SurveyStep::Done => Ok(()),
            _ => Err(ErrorCode::RequestTimedOut.into()),
        }
    }

    /// Appends as for a producer with `acks=all`, unless another broker has led the partition since `epoch`.
    async fn append(
        &self,
        replica: &Arc<Partition>,
        batch: &RecordBatch,
        epoch: Option<LeaderEpoch>,
    ) -> Result<AppendInfo, ApiError> {
        // Only a few threads may wait for a slow disk.
        let dir = replica.dir.load_full();
        let _turn = match dir.is_slow() {
            true => Some(
                timeout(self.write_timeout, dir.appends.acquire())
                    .await
                    .map_err(|_| ErrorCode::KafkaStorageError)?,
            ),
            false => None,
        };
        let leads_since = since_epoch(replica)?;
        let topic = self.broker.replicas.topic_by_id(replica.id.topic_id);
        let topic = topic.filter(|_| epoch.is_none_or(|epoch| epoch == leads_since));
        let topic = topic.ok_or(ErrorCode::NotLeaderOrFollower)?;
        self.broker.registration.isolation.check_append(replica)?;
        ottla_runtime::watch_closely();
        let (settings, now) = (topic.settings.load(), self.broker.clock.now());
        self.broker.replicas.pacing.record_produce(now.now_ms);
        let rules = settings.produce_rules(now.wall_ms, self.broker.config.memory.decompressed_bytes());
        let options = AppendOptions {
            origin: AppendOrigin::Client,
            is_read_only: settings.is_read_only,
            ..AppendOptions::COORDINATOR
        };
        let produce = || {
            let valid = validate::for_produce(batch, &rules)?;
            settings.delivery.check(batch, rules.max_decompressed_bytes, now.wall_ms)?;
            replica.produce(&valid, options, now)
        };
        let appended = produce().map_err(|error: ProduceFailed| {
            if matches!(error, ProduceFailed::Append(AppendError::DiskFull { .. })) {
                self.broker.registration.report_disk_full();
            }
            ApiError::new(error.code(), error.to_string())
        })?;
        let bytes = batch.bytes.len() as u64;
        topic.metrics.produce_requests.fetch_add(1, Relaxed);
        topic.metrics.messages_in.fetch_add(batch.header.record_count.unsigned_abs().into(), Relaxed);
        topic.metrics.bytes_in.fetch_add(bytes, Relaxed);
        replica.load.count_produced(bytes);
        Ok(appended)
    }

    pub(super) fn expire_recent_ids(&self) {
        let now = self.broker.clock.wall_ms();
        let slots: Vec<_> = self.recent_ids.lock().iter().map(|(id, slot)| (*id, slot.clone())).collect();
        for (id, slot) in slots {
            let Ok(mut turn) = slot.try_lock() else { continue };
            turn.iter_mut().for_each(|(_, ids)| ids.expire(now));
            turn.take_if(|(_, ids)| ids.is_empty() || self.other_leader(id) != Ok(None));
        }
        let is_used =
            |slot: &Slot| Arc::strong_count(slot) > 1 || slot.try_lock().is_ok_and(|ids| ids.is_some());
        self.recent_ids.lock().retain(|_, slot| is_used(slot));
    }
}
