//! Produces the dead letters of a share group to their source partitions.
//!
//! The consumer group `GROUP.redrive` holds the progress. An offset is committed only after the records of all
//! earlier letters were acknowledged, so a lost response can repeat a record, but nothing can skip one.
//! A refusal repeats nothing, because no later record has been sent.

mod letter;
mod read;
mod write;

use crate::{Admin, ApiError, ClientError, ConfigResource};
use ottla_types::share::{DEAD_LETTER_TOPIC, GROUP_HEADER_ENABLE, redrive_group};
use ottla_types::{ErrorCode, TopicPartition};
use read::Stored;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::time::Duration;
use write::{Job, Writer};

/// The size of a batch before compression, unless it has only one record.
const BATCH_BYTES: usize = 256 << 10;
/// Letters that alternate between partitions take a request each. This bounds what an interruption repeats.
const BATCHES_PER_COMMIT: usize = 200;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveOptions {
    /// Reads and counts, but neither produces nor commits.
    pub dry_run: bool,
    /// The limit on produced records.
    pub max_records: Option<u64>,
    /// Replaces the default of [`crate::ProducerOptions::delivery_timeout`].
    pub delivery_timeout: Option<Duration>,
    /// Hides the records from the other share groups of their topics. The pass stops at the first letter whose topic
    /// lacks `ottla.delivery.group.enable`, which takes DescribeConfigs on the topic to check.
    pub only_this_group: bool,
    /// The pass stops at the first letter that names another topic. Whoever writes a letter chooses its headers.
    pub allowed_topics: Option<BTreeSet<String>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveReport {
    pub dead_letter_topic: String,
    /// The number of acknowledged records by source partition.
    pub redriven: BTreeMap<TopicPartition, u64>,
    /// These letters name the same record as an earlier letter of this run.
    pub duplicates: u64,
    /// The source offsets of letters without a copy, whose records have been deleted.
    pub missing: BTreeMap<TopicPartition, Vec<i64>>,
    /// The offsets of letters that name the group, but no valid source.
    pub malformed: BTreeMap<TopicPartition, Vec<i64>>,
    /// The number of records that were removed before any delivery. Their letters name only ranges of offsets.
    pub removed: u64,
}

/// One pass over the letters that existed at its start. Concurrent passes duplicate records.
#[derive(Debug)]
pub struct Redrive {
    admin: Admin,
    group: String,
    only_this_group: bool,
    allowed_topics: Option<BTreeSet<String>>,
    /// A dry run has no writer.
    writer: Option<Writer>,
    /// The unconfirmed records, which can share a batch, in the order of their letters.
    pending: Vec<Job>,
    pending_bytes: usize,
    unread: BTreeMap<TopicPartition, Range<i64>>,
    remaining_records: u64,
    /// Each offset has the hash of its copy, because a recreated topic uses it again.
    seen: BTreeMap<TopicPartition, BTreeSet<(i64, u64)>>,
    originals: read::Originals,
    /// The source topics that this pass has looked up.
    partition_counts: BTreeMap<String, usize>,
    /// On a standby, a commit would keep the mirror from copying the progress of later redrives at its source.
    is_copy: bool,
    report: RedriveReport,
}

impl Admin {
    /// Prepares a redrive. Fails if the group has no dead-letter topic.
    pub async fn redrive(&self, group: &str, options: &RedriveOptions) -> Result<Redrive, ClientError> {
        let topic = self.group_setting(group, DEAD_LETTER_TOPIC).await?.and_then(|entry| entry.value);
        let topic = topic.filter(|name| !name.is_empty()).ok_or_else(|| {
            ClientError::Misuse(format!(
                "group {group:?} has no dead-letter topic: {DEAD_LETTER_TOPIC} is not set"
            ))
        })?;
        let (committed, mut unread) = (self.group_offsets(&redrive_group(group)).await?, BTreeMap::new());
        let indexes = self.client.partitions(&topic, false).await?;
        let partitions: Vec<_> =
            indexes.into_iter().map(|index| TopicPartition::new(&topic, index)).collect();
        for (at, log) in self.log_ranges(&partitions, crate::Isolation::ReadUncommitted).await? {
            let start = committed.get(&at).map_or(log.start, |it| it.offset.max(log.start));
            unread.insert(at, start..log.end);
        }
        let mut writer = None;
        let is_copy = self.is_mirror_copy(&topic).await?;
        if !options.dry_run && !is_copy {
            // This proves the permission to commit before anything is produced, and postpones the offsets' expiry.
            let starts = unread.iter().map(|(at, offsets)| (at.clone(), offsets.start)).collect();
            self.commit_group_offsets(&redrive_group(group), &starts).await?;
        }
        if !options.dry_run {
            writer = Some(Writer::new(self.client.clone(), options.delivery_timeout).await?);
        }
        Ok(Redrive {
            admin: self.clone(),
            group: group.to_owned(),
            only_this_group: options.only_this_group,
            allowed_topics: options.allowed_topics.clone(),
            writer,
            pending: Vec::new(),
            pending_bytes: 0,
            unread,
            remaining_records: options.max_records.unwrap_or(u64::MAX),
            seen: BTreeMap::new(),
            originals: read::Originals::default(),
            partition_counts: BTreeMap::new(),
            is_copy,
            report: RedriveReport { dead_letter_topic: topic, ..RedriveReport::default() },
        })
    }
}

impl Redrive {
    /// The results so far, also after an error.
    #[must_use]
    pub fn report(&self) -> &RedriveReport {
        &self.report
    }

    /// The offsets in the dead-letter topic that remain for this pass.
    pub fn unread(&self) -> impl Iterator<Item = (&TopicPartition, &Range<i64>)> {
        self.unread.iter().filter(|(_, offsets)| !offsets.is_empty())
    }

    /// Limits the pass to what was [unread](Self::unread) at the start of a dry run. Returns `false`, and leaves
    /// nothing to read, if the pass would not begin at the same letters.
    #[must_use]
    pub fn confine(&mut self, previewed: BTreeMap<TopicPartition, Range<i64>>) -> bool {
        let is_current = previewed.iter().all(|(at, then)| {
            self.unread.get(at).is_some_and(|now| now.start == then.start && now.end >= then.end)
        });
        self.unread = if is_current { previewed } else { BTreeMap::new() };
        is_current
    }

    /// Handles the letters of at most one fetch and commits the progress. Returns `false` when the pass has ended.
    /// An error or a cancellation ends it too, and the next pass starts at the first unconfirmed letter.
    pub async fn advance(&mut self) -> Result<bool, ClientError> {
        let mut unread = std::mem::take(&mut self.unread);
        let next = unread.iter_mut().find(|(_, offsets)| offsets.start < offsets.end);
        let Some((at, offsets)) = next.filter(|_| self.remaining_records > 0) else { return Ok(false) };
        let page = read::page(&self.admin, at, offsets.start).await?;
        let mut position = page.offsets.end.min(offsets.end);
        let result = self.send_all(at, page.records, &mut position).await;
        if let Some(unconfirmed) = self.pending.first() {
            position = unconfirmed.letter_offset;
        }
        let may_commit = !self.is_copy || !self.report.redriven.is_empty();
        if self.writer.is_some() && may_commit {
            self.admin
                .commit_group_offsets(&redrive_group(&self.group), &[(at.clone(), position)].into())
                .await?;
        }
        offsets.start = position;
        result?;
        self.unread = unread;
        Ok(true)
    }

    /// Sends the records of the letters below `end`. Lowers `end` to a letter that fails or is over a limit.
    async fn send_all(
        &mut self,
        at: &TopicPartition,
        letters: Vec<Stored>,
        end: &mut i64,
    ) -> Result<(), ClientError> {
        let mut batches = 0;
        for letter in letters {
            let offset = letter.record.offset;
            if offset >= *end || self.remaining_records == 0 || batches == BATCHES_PER_COMMIT {
                *end = offset.min(*end);
                break;
            }
            match self.job_of(at, letter).await {
                Ok(Some(job)) => {
                    self.push(job).await?;
                    let starts_batch = self.pending.len() == 1;
                    batches += usize::from(starts_batch);
                }
                Ok(None) => {}
                Err(error) => {
                    *end = offset;
                    return self.flush().await.and(Err(error));
                }
            }
        }
        self.flush().await
    }

    async fn push(&mut self, job: Job) -> Result<(), ClientError> {
        let is_full = self.pending_bytes + job.bytes() > BATCH_BYTES;
        if is_full || self.pending.last().is_some_and(|last| !last.can_share_batch(&job)) {
            self.flush().await?;
        }
        self.remaining_records -= 1;
        self.pending_bytes += job.bytes();
        self.pending.push(job);
        Ok(())
    }

    /// After an error, the record that failed is the first pending one.
    async fn flush(&mut self) -> Result<(), ClientError> {
        let mut limit = usize::MAX;
        while let Some(first) = self.pending.first() {
            let jobs = &self.pending[..limit.min(self.pending.len())];
            let written = match &mut self.writer {
                Some(writer) => writer.write(jobs).await?,
                None => jobs.len(),
            };
            *self.report.redriven.entry(first.source.clone()).or_default() += written as u64;
            self.pending.drain(..written);
            // A topic that has refused a large batch would refuse the next one too.
            limit = 2 * written;
        }
        self.pending_bytes = 0;
        Ok(())
    }

    /// Returns `None` for a letter that is skipped.
    async fn job_of(&mut self, at: &TopicPartition, mut stored: Stored) -> Result<Option<Job>, ClientError> {
        let record = &stored.record;
        let letter_offset = record.offset;
        if letter::header(record, "group") != Some(&self.group) {
            return Ok(None);
        }
        let Some((source, offset)) = letter::source(record) else {
            self.report.malformed.entry(at.clone()).or_default().push(letter_offset);
            return Ok(None);
        };
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((&record.key, &record.value));
        if !self.seen.entry(source.clone()).or_default().insert((offset, hash)) {
            self.report.duplicates += 1;
            return Ok(None);
        }
        if let Some(count) = letter::removed_records(record) {
            self.report.removed = self.report.removed.saturating_add(count);
            return Ok(None);
        }
        if letter::is_reference(record) {
            let Some(original) = self.originals.get(&self.admin, &source, offset).await? else {
                self.report.missing.entry(source).or_default().push(offset);
                return Ok(None);
            };
            stored = original;
        }
        if self.allowed_topics.as_ref().is_some_and(|allowed| !allowed.contains(&source.topic)) {
            return Err(ClientError::Misuse(format!(
                "this redrive may not write to topic {:?}",
                source.topic
            )));
        }
        let is_new_topic = !self.partition_counts.contains_key(&source.topic);
        self.check_exists(&source).await?;
        if self.only_this_group && is_new_topic {
            self.check_obeys_group_header(&source.topic).await?;
        }
        letter::readdress(&mut stored.record, self.only_this_group.then_some(self.group.as_str()));
        Ok(Some(Job { letter_offset, source, stored }))
    }

    async fn check_obeys_group_header(&self, topic: &str) -> Result<(), ClientError> {
        let keys = [GROUP_HEADER_ENABLE.to_owned()];
        let mut entries =
            self.admin.describe_configs(&ConfigResource::topic(topic), Some(&keys), false).await?;
        let value = entries.pop().and_then(|entry| entry.value);
        if value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
            return Ok(());
        }
        Err(ClientError::Misuse(format!(
            "topic {topic:?} would deliver the records to all of its groups; set {GROUP_HEADER_ENABLE}=true on \
             it, or redrive to all groups"
        )))
    }

    /// Bypasses the client's cache, with which the producer would retry a deleted topic until its timeout.
    async fn check_exists(&mut self, source: &TopicPartition) -> Result<(), ClientError> {
        let code = ErrorCode::UnknownTopicOrPartition;
        if !self.partition_counts.contains_key(&source.topic) {
            let count = match self.admin.client.topic(&source.topic, false).await {
                Ok(topic) => topic.partitions.len(),
                Err(error) if error.code() == Some(code) => 0,
                // A dry run needs no permission on the topic, and the producer reports any other error.
                Err(_) => usize::MAX,
            };
            self.partition_counts.insert(source.topic.clone(), count);
        }
        if usize::try_from(source.partition).is_ok_and(|index| index < self.partition_counts[&source.topic]) {
            return Ok(());
        }
        let message = format!(
            "it does not exist; create it, or skip its letters by resetting the offsets of group {:?}",
            redrive_group(&self.group)
        );
        Err(ClientError::refused(format!("partition {source}"), ApiError { code, message: Some(message) }))
    }
}
