//! Validates and appends the batches of one Produce request, and collects their results.

use super::{TOPIC_IDS_FROM, failed, refuse_topic, topic_response, transaction, validation};
use crate::api::Context;
use bytes::Bytes;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use ottla_protocol::StrBytes;
use ottla_protocol::produce_request::{ProduceRequest, TopicRecords};
use ottla_records::Compression;
use ottla_records::validate::{self, Validated};
use ottla_replication::replicas::{AppendInfo, AppendOptions, Partition, ProduceFailed, Topic, Wait};
use ottla_runtime::clock;
use ottla_storage::{AppendError, AppendOrigin, Verification, VerificationGuard};
use ottla_types::{ErrorCode, Timestamps, TopicId, is_internal_topic};
use smallvec::SmallVec;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::Instant;

const ZSTD_FROM: i16 = 7;

/// The replica that a batch is meant for, with the indexes of its entry in the response.
pub(super) struct Target {
    topic: Arc<Topic>,
    pub(super) replica: Arc<Partition>,
    topic_index: usize,
    partition_index: usize,
    /// The size of the batch as it was received.
    bytes: u64,
}

/// A valid batch that would open a transaction in its partition.
pub(super) struct UnverifiedBatch {
    pub(super) target: Target,
    pub(super) batch: Validated,
    guard: Option<VerificationGuard>,
}

/// The progress of one request.
pub(super) struct Appends<'a> {
    context: &'a Context,
    /// Waiting for admission does not count as the request's running time.
    started: Instant,
    options: AppendOptions,
    pub(super) topics: Vec<TopicProduceResponse>,
    unverified: Vec<UnverifiedBatch>,
    unacknowledged: SmallVec<(Target, Wait), 1>,
}

impl<'a> Appends<'a> {
    pub(super) fn new(context: &'a Context, request: &ProduceRequest) -> Self {
        let verification = match request.transactional_id {
            Some(_) => transaction::verification(context),
            None => Verification::Required(None),
        };
        Self {
            context,
            started: clock::recent(),
            options: AppendOptions {
                acks: request.acks,
                acks_one_waits: false,
                origin: AppendOrigin::Client,
                verification,
                is_read_only: false,
            },
            topics: Vec::with_capacity(request.topics.len()),
            unverified: Vec::new(),
            unacknowledged: SmallVec::new(),
        }
    }

    pub(super) fn refuse_topic(&mut self, records: &TopicRecords, error: ErrorCode) {
        self.topics.push(refuse_topic(records, error, self.context.version));
    }

    /// Appends the batches of one topic, except those that need verification.
    pub(super) fn append_topic(&mut self, records: TopicRecords) {
        let context = self.context;
        let replicas = &context.broker.replicas;
        let id = (context.version >= TOPIC_IDS_FROM).then_some(TopicId(records.topic_id));
        let topic = id.map_or_else(|| replicas.topic(&records.name), |id| replicas.topic_by_id(id));
        let topic_index = self.topics.len();
        self.topics.push(topic_response(&records, context.version));
        self.topics[topic_index].partition_responses.reserve_exact(records.partitions.len());
        self.unacknowledged.reserve(records.partitions.len());
        for (partition_index, partition) in records.partitions.into_iter().enumerate() {
            let index = partition.index;
            // The entry stays an error until the batch has been appended.
            self.topics[topic_index].partition_responses.push(failed(
                index,
                ErrorCode::NotLeaderOrFollower,
                None,
            ));
            if let Some(topic) = &topic
                && let Some(replica) = topic.partition(index)
            {
                let records = partition.records.unwrap_or_default();
                let bytes = records.len() as u64;
                self.append(
                    Target { topic: topic.clone(), replica, topic_index, partition_index, bytes },
                    &records,
                );
                continue;
            }
            let found = match id {
                Some(id) => context.replica_by_id(&context.image(), id, index),
                None => context.replica(&records.name, index),
            };
            // The replica may have been created since the first lookup, in which case the client retries.
            if let Err(error) = found {
                self.topics[topic_index].partition_responses[partition_index].error_code = error.code();
            }
        }
    }

    fn append(&mut self, target: Target, records: &Bytes) {
        target.topic.metrics.produce_requests.fetch_add(1, Relaxed);
        let now = self.context.broker.clock.recent();
        self.context.broker.replicas.pacing.record_produce(now.now_ms);
        let batch = match validate(self.context, &target, records, self.started, now) {
            Ok(batch) => batch,
            Err(error) => return self.fail(&target, &error),
        };
        match target.replica.produce(&batch, self.options_for(&target), now) {
            Ok(appended) => self.succeed(target, &batch, appended),
            Err(error) if error.needs_verification() => self.begin_verification(target, batch, now),
            Err(error) => self.fail(&target, &error),
        }
    }

    fn options_for(&self, target: &Target) -> AppendOptions {
        let settings = target.topic.settings.load();
        AppendOptions {
            is_read_only: settings.is_read_only,
            acks_one_waits: settings.acks_one_waits,
            ..self.options
        }
    }

    fn begin_verification(&mut self, target: Target, batch: Validated, now: Timestamps) {
        let (summary, version) = (batch.batch().summary(), transaction::version(self.context));
        match target.replica.begin_verification(summary.producer(), summary.base_sequence, version, now) {
            Ok(guard) => self.unverified.push(UnverifiedBatch { target, batch, guard }),
            Err(code) => self.refuse(&target, &batch, &ProduceFailed::Refused(code)),
        }
    }

    pub(super) fn take_unverified(&mut self) -> Vec<UnverifiedBatch> {
        std::mem::take(&mut self.unverified)
    }

    /// Appends a batch unless its coordinator has responded with an error.
    pub(super) fn append_verified(&mut self, unverified: UnverifiedBatch, response: ErrorCode) {
        let UnverifiedBatch { target, batch, guard } = unverified;
        let failure = |cause| transaction::failure(cause, self.context.version);
        if response != ErrorCode::None {
            return self.refuse(&target, &batch, &failure(response));
        }
        let options =
            AppendOptions { verification: Verification::Required(guard), ..self.options_for(&target) };
        match target.replica.produce(&batch, options, self.context.broker.clock.now()) {
            Ok(appended) => self.succeed(target, &batch, appended),
            Err(error) if error.needs_verification() => self.refuse(&target, &batch, &failure(error.code())),
            Err(error) => self.fail(&target, &error),
        }
    }

    /// Fails a batch that the log has not seen. If the producer will retry it, its later batches must not be
    /// appended first (KAFKA-14904).
    fn refuse(&mut self, target: &Target, batch: &Validated, error: &ProduceFailed) {
        if error.code().is_retriable() {
            target.replica.refuse(&batch.batch().header, error.code(), self.context.broker.clock.now());
        }
        self.fail(target, error);
    }

    fn succeed(&mut self, target: Target, batch: &Validated, appended: AppendInfo) {
        let metrics = &target.topic.metrics;
        metrics.messages_in.fetch_add(u64::try_from(batch.batch().header.record_count).unwrap_or(0), Relaxed);
        metrics.bytes_in.fetch_add(target.bytes, Relaxed);
        target.replica.load.count_produced(target.bytes);
        let entry = self.entry(&target);
        entry.error_code = ErrorCode::None.code();
        entry.base_offset = appended.base_offset;
        entry.log_append_time_ms = appended.log_append_time;
        entry.log_start_offset = appended.log_start_offset;
        if !matches!(appended.wait, Wait::Nothing) {
            self.unacknowledged.push((target, appended.wait));
        }
    }

    fn fail(&mut self, target: &Target, error: &ProduceFailed) {
        report_failure(self.context, target, error);
        let entry = self.entry(target);
        *entry = failed(entry.index, error.code(), Some(error));
        if error.code() == ErrorCode::NotEnoughReplicas
            && let Ok(leader) = target.replica.lock().leader()
            && let Err(refused) = leader.check_append(-1)
        {
            let (isr, required) = (refused.in_sync, refused.required);
            let message = format!(
                "only {isr} of the {required} replicas that min.insync.replicas requires are in sync"
            );
            entry.error_message = Some(StrBytes::from_string(message));
        }
    }

    fn entry(&mut self, target: &Target) -> &mut PartitionProduceResponse {
        &mut self.topics[target.topic_index].partition_responses[target.partition_index]
    }

    pub(super) fn awaits_acknowledgement(&self) -> bool {
        !self.unacknowledged.is_empty()
    }

    /// Waits for the replicas or the disk, as `acks` requires.
    pub(super) async fn acknowledge(&mut self, deadline: Instant) {
        for (target, wait) in std::mem::take(&mut self.unacknowledged) {
            let completed = tokio::select! {
                biased;
                completed = target.replica.until_complete(wait) => completed,
                () = poll_fn(|cx| self.context.poll_deadline(deadline, cx)) => Err(ErrorCode::RequestTimedOut),
            };
            if let Err(code) = completed {
                let entry = self.entry(&target);
                *entry = failed(entry.index, code, None);
            }
        }
    }
}

fn validate(
    context: &Context,
    target: &Target,
    records: &Bytes,
    started: Instant,
    now: Timestamps,
) -> Result<Validated, ProduceFailed> {
    let Target { topic, replica, .. } = target;
    if is_internal_topic(&replica.topic) {
        return Err(ProduceFailed::InternalTopic(replica.topic.to_string()));
    }
    let batch = validate::sole_batch(records)?;
    if let Err(code) = context.broker.registration.isolation.check_append(replica) {
        context.connection.was_turned_away.store(true, Release);
        return Err(replica.refuse(&batch.header, code, now));
    }
    if batch.header.compression() == Compression::Zstd && context.version < ZSTD_FROM {
        return Err(ProduceFailed::Refused(ErrorCode::UnsupportedCompressionType));
    }
    if batch.header.is_transactional() && !batch.header.has_producer() {
        // No marker could ever end such a transaction.
        return Err(ProduceFailed::Refused(ErrorCode::InvalidTxnState));
    }
    let settings = topic.settings.load();
    let validated = validation::check(
        context,
        &batch,
        &settings.produce_rules(now.wall_ms, context.broker.config.memory.decompressed_bytes()),
        settings.delivery,
        started,
        now.now_ms,
    )
    .ok_or_else(|| replica.refuse(&batch.header, ErrorCode::RequestTimedOut, now))??;
    if validated.was_rewritten() {
        topic.metrics.produce_conversions.fetch_add(1, Relaxed);
    }
    Ok(validated)
}

fn report_failure(context: &Context, target: &Target, error: &ProduceFailed) {
    let Target { topic, replica, bytes, .. } = target;
    let code = error.code();
    // A leader change is routine, and Kafka does not count it in FailedProduceRequestsPerSec either.
    if code == ErrorCode::NotLeaderOrFollower {
        return;
    }
    let is_invalid = matches!(error, ProduceFailed::Invalid(_));
    topic.metrics.failed_produce_requests.fetch_add(1, Relaxed);
    topic.metrics.bytes_rejected.fetch_add(*bytes, Relaxed);
    topic.metrics.invalid_batches.fetch_add(is_invalid.into(), Relaxed);
    if matches!(error, ProduceFailed::Append(AppendError::DiskFull { .. })) {
        context.broker.registration.report_disk_full();
    } else if is_invalid
        || code == ErrorCode::KafkaStorageError
        || !code.is_retriable() && code != ErrorCode::OutOfOrderSequenceNumber
    {
        context.log_refusal(code, format_args!("{replica}: {error}"));
    }
}
