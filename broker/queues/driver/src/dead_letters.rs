//! Writes dead letters until it succeeds. A record is archived only after its letter is replicated, so a change of
//! leader can repeat a letter but cannot lose one.

use super::samples::Sample;
use super::{LedPartition, Queues};
use bytes::Bytes;
use ottla_controller::{CreateTopic, Request};
use ottla_metadata::diagnostics::quote;
use ottla_node::network::RepeatLimit;
use ottla_queues_core::dead_letter::{Letters, Outbox, Source, Unusable, check_topic};
use ottla_queues_core::{Cause, Counters, Removed, ShareKey};
use ottla_records::RecordBatch;
use ottla_records::validate::Validated;
use ottla_replication::replicas::AppendOptions;
use ottla_types::backoff::Backoff;
use ottla_types::share::ACCEPTS_DEAD_LETTERS;
use ottla_types::{BrokerId, ErrorCode, TopicIdPartition, broker_key, fail_point, topic_key};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const MIN_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// A fetch shows for this long that the group may read the topic.
const READ_PERMISSION_MS: u64 = 60_000;
/// Nothing stores the letter for a deleted topic, so it is given up after this many attempts.
const ATTEMPTS_FOR_DELETED: usize = 60;

impl Queues {
    /// The share groups whose dead letters keep failing or would fail, each with one cause.
    pub fn dead_letter_failures(&self) -> Vec<(String, String)> {
        let mut causes = BTreeMap::new();
        for (key, partition) in self.partitions.lock().iter() {
            if let Some(cause) = &*partition.letter_failure.lock() {
                causes.entry(key.group.to_string()).or_insert_with(|| cause.clone());
            }
        }
        for group in self.samples_by_group().into_keys() {
            let status = self.status(&group);
            if let Some((topic, problem)) = status.dead_letter_topic.zip(status.dead_letter_problem) {
                causes.insert(group.to_string(), format!("{topic}: {problem}"));
            }
        }
        causes.into_iter().collect()
    }

    /// Counts the jobs that deleted partitions had at their last samples, and writes one letter for each partition.
    pub(super) async fn report_deleted(self: Arc<Self>, deleted: Vec<(ShareKey, Sample)>) {
        let mut attempts = 0..ATTEMPTS_FOR_DELETED;
        for (key, sample) in deleted {
            let jobs = sample.counts().map_or(0, |counts| counts.lag());
            let Some(progress) = sample.progress.filter(|_| jobs > 0) else { continue };
            let mut counters = Counters::default();
            counters.given_up[Cause::Removed as usize] = jobs;
            self.metrics.add(counters);
            let group = quote(&key.group).to_string();
            tracing::warn!(
                "{}-{} was deleted with about {jobs} unfinished records of share group {group}",
                sample.topic,
                key.id.partition
            );
            let Some(letters) = self.status(&key.group).dead_letter_topic else { continue };
            let offsets = progress.start_offset..progress.end_offset.unwrap_or(progress.start_offset + jobs);
            let outbox = || Some(Outbox::of_removed(vec![Removed { offsets: offsets.clone(), jobs }]));
            while self.write_letters(&key, &sample.topic, &letters, outbox).await.is_err()
                && attempts.next().is_some()
            {
                sleep(MAX_BACKOFF).await;
            }
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Unusable(#[from] Unusable),
    #[error("the records cannot be read")]
    Unreadable,
    #[error("{0}")]
    Write(ErrorCode),
}

pub(super) async fn run(queues: &Queues, partition: &LedPartition) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
    loop {
        partition.letters_due.notified().await;
        let due = partition.update(|state, _| {
            let machine = state.machine.as_ref().filter(|it| it.has_dead_letters())?;
            Some((machine.config().dead_letter_topic.clone()?, state.until_stored()))
        });
        let Some((topic, stored)) = due else {
            *partition.letter_failure.lock() = None;
            continue;
        };
        // A leader that was replaced ends here.
        let _ = stored.await;
        let Err(error) = Box::pin(write(queues, partition, &topic)).await else {
            *partition.letter_failure.lock() = None;
            backoff.reset();
            continue;
        };
        queues.metrics.dead_letter_failures.fetch_add(1, Relaxed);
        let delay = backoff.next_delay();
        let is_lasting = delay == MAX_BACKOFF;
        if is_lasting {
            *partition.letter_failure.lock() = Some(format!("{topic}: {error}"));
        }
        if is_lasting && let Some(suppressed) = LIMIT.pass(&partition.key.group) {
            let group = quote(&partition.key.group);
            tracing::warn!(
                suppressed,
                "cannot write the dead letters of share group {group} to {topic}: {error}; retrying"
            );
        }
        sleep(delay).await;
    }
}

async fn write(queues: &Queues, partition: &LedPartition, topic: &str) -> Result<(), Failure> {
    let outbox = || {
        partition.update(|state, now| {
            let machine = state.machine.as_ref()?;
            let has_fetched =
                state.fetched_ms.is_some_and(|fetched_ms| now.now_ms < fetched_ms + READ_PERMISSION_MS);
            Outbox::of(machine, &mut state.log, has_fetched || machine.config().is_declared)
        })
    };
    let letters = queues.write_letters(&partition.key, &partition.replica.topic, topic, outbox).await?;
    partition.update(|state, _| {
        let Some(machine) = &mut state.machine else { return };
        machine.archive_removed(&letters.removed);
        letters.offsets.into_iter().for_each(|offsets| machine.archive(offsets));
    });
    Ok(())
}

impl Queues {
    /// Writes one batch of letters about the records of `source_topic`.
    async fn write_letters(
        &self,
        key: &ShareKey,
        source_topic: &str,
        topic: &str,
        outbox: impl FnOnce() -> Option<Outbox>,
    ) -> Result<Letters, Failure> {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        self.create_dead_letter_topic(topic).await;
        let target = self.dead_letter_target(topic, key.id.partition)?;
        let max_record_bytes = self.max_copied_bytes([topic, source_topic]);
        let _permit = self.dead_letter_writes.acquire().await;
        let source = Source { key, topic: source_topic, max_record_bytes, now: self.broker.clock.wall_ms() };
        let letters = outbox().and_then(|outbox| outbox.build(source).ok()).ok_or(Failure::Unreadable)?;
        let sent = self.send_dead_letters(target, letters.batch.clone()).await;
        fail_point!("archive-without-dead-letter", let sent = Ok(()));
        sent.map_err(Failure::Write)?;
        if letters.oversized > 0 && LIMIT.pass(topic).is_some() {
            tracing::warn!(
                "dead letters in {topic} lack the copies of records that exceed {max_record_bytes} bytes"
            );
        }
        let of_records: i64 = letters.offsets.iter().map(|offsets| offsets.end - offsets.start).sum();
        self.metrics.dead_letters.fetch_add(of_records + letters.removed.len() as i64, Relaxed);
        Ok(letters)
    }

    async fn create_dead_letter_topic(&self, name: &str) {
        let (metadata, config) = (&self.broker.metadata, &self.broker.config);
        let key = broker_key!("errors.deadletterqueue.auto.create.topics.enable");
        if metadata.image().topic_id(name).is_none()
            && metadata.image().broker_config(key, config.node_id, &config.static_settings)
        {
            let configs = vec![(ACCEPTS_DEAD_LETTERS.to_owned(), Some("true".to_owned()))];
            let topics = vec![
                metadata.topic_defaults.apply(CreateTopic { configs, ..CreateTopic::with_defaults(name) }),
            ];
            // After a failure the topic is reported as missing.
            let _ = metadata.submit(Request::CreateTopics { topics, validate_only: false }).await;
        }
    }

    /// The partition for the letters of a source partition.
    fn dead_letter_target(&self, name: &str, source: i32) -> Result<TopicIdPartition, Failure> {
        let (image, file) = (self.broker.metadata.image(), &self.broker.config.static_settings);
        let topic = image.topic_by_name(name).ok_or(Unusable::Missing)?;
        check_topic(&image, file, name)?;
        let partition = source.checked_rem(topic.partitions.len() as i32).ok_or(Unusable::Missing)?;
        Ok(TopicIdPartition { topic_id: topic.id, partition })
    }

    /// The higher limit of the two topics applies, because a letter without its copy would not keep the job.
    fn max_copied_bytes(&self, topics: [&str; 2]) -> usize {
        let (image, config) = (self.broker.metadata.image(), &self.broker.config);
        let [one, other]: [usize; 2] = topics.map(|name| {
            image.topic_config(name, topic_key!("max.message.bytes"), BrokerId::NONE, &config.static_settings)
        });
        one.max(other).min(config.memory.frame_bytes() / 2)
    }

    pub(super) async fn append_dead_letters(
        &self,
        id: TopicIdPartition,
        bytes: Bytes,
    ) -> Result<(), ErrorCode> {
        let replica =
            self.broker.replicas.get(id).filter(|it| !it.is_hung()).ok_or(ErrorCode::NotLeaderOrFollower)?;
        self.dead_letter_target(&replica.topic, 0).map_err(|_| ErrorCode::PolicyViolation)?;
        self.broker.registration.isolation.check_append(&replica)?;
        let batch = RecordBatch::new(&bytes)
            .and_then(|batch| batch.verify_crc().map(|()| batch))
            .map_err(|error| error.code())?;
        let appended =
            replica.produce(&Validated::internal(batch), AppendOptions::COORDINATOR, self.broker.clock.now());
        replica
            .complete(appended.map_err(|error| error.code())?.wait, Instant::now() + self.write_timeout)
            .await
    }
}
